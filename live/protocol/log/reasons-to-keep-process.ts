import type { Delta, UnreplicatedVariable } from './entries.ts';

/** A pin is a reason to keep a kernel's process: a new process would lack something. */

interface PinRules {
  /**
   * What ending the process would mean. `loss`: a value or an activity is lost. `caveat`: all
   * variables are saved, but a new process would differ. With either, the kernel neither hibernates
   * nor moves unless it is forced to. `none`: the agent can save the rest on demand.
   */
  readonly cost: 'loss' | 'caveat' | 'none';
  /** Running a cell again makes it again, so it keeps the process only for some minutes. */
  readonly isLeftover?: true;
  /** A host that is about to run out of memory ends lower numbers first. No pin counts as 0. */
  readonly keepLevel?: number;
  /**
   * Sort key for lists shown to users; 0 by default. Variables come before threads, because users
   * stop a thread through its variable.
   */
  readonly listedAt?: number;
}

const RULES = {
  /** Another process could not load a variable, or its copy differs from the original. */
  unverified: { cost: 'loss' },
  /** The helper code in the Python process could not record which variables a cell changed. */
  unrecorded: { cost: 'loss' },
  /** Saving the state of the last cells was postponed. */
  lag: { cost: 'none' },
  /** Threads, child processes or callbacks are running. */
  activity: { cost: 'loss', listedAt: 1 },
  /** An open widget has callbacks in this process. */
  widget: { cost: 'loss', listedAt: 2 },
  /** A variable cannot be saved. */
  value: { cost: 'loss' },
  /** A variable is not saved until the disk has room for it. */
  disk: { cost: 'loss' },
  /** A variable is not saved until memory has room for its copies. */
  memory: { cost: 'loss' },
  /** A module of the user's writes or connects at its import. */
  import: { cost: 'loss' },
  /** A tensor is saved without its autograd graph. Also listed in `unreplicated`. */
  graph: { cost: 'caveat', isLeftover: true, keepLevel: 1, listedAt: 5 },
  /** A data loader's iterator that only its own cell has used. Also listed in `unreplicated`. */
  loader: { cost: 'caveat', isLeftover: true, keepLevel: 1, listedAt: 5 },
  /** A variable holds an object of an untested library, whose own code decides what is saved. */
  opaque: { cost: 'caveat', keepLevel: 1, listedAt: 4 },
  /** A module, package or mapped file has changed since the process loaded it. */
  changed: { cost: 'caveat', keepLevel: 2, listedAt: 3 },
  /** A function has cached results that cannot be saved. */
  cache: { cost: 'caveat', keepLevel: 2, listedAt: 3 },
  /** A cell has made a call that may have set a library up, and that is not repeated. */
  setting: { cost: 'caveat', keepLevel: 2, listedAt: 3 },
  /** A private part of Python does not work as the helper expects, so it may miss any change. */
  interpreter: { cost: 'caveat', keepLevel: 2, listedAt: 3 },
  /** Other state of the process, such as the ids of objects or a library's private counter. */
  state: { cost: 'caveat', keepLevel: 2, listedAt: 4 },
} as const satisfies Record<string, PinRules>;

export type PinKind = keyof typeof RULES;

function rulesOf({ kind }: ProcessPin): PinRules {
  return RULES[kind];
}

/** A reason why a kernel is tied to its current process, such as a running thread. */
export interface ProcessPin {
  readonly kind: PinKind;
  /** Explains to users why the kernel is tied to its process. Code must test `kind` instead. */
  readonly reason: string;
  /** The variable that the pin is about, or ''. */
  readonly variable: string;
}

/**
 * The reasons why a kernel is tied to its process, as stored and sent. Their details are in
 * parallel arrays, because release 0.2 reads only the array of texts, `pinned`.
 */
export interface PinFields {
  readonly pinned: readonly string[];
  /** The `PinKind` of each reason. Absent up to release 0.2. */
  readonly pinKinds?: readonly string[] | undefined;
  /** The variable of each reason, or ''. Absent up to release 0.4. */
  readonly pinVariables?: readonly string[] | undefined;
  /**
   * The variables on GPUs that a cell may have changed without naming them, and that were not
   * compared since. They are no pins, because they are compared before any process is ended.
   */
  readonly unchecked?: readonly string[] | undefined;
}

/** Spread this object into a state to clear the state's pins. */
export const NO_PINS = { pinned: [], pinKinds: undefined, pinVariables: undefined } as const;

type Held = PinFields & Pick<Delta, 'unreplicated'>;

/** Pairs each reason why a kernel is tied to its process with the reason's category. */
export function pinsOf({ pinned, pinKinds, pinVariables }: PinFields): ProcessPin[] {
  return pinned.map((reason, at) => {
    const given = pinKinds?.[at] ?? kindOfOldPin(reason);
    const kind = Object.hasOwn(RULES, given) ? (given as PinKind) : 'value';
    return { kind, reason, variable: pinVariables?.[at] ?? variableOfOldPin(reason) };
  });
}

export function pinsToFields(pins: readonly ProcessPin[]): PinFields {
  return pickPinFields({
    pinned: pins.map(({ reason }) => reason),
    pinKinds: pins.map(({ kind }) => kind),
    pinVariables: pins.map(({ variable }) => variable),
  });
}

/** Copies only the pins from a larger object, omitting empty arrays of details. */
export function pickPinFields(fields: PinFields): PinFields {
  const { pinned, pinKinds = [], pinVariables = [], unchecked = [] } = fields;
  return {
    pinned,
    ...(pinKinds.length > 0 && { pinKinds }),
    ...(pinVariables.length > 0 && { pinVariables }),
    ...(unchecked.length > 0 && { unchecked }),
  };
}

const LAG_PREFIX = 'the saved state lags: ';

/**
 * Infers the category of a reason to keep a kernel's process from the reason's text, because
 * release 0.2 does not record categories.
 */
function kindOfOldPin(reason: string): PinKind {
  if (reason.startsWith(LAG_PREFIX)) return 'lag';
  if (reason.startsWith('what the last cell changed could not be read')) return 'unrecorded';
  return /^[^:]+: graph of a tensor[^;]*$/.test(reason) ? 'graph' : 'value';
}

/** Up to release 0.4, only the reason names the variable, as in `NAME: why`. */
function variableOfOldPin(reason: string): string {
  return reason.split(':')[0]!;
}

/** Whether a variable is left out on purpose. Up to release 0.3, only the reason says so. */
export function isExcluded(variable: UnreplicatedVariable): boolean {
  return variable.isExcluded ?? variable.reason.startsWith('excluded by ');
}

/** The first reason of category `wanted` why the kernel is tied to its process; '' if none. */
export function pinReason(state: PinFields, wanted: PinKind): string {
  return pinsOf(state).find(({ kind }) => kind === wanted)?.reason ?? '';
}

/** The cells whose changes are not saved yet, such as "cells 5 to 7", or ''. */
export function unsavedCellsText(state: PinFields): string {
  return pinReason(state, 'lag').replace(LAG_PREFIX, '');
}

/** The execution count of the first cell whose changes are not saved yet, if there is one. */
export function firstUnsavedCell(state: PinFields): number | undefined {
  const digits = /\d+/.exec(unsavedCellsText(state))?.[0];
  return digits === undefined ? undefined : Number(digits);
}

/** The pin for the cells that lag in `state`, if any, and for the next one, numbered `count`. */
export function unsavedCellsPin(state: PinFields, count: number): ProcessPin {
  const first = firstUnsavedCell(state) ?? count;
  const cells = first === count ? `cell ${count}` : `cells ${first} to ${count}`;
  return { kind: 'lag', reason: LAG_PREFIX + cells, variable: '' };
}

/** The pins of one cost, in the order in which users should read them. */
export function pinsWithCost(state: PinFields, cost: PinRules['cost']): ProcessPin[] {
  const place = (pin: ProcessPin): number => rulesOf(pin).listedAt ?? 0;
  const pins = pinsOf(state).filter((pin) => rulesOf(pin).cost === cost);
  return pins.sort((a, b) => place(a) - place(b));
}

/** Describes each way in which a new process might differ, although all variables are saved. */
export function caveatsOf(state: PinFields): string[] {
  return pinsWithCost(state, 'caveat').map(({ reason }) => reason);
}

/** Whether the process has a pin that is more than a caveat. */
export function isPinned(state: PinFields): boolean {
  return pinsOf(state).some((pin) => rulesOf(pin).cost !== 'caveat');
}

/** The highest `keepLevel` of the kernel's pins. */
export function maxPinKeepLevel(state: PinFields): number {
  return pinsOf(state).reduce((max, pin) => Math.max(max, rulesOf(pin).keepLevel ?? 0), 0);
}

/** Describes each value or activity that would be lost if the process ended. Omits caveats. */
export function unsavedStateReasons(state: Held): string[] {
  const values = withoutCaveats(state).unreplicated.filter(({ isGone }) => !isGone);
  const all = new Set([
    ...pinsWithCost(state, 'loss').map(({ reason }) => reason),
    ...values.map(({ name, reason }) => `${name}: ${reason}`),
  ]);
  return [...all];
}

/** Describes the first thing that would be lost if the process ended, or returns ''. */
export function unsavedStateText(state: Held): string {
  return unsavedStateReasons(state)[0] ?? '';
}

/** Describes everything that keeps the process: `unsavedStateReasons`, and then the caveats. */
export function lossesAndCaveats(state: Held): string[] {
  return [...unsavedStateReasons(state), ...caveatsOf(state)];
}

/** Whether a move would lose something. The user has agreed to lose what `nbos.exclude` names. */
export function wouldMoveLoseState(state: PinFields): boolean {
  return pinsOf(state).some((pin) => rulesOf(pin).cost !== 'none');
}

/** The variables with a tensor that is saved without its autograd graph, such as the last loss. */
export function variablesWithAutograd(state: PinFields): string[] {
  const pins = pinsOf(state).filter(({ kind }) => kind === 'graph');
  return pins.map(({ variable }) => variable);
}

/** The same state without its caveats, which end with the process. */
export function withoutCaveats<State extends Held>(state: State): State {
  return withoutPins(state, ({ cost }) => cost === 'caveat');
}

/** The same state once its process has ended: what only that process had is gone. */
export function afterProcessEnd<State extends Held>(state: State): State {
  const rest = withoutPins(state, ({ cost }) => cost !== 'none');
  return { ...rest, unreplicated: rest.unreplicated.map((each) => ({ ...each, isGone: true })) };
}

/** The same state without its leftovers, such as old autograd graphs. */
export function withoutLeftovers<State extends Held>(state: State): State {
  return withoutPins(state, ({ isLeftover }) => isLeftover === true);
}

function withoutPins<State extends Held>(state: State, goes: (rules: PinRules) => boolean): State {
  const pins = pinsOf(state);
  const kept = pins.filter((pin) => !goes(rulesOf(pin)));
  if (kept.length === pins.length) return state;
  const holders = new Set(pins.flatMap((pin) => (rulesOf(pin).isLeftover ? pin.variable : [])));
  return {
    ...state,
    ...NO_PINS,
    ...pinsToFields(kept),
    unreplicated: state.unreplicated.filter(({ name }) => !holders.has(name)),
  };
}
