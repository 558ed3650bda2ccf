import { NbosError } from '../../../core/errors.ts';
import type { Delta, HistoryLimits, Unit } from '../../log/entries.ts';
import type { HistoryCommand } from '../../log/history-command.ts';
import { Room } from '../../log/history-room.ts';
import type { KernelLog } from '../../log/kernel-log.ts';
import type { CommandResult } from '../supervisor/events.ts';
import type { Saving } from '../supervisor/tasks.ts';
import { planUndo } from './plan.ts';
import {
  findTarget,
  gapsOf,
  lastCellIn,
  listText,
  sizeText,
  type Target,
  targetBefore,
  wholeStateBefore,
} from './target.ts';
import { statesText, USAGE, undoneText } from './texts.ts';

/** The parts of a replica that the `%undo`, `%keep` and `%states` commands need. */
export interface CommandDependencies {
  /**
   * The kernel's log, and the limits of the undo history that will apply once the command is
   * committed. The log itself may still have older limits.
   */
  readonly table: { readonly log: KernelLog; readonly historyLimits: HistoryLimits };
  readonly saving: Saving;
  /** Why this kernel keeps no undo history, or '' if it keeps one. */
  readonly whyOff: string;
  /** Whether the kernel's process has GPU state, even if that was moved to host memory. */
  usesGpus(): boolean;
  /** Resolves once the blob files of these units (groups of variables) are on this host. */
  ensure(units: readonly Unit[]): Promise<void>;
  /** Loads the result of an undo into the process that is to replace the present one. */
  loadSuccessor?: ((delta: Delta) => Promise<SuccessorResult>) | undefined;
}

/**
 * `loaded`: the successor process has the variables, and the variables that the undo does not
 * change match their originals. `unproven`: this check was not possible or did not pass, so the
 * current state must be verified as a whole. `unloadable`: some variables failed to load.
 */
export type SuccessorResult =
  | { readonly is: 'loaded' | 'unproven' }
  | { readonly is: 'unloadable'; readonly problems: readonly string[] };

const NAME = /^[\p{L}_][\p{L}\p{N}_.=-]{0,63}$/u;

/**
 * Works out the output and the changes of `%undo`, `%keep` or `%states`. The changes take effect
 * only when the caller commits the result to the log.
 */
export async function runCommand(
  parts: CommandDependencies,
  { name, words }: HistoryCommand,
): Promise<CommandResult> {
  try {
    if (words.some((word) => /^(\?\??|-h|--help)$/.test(word))) return answer(USAGE);
    const hasShutdownState = name !== 'keep' && parts.table.log.history.ofShutdowns.length > 0;
    if (parts.whyOff !== '' && !hasShutdownState) throw refusal(parts.whyOff);
    if (name === 'states') return states(parts.table.log, words);
    return await (name === 'keep' ? keep(parts, words) : undo(parts, words));
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    return { ...answer(`${error.message}\n${error.hint ?? ''}`.trim()), isRefused: true };
  }
}

function answer(text: string): CommandResult {
  return { text, change: { is: 'none' } };
}

function refusal(message: string, hint?: string): NbosError {
  return new NbosError('request-refused', message, hint);
}

function states(log: KernelLog, words: readonly string[]): CommandResult {
  const [verb, name = ''] = words;
  if (verb === undefined) return answer(statesText(log));
  if (verb === 'clear' && words.length === 1)
    return { text: 'All earlier states are dropped.', change: { is: 'drop' } };
  if (verb !== 'drop' || words.length !== 2 || !NAME.test(name))
    throw refusal('Expected one of these:', USAGE);
  findTarget(log, name);
  return { text: `"${name}" is dropped.`, change: { is: 'drop', name } };
}

async function keep(parts: CommandDependencies, words: readonly string[]): Promise<CommandResult> {
  const [name = ''] = words;
  if (words.length !== 1 || !NAME.test(name))
    throw refusal('Expected one name that begins with a letter, as in "%keep baseline".');
  // The replica verifies the state after this command, and before the next cell.
  await parts.saving.flush();
  const { log, historyLimits: limits } = parts.table;
  const { named } = log.history;
  const isTaken = named.some(({ label }) => label.name === name);
  const others = named.filter(({ label }) => label.name !== name && label.until === undefined);
  const room = new Room(limits, [log.units]);
  if (
    others.length >= limits.states ||
    !others.every((state) => room.admits(log.history.tableOf(state)))
  )
    throw refusal(
      `Named states fill the history, which has room for ${limits.states} states (undoStates) and ${sizeText(limits.bytes)} (undoMb).`,
      `Drop one first, as with "%states drop ${others[0]!.label.name}".`,
    );
  const gaps = gapsOf(log);
  const instead = isTaken ? ', in place of the state that had this name' : '';
  const lacks = gaps.length === 0 ? '' : `\nIt is not saved whole: ${listText(gaps, '; ')}.`;
  const text = `Kept${instead}. "%undo ${name}" returns to this state.${lacks}`;
  return { text, change: { is: 'keep', name } };
}

async function undo(parts: CommandDependencies, all: readonly string[]): Promise<CommandResult> {
  const { table, saving } = parts;
  const words = all.filter((word) => word !== '--force');
  const isForced = words.length < all.length;
  // Refuse a wrong target before the variables are saved, which can take long.
  targetOf(table.log, words);
  const unsaved: string[] = [];
  const noteFailure = ({ message }: Error): void =>
    void unsaved.push(`the latest changes, which could not be saved (${message})`);
  const planNow = () =>
    planUndo(table.log, targetOf(table.log, words), unsaved.length === 0 && !parts.usesGpus());
  await saving.flush().catch(noteFailure);
  const first = planNow();
  const { revision } = table.log;
  let successor: SuccessorResult = { is: 'unproven' };
  if (!isForced && unsaved.length === 0 && first.replacesProcesses) {
    const isPossible = first.obstacles.losses.length + first.obstacles.gaps.length === 0;
    if (isPossible && parts.loadSuccessor) successor = await parts.loadSuccessor(first.delta);
    if (successor.is === 'unproven' || table.log.revision !== revision)
      await saving.flushAndVerify().catch(noteFailure);
  }
  await parts.ensure(planNow().delta.units);
  const { log } = table;
  const target = targetOf(log, words);
  const planned = planNow();
  // Keep the first plan's units if the log is unchanged, because the successor process loaded the
  // restored variables under that plan's version numbers.
  const { units } = (log.revision === revision ? first : planned).delta;
  const delta = { ...planned.delta, units };
  const plan = { ...planned, delta, losses: [...unsaved, ...planned.losses] };
  const named = log.history.named.map((state) => log.history.tableOf(state));
  const room = new Room(table.historyLimits, [target.units, ...named]);
  const isFinal = parts.whyOff !== '' || !room.admits(log.units);
  const [losses, gaps] = [[...unsaved, ...plan.obstacles.losses], plan.obstacles.gaps];
  const reasons = [
    losses.length > 0 && `This would be lost: ${listText(losses, '; ')}.`,
    gaps.length > 0 && `The state ${target.when} was not saved whole: ${listText(gaps, '; ')}.`,
    successor.is === 'unloadable' &&
      `A new process cannot load the state ${target.when}: ${listText(successor.problems, '; ')}.`,
    // The command itself is cell 1 in a kernel that has nothing to return to.
    isFinal &&
      log.count > 1 &&
      (parts.whyOff !== ''
        ? `You could not return. ${parts.whyOff}`
        : `You could not return, because the current state does not fit into the history (undoMb: ${sizeText(table.historyLimits.bytes)}).`),
  ].filter((reason) => reason !== false);
  if (reasons.length > 0 && !isForced) {
    const needsForce = ['Nothing was undone.', ...reasons].join('\n');
    const hint = `To undo anyway: ${['%undo', ...words, '--force'].join(' ')}`;
    const lines = [needsForce, wholeStateBefore(log, target), hint].filter(Boolean);
    return { ...answer(lines.join('\n')), isRefused: true, needsForce };
  }
  const change = { is: 'undo', replacesProcesses: plan.replacesProcesses } as const;
  const text = undoneText(log, target, plan, isFinal);
  return { text, change, delta: plan.delta, undoneTo: lastCellIn(target) };
}

/**
 * Finds the state that `%undo`'s arguments name. JupyterLab's cell menu uses `--before CELL_ID`.
 */
function targetOf(log: KernelLog, words: readonly string[]): Target {
  const [word, cellId] = words;
  if (word === '--before' && words.length === 2) return targetBefore(log, cellId!);
  if (words.length > 1 || word?.startsWith('-')) throw refusal('Expected one of these:', USAGE);
  const { count } = log.history.head;
  if (word === undefined && count === 0) throw refusal('There is no cell to undo.');
  return findTarget(log, word ?? `${count - 1}`);
}
