import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import {
  type CellSender,
  isSameCellSender,
  requestFlagsOf,
  SENDER_LABELS,
  senderOf,
} from '../../protocol/log/cell-sender.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { findTarget } from './target-state.ts';

/** Refuses an undo that would probably not take back what its user has in mind. */

/** A notebook page sends the cells of one run within a few ms, and their order is kept. */
const FOLLOWING_CELLS_MS = 300;

/**
 * Waits briefly if a notebook page has sent the running `%undo` or `%restore`. If it is the first
 * cell of a Run All, the other cells then reach the log before `refuseReplayedUndo` looks for them.
 */
export async function waitForFollowingCells(log: KernelLogStateMachine): Promise<void> {
  const { submit } = log.running!;
  const isTyped = senderOf(submit).kind === 'notebook' && !requestFlagsOf(submit).isFromMenu;
  if (isTyped) await sleep(FOLLOWING_CELLS_MS);
}

/**
 * A `%undo` or `%restore` cell that was left in a notebook would undo the corrected cell.
 * @throws NbosError request-refused if the running command is part of a run of several cells
 */
export function refuseReplayedUndo(log: KernelLogStateMachine, command: string): void {
  const { submit } = log.running!;
  const { isFromFile, isFromMenu } = requestFlagsOf(submit);
  const isQueued = submit.followsCell || log.hasCellsQueuedBy(submit.session);
  if (!isFromFile && (isFromMenu || !isQueued)) return;
  const how = isFromFile ? "from the notebook's file" : 'together with other cells, as in Run All';
  throw new NbosError(
    'request-refused',
    `Nothing was changed, because %${command} was sent ${how}.`,
    'If the cell is left over from an earlier mistake, delete it. Otherwise run it on its own.',
  );
}

/** @throws NbosError request-refused if the kernel's last cell came from another client */
export function refuseUndoOfOtherClient(log: KernelLogStateMachine): void {
  const { head, states } = log.history;
  const asker = senderOf(log.running!.submit);
  const isOwn = (sender?: CellSender): boolean => !!sender && isSameCellSender(sender, asker);
  if (head.sender === undefined || isOwn(head.sender)) return;
  const own = states.findLast(({ label }) => label.last >= 0 && isOwn(label.sender))?.label;
  throw new NbosError(
    'request-refused',
    `Nothing was undone, because the last cell came from ${SENDER_LABELS[head.sender.kind]}: [${head.count}] ${head.code}`,
    [
      ...(own === undefined ? [] : [ownCellHint(log, own.count, own.changed)]),
      `To take back [${head.count}]: %undo ${head.count - 1}`,
    ].join('\n'),
  );
}

function ownCellHint(
  log: KernelLogStateMachine,
  count: number,
  changed: readonly string[],
): string {
  const before = count - 1;
  const isKept = log.history.states.some(
    ({ label }) => label.count <= before && before <= label.last,
  );
  if (!isKept) return `The state before your last cell, [${count}], is not kept.`;
  const names = [...findTarget(log, `${before}`).units.values()].flatMap((unit) => unit.names);
  const { states, head } = log.history;
  const later = [...states.map(({ label }) => label).filter(({ last }) => last > count), head];
  const isChangedLater = later.some(
    (cell) => cell.count > count && cell.changed.some((name) => changed.includes(name)),
  );
  const restorable = isChangedLater ? [] : changed.filter((name) => names.includes(name));
  return [
    ...(restorable.length === 0
      ? []
      : [
          `To restore what your cell [${count}] changed: %restore ${restorable.join(' ')} from ${before}`,
        ]),
    `To take back your cell [${count}] and all later ones: %undo ${before}`,
  ].join('\n');
}
