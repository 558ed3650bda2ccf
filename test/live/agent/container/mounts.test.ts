import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  datasetMountsOf,
  rewordDatasetError,
} from '../../../../live/agent/container/dataset-mounts.ts';
import {
  chooseContainerUser,
  workspaceMountOf,
} from '../../../../live/agent/container/workspace-mount.ts';
import { withFolderCheck } from '../../../../live/agent/grants/folder-check-launcher.ts';
import { createLocalLauncher } from '../../../../live/agent/kernel/local/local-launcher.ts';
import { testWithPart } from '../../../support/skip.ts';
import { eventually } from '../../protocol/wire/eventually.ts';

const MS = 60_000;
const missingRoot = process.getuid?.() === 0 ? '' : 'directories of several owners need root';
const top = realpathSync(mkdtempSync(join(tmpdir(), 'nbos-mounts-')));
const workspace = join(top, 'work');
test.after(() => rmSync(top, { recursive: true }));

function folder(name: string, uid = 0, mode = 0o755): string {
  const path = join(top, name);
  mkdirSync(path, { recursive: true });
  chownSync(path, uid, uid);
  chmodSync(path, mode);
  return path;
}

function link(name: string, target: string): string {
  symlinkSync(target, join(top, name));
  return join(top, name);
}

/** What the engine is told to mount for the last path, or the refusal. The others are writable. */
async function outcome(paths: readonly string[], ms = MS): Promise<string> {
  const all = paths.map((path, at) => ({ name: `d${at}`, path, writable: at < paths.length - 1 }));
  return datasetMountsOf(all, { workspace, hidden: [join(top, 'keys')] }, ms).then(
    (mounts) => mounts.at(-1)!.Source,
    (error: Error) => error.message,
  );
}

testWithPart(test, missingRoot, 'a data set that users can redirect is refused', async () => {
  folder('work');
  folder('work/shared', 1000);
  folder('work/open', 0, 0o775);
  folder('steward', 1001);
  const cache = folder('cache', 1000);
  const cases: [paths: string[], through: string][] = [
    [[folder('work/shared/set')], 'work/shared/set'],
    [[folder('work/shared/deep/set')], 'work/shared/deep'],
    [[join(top, 'work/shared/not-yet')], 'work/shared/not-yet'],
    [[link('work/shared/up', '..')], 'work/shared/up'],
    [[folder('work/open/set')], 'work/open/set'],
    [[link('alias', 'work/shared/set')], 'work/shared/set'],
    [[link('steward/latest', workspace)], 'steward/latest'],
    [[cache, folder('cache/models')], 'cache/models'],
  ];
  for (const [paths, through] of cases)
    assert.match(await outcome(paths), `through ${join(top, through)}, which users can replace`);
  assert.match(await outcome([link('to-keys', folder('keys'))]), /keeps secrets/);
  assert.match(await outcome([link('circle', 'circle')]), /more than 40 links/);
});

testWithPart(test, missingRoot, 'other data sets are mounted by their real paths', async () => {
  for (const path of [folder('steward/set', 1001), folder('work/sets/a', 1000), `${top}/missing`])
    assert.is(await outcome([path]), path);
  assert.is(await outcome([`${link('sets', 'steward')}/set`]), join(top, 'steward/set'));
});

/** The working directory of a user's plain process, or why it is not launched. */
function launched(userId: string, cwd: string, ms: number): Promise<string> {
  const plain = createLocalLauncher({
    outer: {},
    workspace,
    userSite: undefined,
    log: pino({ level: 'silent' }),
  });
  const kernel = {
    userId,
    folders: [userId],
    cwd,
    argv: ['sh'],
    language: 'sh',
    hashSeed: 0,
    env: {},
  };
  return withFolderCheck(plain, workspace, ms)
    .launch(kernel)
    .then(
      (launch) => launch.cwd,
      (error: Error) => error.message,
    );
}

testWithPart(
  test,
  missingRoot,
  'a data set path that hangs fails the kernels that use it, and is checked only once',
  async () => {
    // Stands in for a file server: `stat` of its paths blocks until the test writes to the pipe.
    const [bin, pipe, calls] = [folder('bin'), join(top, 'pipe'), join(top, 'calls')];
    execFileSync('mkfifo', [pipe]);
    writeFileSync(calls, '');
    const { PATH } = process.env;
    const blocks = `case "$*" in *silent*) echo >>${calls}; read _ <${pipe};; esac`;
    writeFileSync(join(bin, 'stat'), `#!/bin/sh\n${blocks}\nPATH='${PATH}' exec stat "$@"\n`, {
      mode: 0o755,
    });
    const [silent, other] = [folder('work/silent'), folder('other')];
    const host = { workspace, workspaceMount: '', system: 's' };
    const home = (): Promise<string> =>
      workspaceMountOf(host, [silent], 1_000).then(
        ([mount]) => mount!.Source,
        (error: Error) => error.message,
      );
    process.env['PATH'] = `${bin}:${PATH}`;
    try {
      const many = await Promise.all(Array.from({ length: 8 }, home));
      for (const said of [...many, await home()]) assert.match(said, `${silent} did not answer`);
      assert.is(await outcome([other]), other);
      await eventually(() => readFileSync(calls, 'utf8') !== '');
      assert.is(readFileSync(calls, 'utf8'), '\n');
      assert.match(await outcome([silent], 100), `${silent} did not answer`);
      assert.match(await launched('silent', '', 100), `${silent}/. did not answer`);
      assert.match(await launched('ann', silent, 100), 'did not answer');
      assert.is(await launched('ann', other, MS), other);
    } finally {
      process.env['PATH'] = PATH;
      // Opened for reading too, so that this never blocks.
      writeFileSync(pipe, '\n\n\n', { flag: 'r+' });
    }
    let said = '';
    await eventually(() => {
      void home().then((now) => (said = now));
      return said === silent;
    });
  },
);

testWithPart(test, missingRoot, "kernels run as the gateway's user in its folders", async () => {
  const [usual, gateway] = [1000, 998].map((uid) => ({ uid, gid: uid }));
  const writer = (path: string) => chooseContainerUser(path, usual!, gateway, MS);
  assert.equal(await writer(folder('work/ann', 998)), gateway);
  assert.equal(await writer(folder('work/bob', 1000)), usual);
  assert.equal(await writer(folder('work/eve', 1005)), usual);
  assert.equal(await writer(folder('work/joe', 998, 0o775)), usual);
});

test("the engine's refusal of a missing data set gets the data set's name", async () => {
  const datasets = [{ name: 'pictures', path: '/no/such', writable: false }];
  const mounts = await datasetMountsOf(datasets, { workspace }, MS);
  const text = 'invalid mount config for type "bind": bind source path does not exist: /no/such';
  assert.match(String(rewordDatasetError(new Error(text), mounts)), 'data set pictures (/no/such)');
  const other = new Error(`${text}/home`);
  assert.is(rewordDatasetError(other, mounts), other);
});

test.run();
