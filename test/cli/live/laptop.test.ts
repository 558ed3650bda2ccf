import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, lstatSync, readFileSync, statSync, symlinkSync, unlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findKernelByName } from '../../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { ServedJupyterLab } from '../../../live/gateway/server/lab/served-jupyterlab.ts';
import type { KernelStatus } from '../../../live/protocol/api/admin-types.ts';
import { type Served, served } from '../../live/gateway/server/http-server.ts';
import { PROGRAM } from '../../support/program.ts';
import { put, scratchFolder } from '../../traces/scratch.ts';
import { ended } from '../nbos.ts';
import { refuses, works } from './run-here.ts';

const HOME = scratchFolder();
const env = { HOME, XDG_STATE_HOME: HOME };
let http: Served;
test.before(async () => {
  http = await served({
    lab: new ServedJupyterLab({ lab: [], extensions: [] }, HOME, pino({ level: 'silent' })),
  });
});
test.after(() => http.stop());

function logIn(token: string, path = '') {
  const child = spawn(process.execPath, [PROGRAM, 'login', `${http.server.url}/${path}`], { env });
  child.stdin.end(`${token}\n`);
  return ended(child);
}

test('a login is stored privately, outlives a wrong one, and serves only its own URL', async () => {
  assert.match((await logIn(http.token)).stdout, 'as admin');
  assert.match((await logIn('wrong')).stderr, 'does not accept this token');
  assert.is(statSync(join(HOME, 'nbos/login.json')).mode & 0o777, 0o600);
  assert.equal(findGatewayAddress(env), { url: http.server.url, token: http.token });
  assert.is(findGatewayAddress({ ...env, NBOS_URL: http.server.url }).token, http.token);
  assert.is(findGatewayAddress({ ...env, NBOS_URL: `${http.server.url}/other` }).token, '');
});

test("a login takes the address from JupyterLab's page", async () => {
  for (const path of ['lab', 'lab/workspaces/auto-x/tree/ann/lab/a.ipynb?reset']) {
    assert.match((await logIn(http.token, path)).stdout, `logged in to ${http.server.url} as`);
    assert.is(findGatewayAddress(env).url, http.server.url);
  }
});

test('a folder goes to the server and comes back byte for byte', async () => {
  const files = {
    'a #1?.ipynb': '{"cells":  []}',
    'sub/empty': '',
    '.zarr/.zarray': '{}',
    'sub/ü': randomBytes(9e6),
  };
  for (const [name, bytes] of Object.entries(files)) put(join(HOME, 'thesis', name), bytes);
  put(join(HOME, 'elsewhere/run.sh'), 'true');
  chmodSync(join(HOME, 'elsewhere/run.sh'), 0o775);
  chmodSync(join(HOME, 'thesis/.zarr'), 0o750);
  chmodSync(join(HOME, 'thesis/sub/ü'), 0o640);
  symlinkSync('../elsewhere', join(HOME, 'thesis/linked'));
  put(join(http.folder, 'thesis/sub/ü'), 'old');
  chmodSync(join(HOME, 'thesis/sub/empty'), 0o600);
  assert.match(
    await works(['cp', 'thesis', 'server:'], env, HOME),
    'server:thesis: 5 files copied',
  );
  symlinkSync('.zarr/.zarray', join(http.folder, 'thesis/shape'));
  await works(['cp', 'server:thesis', 'back'], env, HOME);
  assert.is(readFileSync(join(HOME, 'back/shape'), 'utf8'), '{}');
  const modes = { 'linked/run.sh': 0o775, '.zarr': 0o750, 'sub/empty': 0o600, 'sub/ü': 0o640 };
  for (const top of [join(http.folder, 'thesis'), join(HOME, 'back')])
    for (const [name, mode] of Object.entries(modes))
      assert.is(lstatSync(join(top, name)).mode & 0o777, mode, `${top}/${name}`);
  const odd = { '../../secret': /may read/, gone: /may read|no such/i, '.': /above it/ };
  for (const [target, error] of Object.entries(odd)) {
    const link = join(http.folder, 'thesis/odd');
    symlinkSync(target, link);
    await refuses(['cp', 'server:thesis', join(HOME, 'failed')], env, error);
    if (target !== '../../secret')
      await refuses(['cp', dirname(link), 'server:failed'], env, /odd/);
    unlinkSync(link);
  }
  for (const [name, bytes] of Object.entries(files))
    assert.ok(readFileSync(join(HOME, 'back', name)).equals(Buffer.from(bytes)), name);
  await refuses(['cp', 'server:gone', HOME], env, /No such file or directory: gone/);
  await refuses(['cp', join(HOME, 'thesis'), 'server:home/x/y'], env, /missing or not yours/);
  await refuses(['cp', fileURLToPath(import.meta.url), 'server:new/'], env, /missing or not yours/);
  await refuses(['cp', 'server:thesis/sub/empty', `${HOME}/new/`], env, /new\/ is not a folder/);
  const long = join(HOME, 'x'.repeat(300));
  await refuses(['cp', 'server:thesis/sub/empty', long], env, /x: the name is too long/);
  await refuses(['cp', 'a', 'b'], env, /exactly one of the paths/);
  await works(['logout'], env);
  await refuses(['cp', 'server:thesis', HOME], env, /system-not-found/);
});

test("a session of VS Code is known by its notebook's name", () => {
  const path = `ann/train-jvsc-${crypto.randomUUID().repeat(2)}.ipynb`;
  assert.is(findKernelByName([{ id: 'k', path } as KernelStatus], 'train.ipynb').id, 'k');
});

test('without JupyterLab on the server, its page says how to install it', async () => {
  const headers = { authorization: `token ${http.token}` };
  const page = await fetch(`${http.server.url}/lab`, { headers });
  assert.match(await page.text(), 'pip install jupyterlab');
});

test.run();
