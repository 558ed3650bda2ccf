import { setImmediate as nextTurn } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../core/errors.ts';
import type { UndoCommandResult } from '../../../live/agent/supervisor/events.ts';
import type { VariableSaver } from '../../../live/agent/supervisor/perform-task.ts';
import { runUndoCommand } from '../../../live/agent/undo/undo-magic-commands.ts';
import { KernelLogStateMachine } from '../../../live/protocol/log/kernel-log.ts';

function keep(flush: VariableSaver['flush']): Promise<UndoCommandResult> {
  const parts = {
    table: { log: new KernelLogStateMachine(), historyLimits: { states: 5, bytes: 1_000 } },
    saving: { flush } as VariableSaver,
    whyOff: undefined,
    usesGpus: () => true,
    ensure: async () => undefined,
    select: async () => undefined,
  };
  return runUndoCommand(parts, { name: 'keep', words: ['best'] });
}

test('%keep names the state only after the latest changes are saved', async () => {
  let isSaved = false;
  const { change } = await keep(async () => {
    await nextTurn();
    isSaved = true;
  });
  assert.equal([isSaved, change], [true, { is: 'keep', name: 'best' }]);
});

test('%keep names no state if the save fails, and says why', async () => {
  const result = await keep(() => Promise.reject(new NbosError('disk-full', 'the disk is full')));
  assert.equal(result, { text: 'the disk is full', change: { is: 'none' }, isRefused: true });
});

test.run();
