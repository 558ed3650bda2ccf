import { execFileSync, spawnSync } from 'node:child_process';
import { linkSync, readdirSync, readFileSync, statSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { JobLogPage } from '../../../../live/protocol/api/job-types.ts';
import { PROGRAM } from '../../../support/program.ts';
import { testWithPart } from '../../../support/skip.ts';
import { DEBIAN_PYTHON, missingDebianJupyter, runProgram } from '../../../system/clients/python.ts';
import { ANN, BOB, checkOwnEnvironments, EVE, FINN, LAB, missingRoot, Site } from './site-kit.ts';

/** A site whose kernels are plain processes of their users' accounts. */
const test = suite('accounts of processes');
const missing = missingRoot || missingDebianJupyter;
const CLEO = 61_003;
let site: Site;
let settings: object;
let ofOther: Awaited<ReturnType<Site['kernel']>>;

test.before(async () => {
  if (missing !== '') return;
  site = new Site();
  const python = join(site.folder, 'other', 'bin', 'python');
  const venv = ['-m', 'venv', '--system-site-packages', '--without-pip'];
  execFileSync(DEBIAN_PYTHON, [...venv, join(site.folder, 'other')]);
  settings = {
    accounts: { domain: 'example.org', users: { cleo: { uid: CLEO, gid: CLEO } } },
    environments: { other: { displayName: 'Other', python, env: { FLAVOUR: 'other' } } },
    datasets: { 'lab-data': { path: site.make('sets', 0, LAB, 0o750), groups: ['lab'] } },
  };
  const hosts = ['--hosts', '1', '--replicas', '1'];
  await site.start(['--python', DEBIAN_PYTHON, '--config', site.describe(settings), ...hosts]);
  for (const name of ['ann@example.org', 'bob', 'cleo']) await site.admit(name);
});
test.after(() => site?.stop());

const ann = 'ann@example.org';
const text = (content: string) => ({ type: 'file', format: 'text', content });
const ownerOf = (path: string) => statSync(join(site.homes, path)).uid;

testWithPart(test, missing, 'system, expired and unknown accounts get no token', async () => {
  for (const name of [
    'root',
    'daemon',
    'nobody',
    'left',
    'stranger',
    'ann@elsewhere.org',
    `${ANN}`,
  ]) {
    const { status, body } = await site.ask('admin', 'POST', '/nbos/tokens', { name });
    assert.equal([status, body.code], [403, 'account-refused'], name);
  }
});

testWithPart(
  test,
  missing,
  'files are read and written with the rights of the account',
  async () => {
    const files = (user: string, method: string, path: string, json?: object) =>
      site.ask(user, method, `/api/contents/${path}`, json);
    const top = (await files(ann, 'GET', '')).body.content;
    assert.equal(
      top.map(({ name }: { name: string }) => name),
      ['ann', 'shared'],
    );
    assert.is((await files(ann, 'PUT', 'ann/a.txt', text('mine'))).status, 201);
    assert.is(ownerOf('ann/a.txt'), ANN);
    assert.is((await files(ann, 'GET', 'ann/a.txt')).body.content, 'mine');
    assert.is((await files('bob', 'GET', 'ann/a.txt')).status, 404);
    assert.is((await files('admin', 'GET', 'ann/a.txt')).status, 403);

    site.make('home/shared/lab.txt', BOB, LAB, 0o660, 'of the lab');
    site.make('home/shared/bob.txt', BOB, BOB, 0o644, 'of Bob');
    site.make('home/shared/root.txt', 0, 0, 0o640, 'of root');
    linkSync(join(site.homes, 'shared/lab.txt'), join(site.homes, 'ann/lab.txt'));
    assert.is((await files(ann, 'PUT', 'shared/lab.txt', text('changed'))).status, 200);
    assert.is((await files(ann, 'GET', 'ann/lab.txt')).body.content, 'changed');
    assert.is(ownerOf('shared/lab.txt'), BOB, 'a file keeps its owner');
    assert.is((await files(ann, 'GET', 'shared/bob.txt')).body.writable, false);
    assert.is((await files(ann, 'PUT', 'shared/bob.txt', text('no'))).status, 403);
    assert.is((await files(ann, 'GET', 'shared/root.txt')).status, 403);
    assert.is((await files('bob', 'PUT', 'shared/new.txt', text('no'))).status, 403);
    assert.is((await files('bob', 'PUT', 'shared/bob.txt', text('still his'))).status, 200);
    symlinkSync('../ann/a.txt', join(site.homes, 'shared/link'));
    assert.is((await files(ann, 'PUT', 'shared/link', text('no'))).status, 404);

    for (const path of ['ann/a.txt', 'shared/root.txt', 'shared/link']) {
      const { status } = await files('bob', 'GET', `${path}?whole=1`);
      assert.ok(status === 403 || status === 404, `a copy does not read ${path}`);
    }
    await files(ann, 'PUT', 'ann/gone.txt', text('gone'));
    await files(ann, 'DELETE', 'ann/gone.txt');
    const left = readdirSync(join(site.homes, 'ann'), { recursive: true });
    assert.not.match(left.join(), /gone|trash/);
    assert.equal((await site.ask('bob', 'GET', '/nbos/trash')).body, []);
    const [{ path }] = (await site.ask(ann, 'GET', '/nbos/trash')).body;
    assert.is((await site.ask(ann, 'POST', '/nbos/trash/restore', { path })).status, 200);
    assert.is((await files(ann, 'GET', 'ann/gone.txt')).body.content, 'gone');

    const { uid, mode } = statSync(join(site.homes, 'cleo'));
    assert.equal([uid, mode & 0o777], [CLEO, 0o700], 'a missing home is made');
  },
);

testWithPart(test, missing, 'a kernel is its user, before and after it sleeps', async () => {
  site.make('home/ann/project', ANN, ANN, 0o700);
  const kernel = await site.kernel(ann, { path: 'ann/project/n.ipynb' });
  const who = '[os.getuid(), os.getgid(), sorted(os.getgroups()), os.getcwd(), os.environ["HOME"]]';
  const home = join(site.homes, 'ann');
  const expected = [ANN, ANN, [ANN, LAB], join(home, 'project'), home];
  assert.equal(await kernel.value(who), expected);
  assert.is(await kernel.run('large = bytes(range(256)) * 20_000; open("out", "w").close()'), '');
  assert.is(ownerOf('ann/project/out'), ANN);
  assert.is(ownerOf('ann/.nbos/packages'), ANN);
  const closed = [`${site.homes}/bob`, `${site.system.data}/keys`, '/proc/self/fd/4/..'];
  for (const path of closed)
    assert.match(await kernel.run(`os.listdir("${path}")`), /^PermissionError/, path);
  assert.is(await kernel.value('os.environ["DATASET_LAB_DATA"]'), join(site.folder, 'sets'));
  await kernel.run('open("own.py", "w").write("class A: size = 3"); import own; a = own.A()');
  await kernel.sleep();
  assert.is(await kernel.value('a.size'), 3);
  assert.equal(await kernel.value(`[${who}, len(large)]`), [expected, 5_120_000]);
});

testWithPart(test, missing, 'users bring their own environments, also for jobs', async () => {
  const venv = await checkOwnEnvironments(site, ann);
  const run = (VIRTUAL_ENV: string) =>
    runProgram(
      process.execPath,
      [
        PROGRAM,
        'run',
        '--gpus',
        '0',
        '--cwd',
        'ann/own',
        '--',
        'python',
        '-c',
        'import sys; print("in", sys.prefix)',
      ],
      {
        env: { NBOS_URL: site.system.url, NBOS_TOKEN: site.tokenOf(ann), VIRTUAL_ENV },
      },
    );
  assert.match((await run(venv)).output, `in ${venv}\n`);
  assert.match(
    (await run('/Users/ann/env')).output,
    'not in the active environment /Users/ann/env',
  );
});

testWithPart(
  test,
  missing,
  'a job has its account and data sets, and can serve a port',
  async () => {
    const code = `import os, signal, socket
server = socket.create_server(('127.0.0.1', 0))
os.write(1, f"{server.getsockname()[1]} {os.getuid()} {os.environ['DATASET_LAB_DATA']}".encode())
signal.pause()`;
    const { body: job } = await site.ask(ann, 'POST', '/nbos/jobs', {
      command: ['python3', '-c', code],
    });
    const said = await site.system.until('it prints', async () => {
      const { outputs }: JobLogPage = (await site.ask(ann, 'GET', `/nbos/jobs/${job.id}/log`)).body;
      return outputs.find(({ stream, data }) => stream === 'stdout' && data !== '')?.data;
    });
    const [port, ...rest] = atob(said).split(' ');
    assert.equal(rest, [`${ANN}`, join(site.folder, 'sets')]);
    const open = async (user: string) =>
      (
        await site.ask(user, 'POST', `/nbos/kernels/${job.kernel}/forward`, {
          step: 'open',
          port: Number(port),
        })
      ).status;
    assert.equal([await open(ann), await open('bob')], [200, 404]);
    await site.ask(ann, 'DELETE', `/api/kernels/${job.kernel}?final`);
  },
);

testWithPart(test, missing, 'nested homes and links are served, under both names', async () => {
  for (const [name, home, uid] of [
    ['eve', 'physics/eve', EVE],
    ['finn', 'finn', FINN],
  ] as const) {
    await site.admit(name);
    site.make(`home/${home}/project`, uid, uid, 0o700);
    await site.ask(name, 'PUT', `/api/contents/${name}/project/a.txt`, text('mine'));
    assert.is(ownerOf(`${home}/project/a.txt`), uid);
    const second = { name: `${name}@example.org`, label: 'second' };
    assert.is((await site.ask('admin', 'POST', '/nbos/tokens', second)).body.name, name);
  }
  const kernel = await site.kernel('eve', { path: 'eve/project/n.ipynb' });
  assert.is(await kernel.value('open("a.txt").read()'), 'mine');
  await site.ask('admin', 'DELETE', '/nbos/tokens/eve@example.org');
  assert.is((await site.ask('admin', 'GET', `/api/kernels/${kernel.id}`)).status, 404);
});

testWithPart(test, missing, 'an environment is a kernelspec with its own Python', async () => {
  const { body } = await site.ask('bob', 'GET', '/api/kernelspecs');
  assert.is(body.kernelspecs.other.spec.display_name, 'Other');
  const kernel = await site.kernel('bob', { name: 'other' });
  ofOther = kernel;
  await kernel.run('import sys; kept = 7');
  const facts = `[os.getuid(), os.environ["FLAVOUR"], any("/other/lib" in p for p in sys.path),
    "DATASET_LAB_DATA" in os.environ]`;
  assert.equal(await kernel.value(facts), [BOB, 'other', true, false]);
  const asked = await site.ask('bob', 'POST', '/api/kernels', { env: { KERNEL_IMAGE: 'any:1' } });
  assert.equal([asked.status, asked.body.code], [400, 'request-invalid']);
});

testWithPart(test, missing, 'a secret reaches the kernels of its user, and no file', async () => {
  const [first, second] = ['hf_first_0123456789', 'hf_second_0123456789'];
  const env = { ...process.env, NBOS_URL: site.system.url, NBOS_TOKEN: site.tokenOf('cleo') };
  const secret = (words: string[], input = '') =>
    spawnSync(process.execPath, [PROGRAM, 'secret', ...words], { env, input, encoding: 'utf8' });
  assert.is(secret(['set', 'HF_TOKEN'], `${first}\n`).status, 0);
  assert.match(secret(['list']).stdout, /HF_TOKEN/);
  const kernel = await site.kernel('cleo');
  await kernel.run(
    'os.environ["AUTH"] = "Bearer " + os.environ["HF_TOKEN"]; mark = "in_the_" + "state"',
  );
  // Compared in the kernel: a value that is printed is an output like any other.
  const are = (value: string) =>
    kernel
      .value(`[os.environ.get("HF_TOKEN", "")[:8], os.environ.get("AUTH", "")[:15]]`)
      .then((found) =>
        assert.equal(found, [value.slice(0, 8), value && `Bearer ${value.slice(0, 8)}`]),
      );
  await are(first);
  await site.ask('cleo', 'PUT', '/nbos/secrets/HF_TOKEN', { value: second });
  await kernel.sleep();
  await are(second);
  assert.equal((await site.ask('bob', 'GET', '/nbos/secrets')).body, []);

  const backup = join(site.folder, 'backup');
  const { stderr } = await site.system.nbos(['backup', backup, '--data', site.system.data]);
  assert.match(stderr, /secrets of users are left out/);
  assert.not.match(readFileSync(backup, 'utf8'), /secrets\.json|hf_/);
  assert.ok(site.filesWith('AUTH').length > 0, 'the search finds what cells have left');
  // State in a log is base64, of which a text has three forms.
  const encoded = (value: string) =>
    [0, 1, 2].map((at) => Buffer.from(value.slice(at, at + 15)).toString('base64'));
  for (const form of [first, second].flatMap((value) => [value, ...encoded(value)]))
    assert.equal(site.filesWith(form), [], form);

  await site.ask('cleo', 'DELETE', '/nbos/secrets/HF_TOKEN');
  await kernel.sleep();
  assert.match(await kernel.run('pass'), /secret HF_TOKEN was removed.*lacks it now/);
  await are('');
});

testWithPart(test, missing, 'a kernel outlives the removal of its environment', async () => {
  const offered = (wanted: boolean) =>
    site.system.until(`the environment is offered: ${wanted}`, async () => {
      const { kernelspecs } = (await site.ask('bob', 'GET', '/api/kernelspecs')).body;
      return 'other' in kernelspecs === wanted;
    });
  await ofOther.run('unverified = 1');
  site.describe({ ...settings, environments: {} });
  await offered(false);
  // Verification needs a second process, which cannot start without the environment.
  const sleep = (body: object) =>
    site.ask('bob', 'POST', `/nbos/kernels/${ofOther.id}/sleep`, body);
  assert.match(JSON.stringify((await sleep({})).body), /not be verified.*is not offered any more/);
  assert.is((await sleep({ force: true })).status, 204);
  const kept = ofOther.run('print(kept)');
  await site.system.until('the cell is told why it waits', async () =>
    JSON.stringify(await site.system.kernel(ofOther.id)).includes('is not offered any more'),
  );
  site.describe(settings);
  const text = await kept;
  assert.match(text, /^NotebookOS: .* could not be verified: .*[^.]\. Check .*\n7\n$/, text);
});

test.run();
