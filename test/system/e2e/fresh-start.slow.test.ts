import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const NOTEBOOK = JSON.stringify({
  nbformat: 4,
  nbformat_minor: 5,
  metadata: {},
  cells: [{ cell_type: 'raw', source: 'x', metadata: {} }],
});

ownCache();

async function withNotebook(
  words: string[],
  use: (parts: Awaited<ReturnType<typeof notebookOn>>) => Promise<void>,
) {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-fresh-start-'));
  writeFileSync(join(workspace, 'a.ipynb'), NOTEBOOK);
  const flags = [...NO_POOL, ...LONG_HOST_TIMEOUT, '--workspace', workspace];
  const system = await System.up([...flags, ...words]);
  try {
    await use(await notebookOn(system, workspace));
  } finally {
    await system.stop();
    rmSync(workspace, { recursive: true, force: true });
  }
}

async function notebookOn(system: System, workspace: string) {
  const open = () => system.notebook({ KERNEL_GPUS: '0', JPY_SESSION_NAME: 'a.ipynb' });
  let { id, client } = await open();
  return {
    system,
    workspace,
    /** All that the cell shows, with notes and its error. */
    async run(code: string): Promise<string> {
      const { text, outputs, reply } = await client.run(code, { metadata: { cellId: 'a' } });
      const notes =
        JSON.stringify(outputs).match(
          /(this kernel has started empty|module `\w+` was edited)[^}]*/g,
        ) ?? [];
      return [...notes, text.trim(), reply['ename']].filter(Boolean).join('\n');
    },
    async reopen({ fromStore = false } = {}): Promise<void> {
      await system.json(`/api/kernels/${id}`, { method: 'DELETE' });
      const list = join(system.data, 'gateway', 'stored-kernels.json');
      if (fromStore)
        await system.untilAvailable('it is archived', async () =>
          readFileSync(list, 'utf8').includes(id),
        );
      ({ id, client } = await open());
    },
  };
}

for (const hosts of ['1', '3'])
  testWithPart(
    test,
    missingKernel,
    `a reopened notebook reads its edited module, on ${hosts} hosts`,
    () =>
      withNotebook(['--hosts', hosts], async ({ run, reopen, workspace }) => {
        writeFileSync(join(workspace, 'config.py'), 'LR = 0.1\n');
        await run('import config; model = [config.LR]');
        await reopen();
        writeFileSync(join(workspace, 'config.py'), 'LR = 0.001\n');
        const first = await run("import config; print(config.LR, 'model' in dir())");
        assert.match(first, /started empty.*%undo shutdown-1.*0\.001 False$/s);

        await run('other = 2');
        await reopen({ fromStore: true });
        // A slow start adds a note about the wait.
        assert.match(await run("print('other' in dir())"), /%undo shutdown-2.*False$/s);
        assert.match(await run('%undo shutdown-2'), 'as they were before the shutdown');
        assert.is(await run('print(other)'), '2');
        assert.match(await run('%undo shutdown-1'), /model.*modules keep any edits/s);
        const next = await run("print(model, 'other' in dir())");
        assert.match(next, /module `config` was edited.*^\[0\.1\] False$/ms);
      }),
  );

testWithPart(test, missingKernel, 'the variables from before a shutdown return with undo off', () =>
  withNotebook(['--hosts', '1', '--set', 'undoStates=0'], async ({ run, reopen }) => {
    await run('x = 1');
    await reopen({ fromStore: true });
    assert.match(await run('%undo shutdown-1'), 'Restored: x');
    assert.is(await run('print(x)'), '1');
  }),
);

testWithPart(test, missingKernel, 'a kernel that the gateway shuts down unasked goes on', () =>
  withNotebook(['--hosts', '1', '--set', 'keepDetachedMs=1'], async ({ system, workspace }) => {
    const exec = (code: string) =>
      system.nbos(['exec', join(workspace, 'b.ipynb'), '--create', code]);
    await exec('x = 5');
    await system.until('it is shut down', async () =>
      (await system.nbos(['closed'])).stdout.includes('b.ipynb'),
    );
    assert.is((await exec('x')).stdout, '5\n');
  }),
);

test.run();
