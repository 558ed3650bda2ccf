import { spawn } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../../core/errors.ts';
import { KernelFactory } from '../../../../live/agent/kernel/kernel-factory.ts';
import { killOrphanedKernels } from '../../../../live/agent/kernel/local/orphaned-kernels.ts';
import {
  readProcessStartTime,
  startTimeByPs,
} from '../../../../live/agent/kernel/local/os-process.ts';
import type { KernelEvents, PrewarmOptions } from '../../../../live/agent/kernel/runtime.ts';
import { consumeChangeReportFile } from '../../../../live/agent/kernel/state/change-reports.ts';
import { testWithPart } from '../../../support/skip.ts';
import { NO_EVENTS } from '../stub-runtime.ts';
import {
  cellOf,
  contentOf,
  isAlive,
  MISSING_PYTHON,
  metaOf,
  quietHost,
  seen,
  TestKernel,
} from './kernel-kit.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbp-'));

function pooledOptions(name: string): PrewarmOptions {
  const { argv, hashSeed, language } = metaOf(folder);
  const directory = join(folder, name);
  const fields = { pooled: name, spec: 'python3', niced: true, orphanMs: 15_000 };
  return { ...fields, language, argv, hashSeed, directory, user: { userId: 'test' } };
}

testWithPart(test, MISSING_PYTHON, 'a pooled process becomes a kernel', async () => {
  const factory = new KernelFactory(quietHost(folder));
  const pooled = await factory.startPooled(pooledOptions('p1'));
  const pid = pooled.pid;
  const cwd = join(folder, 'notebooks');
  mkdirSync(cwd);
  const meta = metaOf(cwd, { env: { KERNEL_X: 'of the client' } });
  const options = { meta, directory: join(folder, 'k1'), blobs: join(folder, 'blobs', 'b1') };
  let printed = '';
  const events: KernelEvents = {
    ...NO_EVENTS,
    message: (channel, message) => {
      const { type, content } = seen(channel, message);
      if (type === 'stream') printed += content['text'];
    },
  };
  const runtime = factory.make({ ...options, niced: false, orphanMs: 15_000, events }, pooled);
  await runtime.start();
  assert.is(runtime.pid, pid);
  await runtime.run(cellOf(1, "import os; print(os.getcwd(), os.environ['KERNEL_X'])", meta));
  assert.is(printed, `${cwd} of the client\n`);
  await pooled.stop();
  assert.ok(isAlive(pid));
  await runtime.stop();
  assert.not(isAlive(pid));
  assert.not(existsSync(join(folder, 'p1')));
});

testWithPart(test, MISSING_PYTHON, 'a pooled process that does not fit is not used', async () => {
  const factory = new KernelFactory(quietHost(folder));
  const pooled = await factory.startPooled(pooledOptions('p2'));
  const pid = pooled.pid;
  const meta = metaOf(folder, { hashSeed: 8 });
  const options = { meta, directory: join(folder, 'k2'), blobs: join(folder, 'blobs', 'b2') };
  const rest = { niced: false, orphanMs: 15_000, events: NO_EVENTS };
  const runtime = factory.make({ ...options, ...rest }, pooled);
  await runtime.start();
  assert.is.not(runtime.pid, pid);
  assert.not(isAlive(pid));
  await runtime.stop(true);
});

testWithPart(
  test,
  MISSING_PYTHON,
  'a package that is linked after a process was started ahead is there for its kernel',
  async () => {
    const factory = new KernelFactory(quietHost(folder));
    const early = await factory.startPooled(pooledOptions('p3'));
    const { pid } = early;
    const source = join(folder, 'linked-source');
    mkdirSync(source);
    writeFileSync(join(source, 'linked.py'), 'V = 1\n');
    const all = readdirSync(folder, { recursive: true, encoding: 'utf8' });
    const packages = join(folder, all.find((path) => path.endsWith('site-packages'))!);
    writeFileSync(join(packages, 'linked.pth'), `${source}\n`);
    const kernel = new TestKernel({ cwd: folder }, {}, folder, factory, early);
    await kernel.runtime.start();
    await kernel.run('import linked; print(linked.V)');
    assert.is(kernel.printed(), '1\n');
    assert.not(isAlive(pid));
    await kernel.stop();
    const late = await factory.startPooled(pooledOptions('p4'));
    const ahead = late.pid;
    const next = new TestKernel({ cwd: folder }, {}, folder, factory, late);
    await next.runtime.start();
    assert.is(next.runtime.pid, ahead, 'nothing was installed since');
    await next.stop();
  },
);

testWithPart(
  test,
  MISSING_PYTHON,
  'start fails with kernel-failed if the program is missing or exits',
  async () => {
    const starts = async (kernel: TestKernel): Promise<string> => {
      const outcome = await kernel.runtime.start().catch((error: Error) => error);
      await kernel.stop();
      assert.is(kernel.exit, '');
      const { code, message } = outcome as NbosError;
      return `${code}: ${message}`;
    };
    const argv = ['/no/such/python', '{connection_file}'];
    assert.match(
      await starts(new TestKernel({ argv })),
      /kernel-failed.*\/no\/such\/python.*ENOENT/,
    );
    const ends = ['sh', '-c', 'echo no module named ipykernel >&2; exit 3'];
    assert.match(
      await starts(new TestKernel({ argv: ends })),
      /kernel-failed.*exit code 3.*no module named ipykernel/,
    );
  },
);

testWithPart(
  test,
  MISSING_PYTHON,
  'without its folder a kernel starts in the workspace',
  async () => {
    const kernel = new TestKernel({ cwd: '/no/such/folder' });
    try {
      await kernel.runtime.start();
      await kernel.run('import os; print(os.getcwd())');
      assert.is(kernel.printed(), `${kernel.folder}\n`);
    } finally {
      await kernel.stop();
    }
  },
);

testWithPart(test, MISSING_PYTHON, 'a kernel of another language runs without helper', async () => {
  const kernel = new TestKernel({ language: 'other' });
  try {
    await kernel.runtime.start();
    const { delta, reply, helperError } = await kernel.run('x = 1');
    assert.is(contentOf(reply)['status'], 'ok');
    assert.is(helperError, '');
    assert.equal(delta!.units, []);
    assert.is(await kernel.runtime.collect(), null);
  } finally {
    await kernel.stop();
  }
});

testWithPart(test, MISSING_PYTHON, 'a process whose helper is late is not used', async () => {
  const limits = { answerMs: 1, coreWaitMs: 0 };
  const factory = new KernelFactory({ ...quietHost(folder), limits });
  const slow = "--IPKernelApp.exec_lines=exec = lambda *_: __import__('time').sleep(60)";
  const kernel = new TestKernel({ argv: [...metaOf(folder).argv, slow] }, {}, folder, factory);
  const outcome = await kernel.runtime.start().catch((error: Error) => error.message);
  await kernel.stop();
  assert.match(String(outcome), 'no answer within 1 ms');
});

test('leftover processes of an agent are killed, but not a process that reused the pid', async () => {
  const root = join(folder, 'left');
  const start = (): number => {
    const child = spawn('sleep', ['100'], { detached: true, stdio: 'ignore' });
    child.unref();
    return child.pid!;
  };
  const [ours, stranger] = [start(), start()];
  const write = async (name: string, pid: number, startedAt?: string): Promise<void> => {
    mkdirSync(join(root, name), { recursive: true });
    const record = { v: 1, pid, startedAt: startedAt ?? (await readProcessStartTime(pid)) };
    writeFileSync(join(root, name, 'pid'), JSON.stringify(record));
  };
  await write('a', ours);
  await write('b', stranger, '1');
  // Without /proc, as on macOS, the time comes from ps.
  assert.match(await startTimeByPs(ours), /\d\d:\d\d:\d\d \d{4}$/);
  mkdirSync(join(root, 'c'));
  writeFileSync(join(root, 'c', 'pid'), 'garbage');
  assert.equal(await killOrphanedKernels(root), [ours]);
  for (let i = 0; i < 3000 && isAlive(ours); i++) await new Promise((r) => setTimeout(r, 10));
  assert.not(isAlive(ours));
  assert.is(await startTimeByPs(ours), '');
  assert.ok(isAlive(stranger));
  assert.not(existsSync(join(root, 'a')));
  process.kill(stranger, 'SIGKILL');
});

test('records that are damaged or strange are refused', async () => {
  const spool = join(folder, 'strange');
  const folders = { spool, shown: folder, blobs: folder };
  mkdirSync(spool);
  const blob = { hash: '../../etc/passwd', bytes: 1, mac: 'ab' };
  const unit = { id: 'u', version: 1, kind: 'names', names: [], skeleton: blob, buffers: [] };
  const delta = { units: [unit], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };
  const wrong = ['{', '{"v":2}', JSON.stringify({ v: 1, delta }), '{"v":1,"delta":{}}'];
  for (const text of wrong) {
    writeFileSync(join(spool, 'r.json'), text);
    const outcome = await consumeChangeReportFile(folders, 'r').catch((error: Error) => error);
    assert.instance(outcome, Error, text);
  }
  assert.is(await consumeChangeReportFile(folders, 'none'), undefined);
});

test('links in place of a record or of a buffer are not followed', async () => {
  const spool = join(folder, 'linked');
  const blobs = join(folder, 'host');
  const folders = { spool, shown: blobs, blobs };
  mkdirSync(spool);
  mkdirSync(blobs);
  const hash = 'ab'.repeat(32);
  const blob = { hash, bytes: 1, mac: 'ab' };
  const unit = { id: 'u', version: 1, kind: 'names', names: [], skeleton: blob, buffers: [] };
  const delta = { units: [unit], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };
  writeFileSync(join(folder, 'secret'), JSON.stringify({ v: 1, delta: null }));
  symlinkSync(join(folder, 'secret'), join(spool, 'r.json'));
  assert.is(await consumeChangeReportFile(folders, 'r'), undefined);
  writeFileSync(join(spool, 's.json'), JSON.stringify({ v: 1, delta }));
  symlinkSync(join(folder, 'secret'), join(spool, hash));
  const outcome = await consumeChangeReportFile(folders, 's').catch(
    (error: Error) => error.message,
  );
  assert.match(String(outcome), /no file/);
  assert.not(existsSync(join(blobs, hash)));
  assert.ok(existsSync(join(folder, 'secret')));
});

test.after(() => rmSync(folder, { recursive: true, force: true }));
testWithPart(test, MISSING_PYTHON, 'a kernel of another language is told its GPUs', async () => {
  const rename = "--IPKernelApp.exec_lines=get_ipython().kernel.language_info['name'] = 'cobol'";
  for (const [words, said] of [
    [[], /^2\n1,3\n\n$/],
    [[rename], /CUDA_VISIBLE_DEVICES cannot be set.* GPU 1, 3,/],
  ] as const) {
    const kernel = new TestKernel({ language: 'other', argv: [...metaOf(folder).argv, ...words] });
    try {
      await kernel.runtime.start();
      for (const devices of [[2], [1, 3], []])
        await kernel.run('import os; print(os.getenv("CUDA_VISIBLE_DEVICES"))', { devices });
      assert.match(kernel.printed(), said);
    } finally {
      await kernel.stop();
    }
  }
});

testWithPart(test, MISSING_PYTHON, 'child Pythons count the GPUs of the lease', async () => {
  const kernel = new TestKernel();
  const code = `import subprocess
V = 'CUDA_VISIBLE_DEVICES'
open('show.py', 'w').write(f'import os; os.system("echo $" + {V!r})')
for command in ['python show.py', f'{V}=1 python show.py', f'env -u {V} python show.py',
    f"""python -c 'import os; os.environ["{V}"] = "0"; os.system("python show.py")'""",
    f'{V}=7 python show.py']:
  print(subprocess.getoutput(command))`;
  try {
    await kernel.runtime.start();
    await kernel.run(code, { devices: [1, 3] });
    assert.match(kernel.printed(), /^1,3\n3\n1,3\n1\nNotebookOS: CUDA_VISIBLE_DEVICES=7 .*\n1\n$/);
  } finally {
    await kernel.stop();
  }
});

testWithPart(
  test,
  MISSING_PYTHON,
  'a child Python of another virtual environment also counts the GPUs of the lease',
  async () => {
    const kernel = new TestKernel();
    const code = `import subprocess, venv
venv.create('own')
open('train.py', 'w').write('''import os, sys
os.environ['CUDA_VISIBLE_DEVICES'] = '1'
print(os.getenv('CUDA_VISIBLE_DEVICES'), any('nbos-startup' in each for each in sys.path))''')
print(subprocess.getoutput('own/bin/python train.py'))
print(subprocess.getoutput('PYTHONPATH=. python train.py'))
open('sitecustomize.py', 'w').write('print("customized")')
print(subprocess.getoutput('PYTHONPATH=\${PYTHONPATH%%:*}:. own/bin/python train.py'))`;
    try {
      await kernel.runtime.start();
      await kernel.run(code, { devices: [1, 3] });
      assert.is(kernel.printed(), '3 False\n3 False\ncustomized\n3 False\n');
    } finally {
      await kernel.stop();
    }
  },
);

test.run();
