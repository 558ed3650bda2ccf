import { spawn } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { decodeInvitation, encodeInvitation } from '../../../live/protocol/keys/invitation.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import * as here from '../../cli/live/run-here.ts';
import { works } from '../../cli/live/run-nbos.ts';
import { type Started, startNbos, stopNbos, whyNoKernel } from '../../cli/live/started.ts';
import { ended } from '../../cli/nbos.ts';
import { FakeEngine } from '../../live/doctor/fake-engine.ts';
import { testWithPart } from '../../support/skip.ts';
import { NO_OPENSSL, RUN_CELL, writeCertificate } from './kit.ts';

/** One site, on IPv6 with TLS below a path. Each test goes on from the one before. */
const test = suite('a site');
const hasIpv6 = Object.values(networkInterfaces())
  .flat()
  .some((each) => each?.address === '::1');
const MISSING = NO_OPENSSL || (hasIpv6 ? await whyNoKernel() : 'the loopback has no IPv6');

const folder = mkdtempSync(join(tmpdir(), 'nbos-site-'));
const at = (...names: string[]): string => join(folder, ...names);
const [port, link] = [await findFreePort(), await findFreePort()];
const url = `https://[::1]:${port}/nbos`;
const SITE = {
  workspace: '../work',
  store: 'file:../store',
  patienceLeastMs: '30s',
  gateway: {
    url,
    host: '::1',
    port,
    listen: `[::1]:${link}`,
    data: '../gateway',
    tlsCert: 'cert.pem',
    tlsKey: 'key.pem',
    gpusPerHost: 2,
    hosts: 1,
    trustUsers: true,
  },
  agents: { trustNetwork: true, gpusPerHost: 2 },
};
const plain = { ...process.env, XDG_STATE_HOME: at('state'), XDG_DATA_HOME: at('share') };
const env = { ...plain, NODE_EXTRA_CA_CERTS: at('etc', 'cert.pem') };
const running = new Set<Started>();
let gateway: Started;
let agent: Started;
let ann: NodeJS.ProcessEnv;
let kernel: string;

async function start(words: string[], more = {}): Promise<Started> {
  const started = await startNbos(words, { ...plain, ...more }, folder);
  running.add(started);
  return started;
}

async function cell(code: string, ...known: string[]): Promise<string[]> {
  const child = spawn(process.execPath, [RUN_CELL, code, ...known], { env: ann });
  const { status, stdout, stderr } = await ended(child);
  assert.is(status, 0, stderr);
  return stdout.trim().split(' ');
}

const invitationOf = async (...words: string[]): Promise<string> =>
  JSON.parse(await here.works(['invite', '--json', ...words], plain)).invitation;

test.after(async () => {
  for (const { child } of running) child.kill('SIGTERM');
  await Promise.all([...running].map(({ end }) => end));
  rmSync(folder, { recursive: true, force: true });
});

testWithPart(test, MISSING, 'a host joins by invitation, and a cell runs on it', async () => {
  mkdirSync(at('etc'));
  mkdirSync(at('work'));
  // A gateway that root starts goes on as another user.
  chmodSync(folder, 0o755);
  chmodSync(at('work'), 0o777);
  writeCertificate(at('etc'), '::1');
  writeFileSync(at('etc', 'site.json'), JSON.stringify(SITE));
  gateway = await start(['gateway', '--config', 'etc/site.json']);
  assert.is(gateway.url, url);
  assert.match(await here.works(['status'], plain), 'no kernels');
  const elsewhere = { ...plain, XDG_STATE_HOME: at('none'), NBOS_URL: url, NBOS_TOKEN: 'any' };
  await here.refuses(['status'], elsewhere, /does not trust: DEPTH_ZERO.* NODE_EXTRA_CA_CERTS/);
  agent = await start(['agent', '--host', 'h1'], { NBOS_INVITATION: await invitationOf() });
  const token = (await works(['token', 'add', 'ann'], env)).trim();
  ann = { ...env, NBOS_URL: url, NBOS_TOKEN: token };
  [kernel = ''] = await cell('# nbos: gpus=2\nimport time; time.sleep(0.1); x = 42');
});

testWithPart(test, MISSING, 'other invitations are refused, each with its reason', async () => {
  const good = decodeInvitation(await invitationOf());
  const refuses = (host: string, NBOS_INVITATION: string, why: RegExp) =>
    here.refuses(
      ['agent', '--host', host, '--data', at('other')],
      { ...plain, NBOS_INVITATION },
      why,
    );
  await refuses('h1', encodeInvitation(good), /another machine has joined as h1/);
  await refuses('h2', encodeInvitation(good), /1 hosts have keys already/);
  await refuses('agents', encodeInvitation(good), /agents cannot be the id/);
  await refuses('h2', encodeInvitation(good).slice(0, -9), /not a complete invitation/);
  await refuses(
    'h2',
    encodeInvitation({ ...good, secret: `9${good.secret}` }),
    /not this gateway's/,
  );
  await refuses('h2', encodeInvitation({ ...good, pin: 'another' }), /does not trust/);
  await refuses('h2', await invitationOf('--for', '0s'), /this invitation expired at/);
  await here.refuses(['invite', '--for', '169h'], plain, /at most 168 hours/);
  const { id, invitation } = JSON.parse(await here.works(['invite', '--json'], plain));
  assert.match(await here.works(['invite', '--list'], plain), id);
  await here.works(['invite', '--withdraw', id], plain);
  await refuses('h2', invitation, /this invitation was withdrawn/);
});

testWithPart(test, MISSING, 'after the loss of its machine, the gateway is as it was', async () => {
  await stopNbos(gateway);
  await here.works(['backup', at('backup'), '--config', at('etc', 'site.json')], plain);
  for (const each of ['etc', 'gateway']) rmSync(at(each), { recursive: true });
  await stopNbos(agent);
  const coming = start(['agent']);
  assert.match(
    await here.works(['restore', at('backup'), '--data', at('new')], plain),
    /key.pem is back/,
  );
  gateway = await start(['gateway', '--data', at('new')]);
  assert.is(gateway.url, url);
  assert.is(existsSync(at('gateway')), false);
  agent = await coming;
  assert.equal(await cell('print(x)', kernel), [kernel, '42']);
  const found = await works(['doctor', '--json'], env);
  assert.match(found, /accepts this host/);
  assert.match(found, /cert.pem is valid until/);
});

testWithPart(test, MISSING, "a removed user's kernels end, and the usage stays", async () => {
  await works(['token', 'remove', 'ann'], env);
  assert.equal(JSON.parse(await works(['kernels', '--json'], env)), []);
  const csv = await works(['usage', '--from', '2020', '--csv'], env);
  assert.match(csv, /^month,user,gpu_hours\n\d{4}-\d\d,ann,0\.0*[1-9]\d*\n/);
});

testWithPart(test, MISSING, 'a host fetches the changed site file when it starts', async () => {
  await stopNbos(agent);
  writeFileSync(at('etc', 'site.json'), JSON.stringify({ ...SITE, agents: { gpusPerHost: 1 } }));
  const refusal = await start(['agent']).then(() => '', String);
  assert.match(refusal, /--trust-network/);
  const copy = readFileSync(at('share', 'nbos', 'joined', 'site.json'), 'utf8');
  assert.is(JSON.parse(copy).workspace, at('work'));
});

testWithPart(test, MISSING, 'a host builds the usual image if its engine lacks it', async () => {
  const engine = await FakeEngine.start();
  const words = ['agent', '--docker', engine.address, '--gpus-per-host', '0'];
  await start(words).then(() => assert.unreachable('this engine builds nothing'), String);
  await engine.stop();
  assert.ok(engine.asked.includes('POST /build'), engine.asked.join());
});

test.run();
