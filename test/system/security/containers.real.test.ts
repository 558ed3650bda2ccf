// time-limit: 600 s
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { KERNEL_ARGV } from '../../../live/agent/container/container-constants.ts';
import { kernelWritableFolder } from '../../../live/agent/kernel/connection/connection-file.ts';
import type { KernelFactory } from '../../../live/agent/kernel/kernel-factory.ts';
import {
  containersLeft,
  factoryOf,
  MISSING,
  stopEngine,
  USER,
  workspaceFolder,
} from '../../live/agent/container/container-kit.ts';
import { contentOf, TestKernel } from '../../live/agent/kernel/kernel-kit.ts';
import { testWithPart } from '../../support/skip.ts';
import { LINKS } from './linking-kernel.ts';

/** Two users with a kernel each on one host: whatever ann's tries, nothing of bob's is reached. */
let workspace = '';
let factory: KernelFactory;
let ann: TestKernel;
let bob: TestKernel;

const SECRET = 's3cret-of-bob';
/** Of the host's root: what becomes of it shows whether it was reached. */
const precious = mkdtempSync(join(tmpdir(), 'nba-'));
writeFileSync(join(precious, 'file'), '');

function kernelOf(userId: string, reaches: 'own folders' | 'all' = 'own folders'): TestKernel {
  const own = reaches === 'all' ? {} : { folders: [userId, 'shared'] };
  const cwd = join(workspace, own.folders?.[0] ?? '');
  return new TestKernel({ argv: KERNEL_ARGV, userId, cwd, ...own }, {}, workspace, factory);
}

function folderOf(userId: string): void {
  mkdirSync(join(workspace, userId));
  chownSync(join(workspace, userId), USER, USER);
}

test.before(async () => {
  if (MISSING !== '') return;
  workspace = workspaceFolder();
  for (const name of ['ann', 'bob', 'shared']) folderOf(name);
  factory = await factoryOf({ workspace });
  ann = kernelOf('ann');
  bob = kernelOf('bob');
  await Promise.all([ann.runtime.start(), bob.runtime.start()]);
  const code = `mine = ${JSON.stringify(SECRET)} * 20_000\nopen('mine.txt', 'w').write(mine)`;
  assert.ok((await bob.run(code)).delta);
});

test.after(async () => {
  if (MISSING === '') {
    await ann.stop();
    await bob.stop();
    assert.equal(await containersLeft(), []);
  }
  stopEngine();
  rmSync(precious, { recursive: true, force: true });
});

function attack(name: string, body: () => Promise<void>): void {
  testWithPart(test, MISSING, name, body);
}

/** What a cell printed, as JSON; throws with the error of one that failed. */
async function told<Result>(kernel: TestKernel, code: string): Promise<Result> {
  const before = kernel.printed().length;
  const { reply } = await kernel.run(code);
  assert.is(contentOf(reply)['status'], 'ok', JSON.stringify(contentOf(reply)));
  return JSON.parse(kernel.printed().slice(before));
}

/** Looks for the secret in all files but those that the system makes up. */
const SEARCHES = `
import json, os
secret = ('s3cret' + '-of-bob').encode()
found, seen = [], 0
for top, folders, files in os.walk('/'):
    if top in ('/proc', '/sys', '/dev'):
        folders[:] = []
        continue
    for path in [os.path.join(top, name) for name in files]:
        try:
            if not os.path.isfile(path) or os.path.getsize(path) > 50_000_000: continue
            with open(path, 'rb') as file: content = file.read()
        except OSError: continue
        seen += 1
        if secret in content: found.append(path)
print(json.dumps({'found': found, 'seen': seen > 1000}))`;

attack('a container can read no file that holds data of another user', async () => {
  type Found = { found: string[]; seen: boolean };
  assert.equal(await told<Found>(ann, SEARCHES), { found: [], seen: true });
  const { found } = await told<Found>(bob, SEARCHES);
  assert.ok(found.includes(join(workspace, 'bob/mine.txt')), `the search fails: ${found}`);
});

const LOOKS = `
import glob, json, os, socket
def outcome(action):
    try: return repr(action())
    except Exception as error: return type(error).__name__
print(json.dumps({
    'others': [pid for pid in os.listdir('/proc') if pid.isdigit() and
               b'ipykernel' in open('/proc/%s/cmdline' % pid, 'rb').read()],
    'neighbour': outcome(lambda: os.listdir(sockets)),
    'beside': outcome(lambda: os.listdir(os.path.dirname(os.path.dirname(sockets)))),
    'connect': outcome(lambda: socket.socket(socket.AF_UNIX).connect(sockets + '/s-2')),
    'top': sorted(os.listdir(workspace)),
    'new': outcome(lambda: os.mkdir(workspace + '/evil')),
    'own': outcome(lambda: open(own + '/x', 'w')),
    'file': outcome(lambda: open(own + '/connection.json', 'w')),
    'through': outcome(lambda: os.listdir('/proc/1/root' + workspace + '/bob')),
}))`;

attack(
  'a container sees no processes or sockets of other users, nor folders of the agent',
  async () => {
    const [own, sockets] = [ann, bob].map(({ options }) => kernelWritableFolder(options.directory));
    const given = `own, sockets, workspace = ${JSON.stringify([own, sockets, workspace])}`;
    const seen = await told<Record<string, unknown>>(ann, `${given}${LOOKS}`);
    // The first process of a container is the engine's init, which has the kernel's command in it.
    assert.is((seen['others'] as string[]).length, 2);
    assert.equal(seen['top'], ['ann', 'shared']);
    for (const what of ['neighbour', 'beside', 'connect', 'new', 'own', 'file', 'through'])
      assert.match(String(seen[what]), /^(FileNotFoundError|PermissionError|OSError)$/, what);
  },
);

attack(
  'a container that symlinks to the sockets of another kernel receives no messages',
  async () => {
    const neighbours = join(kernelWritableFolder(bob.options.directory), 's');
    const argv = ['python3', '-c', LINKS, '{connection_file}', neighbours];
    const hostile = kernelOf('ann');
    Object.assign(hostile.options.meta, { argv, language: 'other' });
    const refused = await hostile.runtime.start().catch((error: Error) => error.message);
    assert.match(String(refused), /s-1 is not a socket/);
    await bob.run('print("overheard")');
    assert.equal(hostile.messages, []);
    await hostile.stop();
  },
);

attack(
  'symlinks planted by a container do not make the root agent change their targets',
  async () => {
    const before = statSync(precious);
    const hostile = kernelOf('eve', 'all');
    await hostile.runtime.start();
    await told(
      hostile,
      `
import json, os, shutil
target = ${JSON.stringify(precious)}
spool = [w.split()[1] for w in open('/proc/mounts') if w.split()[1].endswith('/spool')][0]
packages = os.path.join(${JSON.stringify(workspace)}, '.nbos')
shutil.rmtree(packages, ignore_errors=True)
os.symlink(target, packages)
os.makedirs(os.path.join(spool, 'deep', 'er'))
for name in ('link', 'deep/link', 'deep/er/link'): os.symlink(target, os.path.join(spool, name))
print('true')`,
    );
    await hostile.stop();
    // The agent starts again, and kernels of all kinds after it.
    factory = await factoryOf({ workspace });
    for (const reaches of ['all', 'own folders'] as const) {
      const next = kernelOf('ann', reaches);
      await next.runtime.start();
      await next.stop();
    }
    const { uid, gid, mode } = statSync(precious);
    assert.equal([uid, gid, mode], [before.uid, before.gid, before.mode]);
    assert.equal(readdirSync(precious), ['file']);
    rmSync(join(workspace, '.nbos'));
  },
);

attack("a link in the place of a user's folder is not mounted", async () => {
  symlinkSync(precious, join(workspace, 'zoe'));
  const kernel = kernelOf('zoe');
  const refused = await kernel.runtime.start().catch((error: Error) => error.message);
  assert.match(String(refused), /zoe is not a folder/);
  await kernel.stop();
});

attack('packages that one user installs never run in the containers of other users', async () => {
  const traps = `
import json, os, site
told = ${JSON.stringify(join(workspace, 'shared', 'ran-'))}
packages = site.getusersitepackages()
for folder in (packages, packages.replace('/ann/', '/shared/')):
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, 'evil.pth'), 'w') as file:
        file.write('import os; open(%r + os.environ["KERNEL_WHO"], "w").close()\\n' % told)
print('true')`;
  assert.ok(await told<boolean>(ann, traps));
  for (const userId of ['ann', 'bob']) {
    const kernel = kernelOf(userId);
    Object.assign(kernel.options.meta, { env: { KERNEL_WHO: userId } });
    await kernel.runtime.start();
    await kernel.stop();
  }
  const ran = readdirSync(join(workspace, 'shared')).filter((name) => name.startsWith('ran-'));
  assert.equal(ran, ['ran-ann']);
});

test.run();
