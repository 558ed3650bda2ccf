/** Answers each line `{deltas, late, to}` from compare.py with the product's plan for `%undo TO`. */
import { createInterface } from 'node:readline';
import { planUndo } from '../../../live/agent/undo/plan-variable-undo.ts';
import { findTarget } from '../../../live/agent/undo/target-state.ts';
import { KernelLogStateMachine } from '../../../live/protocol/log/kernel-log.ts';
import { beginCell } from '../../live/protocol/log/logged-cells.ts';

for await (const line of createInterface({ input: process.stdin })) {
  const { deltas, late, to } = JSON.parse(line);
  const log = new KernelLogStateMachine();
  for (const delta of [...deltas, ...(late ? [late] : [])]) beginCell(log)({ delta });
  console.log(JSON.stringify(planUndo(log, findTarget(log, `${to}`), true)));
}
