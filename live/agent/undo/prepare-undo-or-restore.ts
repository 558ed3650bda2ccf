import type { Delta, HistoryLimits, StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { unsavedCellsText } from '../../protocol/log/reasons-to-keep-process.ts';
import { HistoryBudget } from '../../protocol/log/undo-history-budget.ts';
import type { HistoryCommand } from '../../protocol/log/undo-history-command.ts';
import type { UndoCommandResult } from '../supervisor/events.ts';
import type { VariableSaver } from '../supervisor/perform-task.ts';
import { planUndo, type UndoPlan } from './plan-variable-undo.ts';
import {
  earlierCompleteStateHint,
  lastIncludedCellCount,
  sizeText,
  type TargetState,
  truncatedListText,
} from './target-state.ts';
import { otherClientsUndoneCells, undoSummaryText } from './undo-magic-texts.ts';

/** The parts of a replica that take a kernel to another state. */
export interface StateChangeDependencies {
  /**
   * The kernel's log, and the limits of the undo history that will apply once the command is
   * committed. The log itself may still have older limits.
   */
  readonly table: { readonly log: KernelLogStateMachine; readonly historyLimits: HistoryLimits };
  readonly saving: VariableSaver;
  /** Why this kernel keeps no undo history; undefined if it keeps one. */
  readonly whyOff: string | undefined;
  /** Whether the kernel's process has GPU state, even if that was moved to host memory. */
  usesGpus(): boolean;
  /** Resolves once the blob files of these units (groups of variables) are on this host. */
  ensure(units: readonly StateUnit[]): Promise<void>;
  /** Loads the result of an undo into the process that is to replace the present one. */
  loadSuccessor?: ((delta: Delta) => Promise<SuccessorLoadResult>) | undefined;
}

/**
 * `loaded`: the successor process has the variables, and the variables that the undo does not
 * change match their originals. `unproven`: this check was not possible or did not pass, so the
 * current state must be verified as a whole. `unloadable`: some variables failed to load.
 */
export type SuccessorLoadResult =
  | { readonly kind: 'loaded' | 'unproven' }
  | { readonly kind: 'unloadable'; readonly problems: readonly string[] };

/** A plan, with the revision of the log for which it was made. */
interface Attempt {
  readonly target: TargetState;
  readonly plan: UndoPlan;
  readonly revision: number;
}

/**
 * Saves the present state, and works out the change to the target of `%undo` or `%restore`. Refuses
 * if something would be lost, unless the command has `--force`.
 */
export async function prepareUndoOrRestore(
  parts: StateChangeDependencies,
  command: HistoryCommand,
  targetNow: () => Promise<TargetState>,
): Promise<UndoCommandResult> {
  const { table, saving } = parts;
  const isForced = command.words.includes('--force');
  const unsaved: string[] = [];
  const noteFailure = ({ message }: Error): void =>
    void unsaved.push(`the latest changes, which could not be saved (${message})`);
  const attempt = async (before?: Attempt): Promise<Attempt> => {
    const { revision } = table.log;
    const isSame = before?.revision === revision;
    const target = isSame && before.target.selection ? before.target : await targetNow();
    const isOnGpus = parts.usesGpus() && target.selection?.needsGpu !== false;
    const plan = planUndo(table.log, target, unsaved.length === 0 && !isOnGpus);
    // The successor process has loaded the variables under the first plan's version numbers.
    const { units } = (isSame ? before.plan : plan).delta;
    return { target, plan: { ...plan, delta: { ...plan.delta, units } }, revision };
  };
  await saving.flush().catch(noteFailure);
  let last = await attempt();
  let successor: SuccessorLoadResult = { kind: 'unproven' };
  const isPossible = reasonsAgainst(parts, last, unsaved, successor).length === 0;
  // A refusal must not wait for another process, whose imports may take minutes.
  if (!isForced && isPossible && last.plan.replacesProcesses) {
    if (parts.loadSuccessor) successor = await parts.loadSuccessor(last.plan.delta);
    if (successor.kind === 'unproven' || table.log.revision !== last.revision)
      await saving.flushAndVerify().catch(noteFailure);
  }
  if (isForced || isPossible) {
    await parts.ensure((await attempt(last)).plan.delta.units);
    last = await attempt(last);
  }
  const { log } = table;
  const { target, plan } = last;
  const reasons = reasonsAgainst(parts, last, unsaved, successor);
  if (reasons.length > 0 && !isForced) return needingForce(log, command, target, reasons);
  const losses = [...unsaved, ...plan.losses];
  return {
    text: undoSummaryText(log, target, { ...plan, losses }, isFinal(parts, target)),
    change: { is: 'undo', replacesProcesses: plan.replacesProcesses },
    delta: plan.delta,
    forGuest: target.selection
      ? { restored: { takenBack: target.selection.takenBack } }
      : {
          undoneTo: lastIncludedCellCount(target),
          ofOthers: otherClientsUndoneCells(log, target, plan).map(({ count }) => count),
        },
  };
}

/**
 * Refuses an earlier state that lacks whole cells. Call this before `changeState`, whose save of
 * the present state can take long and would not complete the earlier one.
 */
export function incompleteStateRefusal(
  log: KernelLogStateMachine,
  command: HistoryCommand,
  target: TargetState,
): UndoCommandResult | undefined {
  const lag = unsavedCellsText(target.condition);
  if (lag === '' || command.words.includes('--force')) return undefined;
  if (!target.isBeforeRestart && target.count >= log.history.head.count) return undefined;
  const why = `The state ${target.when} was not saved whole: the changes of ${lag} were not saved yet.`;
  return needingForce(log, command, target, [why]);
}

function needingForce(
  log: KernelLogStateMachine,
  { name, words }: HistoryCommand,
  target: TargetState,
  reasons: readonly string[],
): UndoCommandResult {
  const needsForce = [`Nothing was ${name === 'undo' ? 'undone' : 'restored'}.`, ...reasons].join(
    '\n',
  );
  const earlier = name === 'undo' && earlierCompleteStateHint(log, target);
  const hint = `To ${name} anyway: ${[`%${name}`, ...words, '--force'].join(' ')}`;
  const text = [needsForce, earlier, hint].filter(Boolean).join('\n');
  return { text, change: { is: 'none' }, isRefused: true, needsForce };
}

/** Whether the history has no room for the present state, so that the user could not return. */
function isFinal({ table, whyOff }: StateChangeDependencies, target: TargetState): boolean {
  const { history, units } = table.log;
  const named = history.named.map((state) => history.tableOf(state));
  return (
    whyOff !== undefined ||
    !new HistoryBudget(table.historyLimits, [target.units, ...named]).admits(units)
  );
}

/** The sentences that say why the change needs `--force`. */
function reasonsAgainst(
  parts: StateChangeDependencies,
  { target, plan: { obstacles, worse } }: Attempt,
  unsaved: readonly string[],
  successor: SuccessorLoadResult,
): string[] {
  const { table, whyOff } = parts;
  const { when, selection } = target;
  const sentence = (start: string, all: readonly string[] = [], separator = '; '): string[] =>
    all.length === 0 ? [] : [`${start}: ${truncatedListText(all, separator)}.`];
  const noReturn =
    whyOff !== undefined
      ? `You could not return. ${whyOff}`
      : `You could not return, because the current state does not fit into the history (undoMb: ${sizeText(table.historyLimits.bytes)}).`;
  return [
    ...sentence('This would be lost', [...unsaved, ...obstacles.losses]),
    ...sentence('The copy may differ from what you have now', worse),
    ...sentence(`The state ${when} was not saved whole`, obstacles.gaps),
    ...sentence(
      `These did not exist ${when}, and would go on using the present objects unless you delete them first`,
      selection?.detached,
      ', ',
    ),
    ...(successor.kind === 'unloadable'
      ? sentence(`A new process cannot load the state ${when}`, successor.problems)
      : []),
    // The command itself is cell 1 in a kernel that has nothing to return to.
    ...(table.log.count > 1 && isFinal(parts, target) ? [noReturn] : []),
  ];
}
