import { NbosError } from '../../../core/errors.ts';
import type { StateUnit, UnreplicatedVariable } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import {
  firstUnsavedCell,
  type ProcessPin,
  pinsOf,
  unsavedCellsText,
  variablesWithAutograd,
} from '../../protocol/log/reasons-to-keep-process.ts';
import { isIPythonResultName, isUserVariableName } from '../../protocol/log/state-delta.ts';
import type { PastState } from '../../protocol/log/undo-history.ts';
import type { StateMetadata } from '../../protocol/log/undo-history-format.ts';

/** A state of a kernel's variables that an undo restores, or that a fork starts from. */
export interface TargetState {
  /** Completes "the variables as they were …", for example with "after [12]". */
  readonly when: string;
  readonly count: number;
  /** Whether this is a named state whose count is from before the kernel's last restart. */
  readonly isBeforeRestart?: boolean;
  readonly units: ReadonlyMap<string, StateUnit>;
  readonly condition: StateMetadata;
  /** Whether the state is another notebook's, so that `count` means nothing here. */
  readonly isLent?: boolean;
  /** Set if only some variables come from the other state, as with `%restore`. */
  readonly selection?: RestoreSelection;
}

/** The variables that a `%restore` concerns. */
export interface RestoreSelection {
  readonly names: readonly string[];
  /** The variables that come along with the named ones. */
  readonly companions: readonly string[];
  /** Variables that the other state lacks, and that would go on using the replaced objects. */
  readonly detached: readonly string[];
  /** Whether any of them has values on a GPU, in either state. */
  readonly needsGpu: boolean;
  /** The execution count of the cell that is taken back as a whole, if there is one. */
  readonly takenBack?: number | undefined;
}

const LISTS = '%states lists the states that are kept.';

/** The kernel's latest saved state, as the target of an undo or a fork. */
export function latestSavedTarget(log: KernelLogStateMachine): TargetState {
  const { count } = log.history.limits.states > 0 ? log.history.head : log;
  return { when: after(count), count, units: new Map(log.units), condition: log.condition };
}

function after(count: number): string {
  return count === 0 ? 'before the first cell' : `after [${count}]`;
}

function pastTarget({ history }: KernelLogStateMachine, state: PastState): TargetState {
  const { name, count, last, until } = state.label;
  const named = until === undefined ? `at "%keep ${name}"` : `before the shutdown (${name})`;
  const when = name === undefined ? after(count) : named;
  const { condition } = state;
  return { when, count, isBeforeRestart: last < 0, units: history.tableOf(state), condition };
}

/**
 * The execution count of the last cell whose changes the target state includes. 0 if the state is
 * from before the kernel's last restart.
 */
export function lastIncludedCellCount({ count, condition, isBeforeRestart }: TargetState): number {
  if (isBeforeRestart) return 0;
  return (firstUnsavedCell(condition) ?? count + 1) - 1;
}

/** Finds a state by a cell's number or by its name. @throws NbosError request-refused */
export function findTarget(log: KernelLogStateMachine, word: string): TargetState {
  const { states, head, limits } = log.history;
  const digits = /^\[?(\d+)\]?$/.exec(word)?.[1];
  if (digits === undefined) {
    const named = states.find(({ label }) => label.name === word);
    if (named !== undefined) return pastTarget(log, named);
    throw new NbosError('request-refused', `No state is named "${word}".`, LISTS);
  }
  const count = Number(digits);
  if (count > log.count)
    throw new NbosError('request-refused', `Cell [${count}] has not run in this kernel.`, LISTS);
  if (count >= (limits.states > 0 ? head : log).count) return latestSavedTarget(log);
  const state = states.findLast(({ label }) => label.count <= count && count <= label.last);
  if (state !== undefined) return pastTarget(log, state);
  throw notKept(log, `The state ${after(count)}`);
}

/** The state before the latest run of the notebook's cell with this id. */
export function targetBeforeCell(log: KernelLogStateMachine, cellId: string): TargetState {
  const state = log.history.states.findLast(({ label }) => label.nextCellId === cellId);
  if (state !== undefined) return pastTarget(log, state);
  throw notKept(log, 'That cell has not run in this kernel, or the state before it');
}

/**
 * If the target state lacks the changes of unsaved cells, returns a sentence that names the nearest
 * earlier complete state. Returns '' otherwise, or if only the initial empty state is complete.
 */
export function earlierCompleteStateHint(
  { history }: KernelLogStateMachine,
  target: TargetState,
): string {
  if (unsavedCellsText(target.condition) === '') return '';
  const count = history.states.findLast(
    ({ label, condition }) =>
      label.last >= 0 && label.count < target.count && unsavedCellsText(condition) === '',
  )?.label.count;
  if (count === undefined || count === 0) return '';
  return `The last whole state before it is the one ${after(count)}: %undo ${count}`;
}

function notKept({ history: { limits } }: KernelLogStateMachine, what: string): NbosError {
  const why =
    limits.states === 0
      ? 'The history of this kernel begins with its next cell.'
      : `It is from before a fork or "%states clear", gave way to a full disk or a quota, or did not fit into ${limits.states} states (undoStates) and ${sizeText(limits.bytes)} (undoMb).`;
  return new NbosError('request-refused', `${what} is not kept.`, `${why} ${LISTS}`);
}

/** The values that exist only in the process, apart from the autograd graphs of saved tensors. */
export function unsavedValues(condition: StateMetadata): UnreplicatedVariable[] {
  const graphs = variablesWithAutograd(condition);
  return condition.unreplicated.filter(
    ({ name, isGone }) =>
      !isGone && name !== '*' && !isIPythonResultName(name) && !graphs.includes(name),
  );
}

/** Describes what is missing from a saved state, ignoring the variables named in `spared`. */
export function describeStateGaps(
  condition: StateMetadata,
  spared: readonly string[] = [],
): string[] {
  const lag = unsavedCellsText(condition);
  return [
    ...(lag === '' ? [] : [`the changes of ${lag} were not saved yet`]),
    ...pinsOf(condition).flatMap(({ kind, reason }) => (kind === 'unrecorded' ? [reason] : [])),
    ...unsavedValues(condition)
      .filter(({ name }) => !spared.includes(name))
      .map(({ name, reason }) => `${name}: ${reason}`),
  ];
}

/**
 * Describes the GPU variables that a past state may have in an older version: they were not
 * compared then, and have changed since. The present state must have been saved whole.
 */
export function describeUncheckedChanges(
  { units }: KernelLogStateMachine,
  target: TargetState,
): string[] {
  const unchecked = new Set(target.condition.unchecked);
  return [...target.units.values()]
    .filter((unit) => !isSameUnit(unit, units.get(unit.id)))
    .flatMap(({ names }) => names.filter((name) => unchecked.has(name) && isUserVariableName(name)))
    .map((name) => `${name}: its GPU memory was not compared before the next cell began`);
}

export function isSameUnit(a: StateUnit, b: StateUnit | undefined): boolean {
  return (
    a.skeleton.hash === b?.skeleton.hash &&
    a.buffers.length === b.buffers.length &&
    a.buffers.every(({ hash }, at) => hash === b.buffers[at]!.hash)
  );
}

/** The caveats of a state that a process cannot find by itself once it has loaded that state. */
export function caveatsToCarryOver(condition: StateMetadata): ProcessPin[] {
  return pinsOf(condition).filter(({ kind }) => kind === 'state');
}

/**
 * A state's metadata once a new process has loaded it: unsaved variables are marked as gone, and no
 * reason to keep the process remains.
 */
export function stateMetadataAfterLoad({ unreplicated, stateBytes }: StateMetadata): StateMetadata {
  const missing = unreplicated.filter(({ name }) => name !== '*');
  return {
    unreplicated: missing.map((each) => ({ ...each, isGone: true })),
    pinned: [],
    stateBytes,
  };
}

export function writtenFiles(units: Iterable<StateUnit>): string[] {
  return [...new Set([...units].flatMap(({ writes }) => writes ?? []))];
}

const SHOWN = 8;

export function truncatedListText(all: readonly string[], separator = ', '): string {
  const more = all.length > SHOWN ? ` and ${all.length - SHOWN} more` : '';
  return `${all.slice(0, SHOWN).join(separator)}${more}`;
}

export function sizeText(bytes: number): string {
  return bytes < 2 ** 20 ? `${Math.ceil(bytes / 1024)} kB` : `${Math.round(bytes / 2 ** 20)} MB`;
}
