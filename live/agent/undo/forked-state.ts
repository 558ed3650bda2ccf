import { NbosError } from '../../../core/errors.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { pinsOf, unsavedCellsText } from '../../protocol/log/reasons-to-keep-process.ts';
import type { ForkedState, ForkPointOptions } from '../../protocol/wire/messages.ts';
import {
  caveatsToCarryOver,
  describeStateGaps,
  describeUncheckedChanges,
  findTarget,
  lastIncludedCellCount,
  latestSavedTarget,
  stateMetadataAfterLoad,
  truncatedListText,
  writtenFiles,
} from './target-state.ts';

const WAIT_FOR_SAVE = 'Variables are saved between cells, so try again when no cell runs';

/** The state with which a fork begins. @throws NbosError request-refused, change-refused */
export function forkedState(
  log: KernelLogStateMachine,
  { at, force }: ForkPointOptions,
): ForkedState {
  const target = at === undefined ? latestSavedTarget(log) : findTarget(log, at);
  const units = [...target.units.values()];
  const gaps = [...describeStateGaps(target.condition), ...describeUncheckedChanges(log, target)];
  const files = writtenFiles(units);
  const problems = [
    gaps.length > 0 && `Not saved, and so not in the fork: ${truncatedListText(gaps, '; ')}.`,
    files.length > 0 && `Open for writing in both kernels: ${truncatedListText(files)}.`,
  ].filter((problem) => problem !== false);
  const isLagging = at === undefined && unsavedCellsText(target.condition) !== '';
  if (problems.length > 0 && !force)
    throw new NbosError(
      'change-refused',
      problems.join(' '),
      `No fork was made. ${isLagging ? WAIT_FOR_SAVE : 'Close or delete these first'}, or fork with --force.`,
    );
  const active = pinsOf(target.condition).filter(({ kind }) => kind === 'activity');
  const notes = [
    ...problems,
    ...active.map(({ reason }) => `Only in the original: ${reason}.`),
    ...caveatsToCarryOver(target.condition).map(
      ({ reason }) => `May differ in the fork: ${reason}.`,
    ),
    ...(at === undefined && log.running !== undefined
      ? [`Of the running cell [${log.count}], the fork has only what nbos.save() has saved.`]
      : []),
  ];
  const delta = { units, dropped: [], ...stateMetadataAfterLoad(target.condition) };
  const count = Math.max(log.count, target.count);
  const { when, condition } = target;
  const runningCell = log.runsCountedCell ? log.count : undefined;
  return {
    delta,
    count,
    when,
    lastCell: lastIncludedCellCount(target),
    notes,
    condition,
    runningCell,
  };
}
