import type { Delta, Unreplicated } from './entries.ts';

/** A pin is a reason to keep a kernel's process: a new process would lack something. */

const PIN_KINDS = [
  /** Another process could not load a variable, or its copy differs from the original. */
  'unverified',
  /** The helper code in the Python process could not record which variables a cell changed. */
  'unrecorded',
  /** Saving the GPU state of the last cells was postponed. The agent can save it on demand. */
  'lag',
  /** Threads, child processes or callbacks are running. */
  'activity',
  /** An open widget has callbacks in this process. */
  'widget',
  /** A variable cannot be saved. */
  'value',
  /** A tensor is saved without its autograd graph. */
  'graph',
] as const;

export type PinKind = (typeof PIN_KINDS)[number];

/** A reason why a kernel is tied to its current process, such as a running thread. */
export interface Pin {
  readonly kind: PinKind;
  /** Explains to users why the kernel is tied to its process. Code must test `kind` instead. */
  readonly reason: string;
}

/**
 * The reasons why a kernel is tied to its process, as stored and sent. Their categories are in a
 * parallel array, because release 0.2 reads only the array of texts, `pinned`.
 */
export interface PinFields {
  readonly pinned: readonly string[];
  readonly pinKinds?: readonly string[] | undefined;
}

type Held = PinFields & Pick<Delta, 'unreplicated'>;

/** Pairs each reason why a kernel is tied to its process with the reason's category. */
export function pinsOf({ pinned, pinKinds }: PinFields): Pin[] {
  return pinned.map((reason, at) => {
    const given = pinKinds?.[at] ?? kindOfOldPin(reason);
    return { kind: PIN_KINDS.find((kind) => kind === given) ?? 'value', reason };
  });
}

export function pinFieldsOf(pins: readonly Pin[]): PinFields {
  const pinned = pins.map(({ reason }) => reason);
  return pins.length === 0 ? { pinned } : { pinned, pinKinds: pins.map(({ kind }) => kind) };
}

/** Copies only `pinned` and `pinKinds` from a larger object, omitting an empty `pinKinds`. */
export function pinFields({ pinned, pinKinds = [] }: PinFields): PinFields {
  return pinKinds.length === 0 ? { pinned } : { pinned, pinKinds };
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

/** The variable that a pin is about. The log stores such a pin as `NAME: why`. */
export function variableOf({ reason }: Pin): string {
  return reason.split(':')[0]!;
}

/** Whether a variable is left out on purpose. Up to release 0.3, only the reason says so. */
export function isExcluded(variable: Unreplicated): boolean {
  return variable.isExcluded ?? variable.reason.startsWith('excluded by ');
}

/** The first reason of category `wanted` why the kernel is tied to its process; '' if none. */
export function pinReason(state: PinFields, wanted: PinKind): string {
  return pinsOf(state).find(({ kind }) => kind === wanted)?.reason ?? '';
}

/** The cells whose changes are not saved yet, such as "cells 5 to 7", or ''. */
export function lagOf(state: PinFields): string {
  return pinReason(state, 'lag').replace(LAG_PREFIX, '');
}

/**
 * Describes each thing that would be lost if the process ended. Variables come first, because users
 * end threads and children through them.
 */
export function heldReasons(state: Held): string[] {
  const rank = ({ kind }: Pin): number => ['activity', 'widget', 'graph'].indexOf(kind);
  const pins = pinsOf(state).filter(({ kind }) => kind !== 'lag');
  const values = state.unreplicated.filter(({ isGone }) => !isGone);
  const all = new Set([
    ...pins.sort((a, b) => rank(a) - rank(b)).map(({ reason }) => reason),
    ...values.map(({ name, reason }) => `${name}: ${reason}`),
  ]);
  return [...all];
}

/** Describes the first thing that would be lost if the process ended, or returns ''. */
export function heldBy(state: Held): string {
  return heldReasons(state)[0] ?? '';
}

/** The variables with a tensor that is saved without its autograd graph, such as the last loss. */
export function graphHolders(state: PinFields): string[] {
  const pins = pinsOf(state).filter(({ kind }) => kind === 'graph');
  return pins.map(variableOf);
}

/** The same state without its autograd graphs. The values of their tensors are never lost. */
export function withoutGraphs<State extends Held>(state: State): State {
  const holders = new Set(graphHolders(state));
  if (holders.size === 0) return state;
  return {
    ...state,
    pinKinds: [],
    ...pinFieldsOf(pinsOf(state).filter(({ kind }) => kind !== 'graph')),
    unreplicated: state.unreplicated.filter(({ name }) => !holders.has(name)),
  };
}

/** Whether nothing but autograd graphs would be lost with a kernel's process. */
export function holdsOnlyGraphs(state: Held): boolean {
  return heldBy(withoutGraphs(state)) === '';
}
