import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ZERO_RESOURCES } from '../../../../core/state/resources.ts';
import { CellFileStore } from '../../../../live/gateway/control/delivery/stored-cells.ts';
import { CellOutputCollector } from '../../../../live/protocol/jupyter/output-collector.ts';

const test = suite<{ folder: string }>('CellFileStore');
const log = pino({ level: 'silent' });
test.before.each((context) => {
  context.folder = mkdtempSync(join(tmpdir(), 'nbos-stored-cells-'));
});
test.after.each(({ folder }) => rmSync(folder, { recursive: true }));

function write(cells: CellFileStore, cell: number, text: string): void {
  const ids = { cell, session: 's', msgId: `m${cell}`, userId: 'ann', submittedAt: 0 };
  const request = { header: '{}', metadata: '{}', content: '{}', buffers: [] };
  const submit = { v: 1, type: 'submit', ...ids, ...request, need: ZERO_RESOURCES } as const;
  const outputs = new CellOutputCollector();
  outputs.addOutput('stream', { name: 'stdout', text });
  cells.write('k', { v: 1, submit, count: cell, attempt: 1, isMissed: true }, () => outputs);
}

test('write deletes the oldest outputs beyond the limit, and keeps their cells', async ({
  folder,
}) => {
  const cells = new CellFileStore(folder, 25_000, log);
  for (const cell of [1, 2, 3]) write(cells, cell, String(cell).repeat(10_000));
  await cells.written();
  const reopened = new CellFileStore(folder, 25_000, log);
  assert.equal(
    reopened.cellsOf('k').map(({ count }) => count),
    [1, 2, 3],
  );
  assert.is(reopened.outputsOf('k', 1), undefined);
  assert.equal(reopened.outputsOf('k', 3)!.outputs(), [
    { output_type: 'stream', name: 'stdout', text: '3'.repeat(10_000) },
  ]);
});

test('cellsOf and outputsOf skip a damaged file, and read the others', async ({ folder }) => {
  const cells = new CellFileStore(folder, 25_000, log);
  for (const cell of [1, 2]) write(cells, cell, 'text');
  await cells.written();
  for (const name of ['1.json', '2.outputs.json']) writeFileSync(join(folder, 'k', name), '{"v":');
  assert.equal(
    cells.cellsOf('k').map(({ count }) => count),
    [2],
  );
  assert.is(cells.outputsOf('k', 2), undefined);
});

test.run();
