import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CellRecord } from '../../../live/protocol/api/admin-types.ts';
import {
  NOTEBOOK_REQUEST_MSG_TYPE,
  type RecentCell,
} from '../../../live/protocol/api/notebook-status.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

ownCache();
const test = suite('outputs through a restart');
const UNTIL_GO = 'import os, time\nwhile not os.path.exists("go"): time.sleep(0.02)\n';

function withSite(name: string, body: (system: System, workspace: string) => Promise<void>): void {
  testWithPart(test, missingKernel, name, async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-unseen-'));
    const system = await System.up([
      '--hosts',
      '1',
      '--workspace',
      workspace,
      ...LONG_HOST_TIMEOUT,
    ]);
    try {
      await body(system, workspace);
    } finally {
      await system.stop();
      rmSync(workspace, { recursive: true });
    }
  });
}

const cellsOf = (system: System, id: string) =>
  system.json<CellRecord[]>(`/nbos/kernels/${id}/cells`);

async function isAlone(system: System, id: string): Promise<boolean> {
  return (await system.json<{ connections: number }>(`/api/kernels/${id}`)).connections === 0;
}

async function textOf(system: System, id: string, msgId: string): Promise<string> {
  return JSON.stringify(await system.json(`/nbos/kernels/${id}/cells/${msgId}`));
}

withSite(
  'a reopened page gets the results that ended while it was away',
  async (system, folder) => {
    const { id, client } = await system.notebook();
    const stored = join(system.data, 'gateway', 'unseen-outputs', id);
    await client.run('print("from a script")');
    await client.run('print("shown, but not saved")', { metadata: { cellId: 'shown' } });
    const code = `${UNTIL_GO}print("ACCURACY", 0.93)`;
    client.execute(code, { metadata: { cellId: 'train' } }).done.catch(() => undefined);
    await system.until('it runs', async () => (await cellsOf(system, id))[2]?.state === 'running');
    client.close();
    await system.until('the page is gone', () => isAlone(system, id));
    writeFileSync(join(folder, 'go'), '');
    // The result is on disk before any stop, so that it outlasts a crash too.
    await system.until('it is on disk', async () => existsSync(join(stored, '2.outputs.json')));
    for (const _ of ['first', 'second']) await system.restart();

    const page = await system.client(id);
    const ask = (content: Record<string, unknown>) =>
      page.ask('shell', NOTEBOOK_REQUEST_MSG_TYPE, content);
    const cells = (await ask({ cells: true })).content['cells'] as RecentCell[];
    assert.equal(
      cells.map(({ cellId }) => cellId),
      ['shown', 'train'],
    );
    assert.is(cells[1]!.code, code);
    assert.match(await textOf(system, id, cells[0]!.msgId), 'shown, but not saved');
    const trained = await textOf(system, id, cells[1]!.msgId);
    assert.match(trained, 'ACCURACY 0.93');
    assert.not.match(trained, 'NotebookOS');
    const [ofScript] = await cellsOf(system, id);
    assert.match(await textOf(system, id, ofScript!.msgId), 'no longer has this cell');

    await ask({ saved: 3 });
    await system.until(
      'the saved outputs are deleted',
      async () => readdirSync(stored).length === 0,
    );
    await system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
    await system.until('its folder is deleted', async () => !existsSync(stored));
  },
);

withSite(
  'nbos exec and nbos output never write unknown outputs as none',
  async (system, folder) => {
    const path = join(folder, 'a.ipynb');
    const cells = ['print("seen")', `${UNTIL_GO}print("accuracy 0.93")`].map((source, at) => {
      return {
        id: `c${at}`,
        cell_type: 'code',
        source,
        metadata: {},
        outputs: [],
        execution_count: null,
      };
    });
    writeFileSync(path, JSON.stringify({ nbformat: 4, nbformat_minor: 5, metadata: {}, cells }));
    assert.is((await system.nbos(['exec', path, '--cells', '1'])).status, 0);
    const left = await system.nbos(['exec', path, '--cells', '2', '--wait', '1s']);
    assert.is(left.status, 75, left.stderr);
    const { id } = (await system.status()).kernels[0]!;
    await system.until('the command is gone', () => isAlone(system, id));
    writeFileSync(join(folder, 'go'), '');
    await system.until('it has ended', async () => (await cellsOf(system, id))[1]?.state === 'ok');
    await system.restart();
    assert.is((await system.nbos(['exec', path, 'pass'])).status, 0);
    assert.match((await system.nbos(['output', id, '--into', path])).stderr, 'left as in the file');
    const written: { outputs: object[] }[] = JSON.parse(readFileSync(path, 'utf8')).cells;
    assert.match(JSON.stringify(written[0]!.outputs), 'seen');
    assert.match(JSON.stringify(written[1]!.outputs), 'accuracy 0.93');
  },
);

test.run();
