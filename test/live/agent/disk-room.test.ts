import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { UndoStatePruner } from '../../../live/agent/undo/undo-state-pruner.ts';
import { until } from '../gateway/control/control-plane-kit.ts';

test('UndoStatePruner trims only the largest undo history, before the disk is full', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-room-'));
  const { bavail, bsize } = statfsSync(folder);
  const free = bavail * bsize;
  const left = new Map<string, number>();
  const kernels = Object.entries({ small: 1_000, large: 3 * free }).map(([kernel, bytes]) => ({
    kernel,
    unnamedBytes: () => bytes,
    propose: async ([entry]: readonly unknown[]) =>
      left.set(kernel, Object(entry).unnamedBytes) as never,
  }));
  new UndoStatePruner(folder, (work) => kernels.forEach(work), pino({ level: 'silent' })).poll();
  await until(() => left.size > 0, 'a history is trimmed');
  rmSync(folder, { recursive: true });
  assert.equal([...left.keys()], ['large']);
  assert.is(Math.round(left.get('large')! / free), 1);
});

test.run();
