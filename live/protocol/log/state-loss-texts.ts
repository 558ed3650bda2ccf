import type { Delta } from './entries.ts';
import {
  lossesAndCaveats,
  type PinFields,
  type PinKind,
  type ProcessPin,
  pinsOf,
  unsavedCellsText,
  unsavedStateReasons,
  withoutLeftovers,
} from './reasons-to-keep-process.ts';
import { isIPythonResultName } from './state-delta.ts';

/** Messages that tell users what is lost when a kernel's process ends. */

type Held = PinFields & Pick<Delta, 'unreplicated'>;

const MAX_LISTED = 8;
const ALL_CHANGES = 'all changes since the last saved cell';

export const ALL_VARIABLES_LOST_TEXT =
  'All variables are lost with it: only Python variables can be restored.';

/** To which point the variables return when a process is lost during a cell. */
export function rollbackPointText(state: PinFields): string {
  const lag = unsavedCellsText(state);
  if (lag !== '') return `as they were before ${lag}, or at a later nbos.save()`;
  return 'as they were before this cell, or at its last nbos.save()';
}

/** Sentences on the cells and variables that were not saved when a process was lost. */
export function unsavedLossSentences(held: Held): string[] {
  const state = withoutLeftovers(held);
  // The pin of a place such as "values of own modules" says more than its name.
  const variables = state.unreplicated.filter(({ name }) => !name.includes(' '));
  const names = (wasGone: boolean): string[] => {
    const values = variables.filter(({ isGone = false }) => isGone === wasGone);
    return [...new Set(values.map(({ name }) => (name === '*' ? ALL_CHANGES : name)))];
  };
  const lag = unsavedCellsText(state);
  const unsaved = new Set(variables.map(({ name }) => name));
  const others = pinsOf(state)
    .filter(({ kind, variable }) => !['lag', 'unrecorded'].includes(kind) && !unsaved.has(variable))
    .map(({ reason }) => reason);
  return [
    lag && `Also lost, since the saved state lagged: ${lag}.`,
    nameListSentence('Lost with the process, in whole or in part', names(false)),
    others.length > 0 ? `The process had also been kept for this: ${firstFew(others, '; ')}.` : '',
    nameListSentence('Still unavailable', names(true)),
  ].filter(Boolean);
}

/** Lists the variables and activities that would be lost if the process ended, or returns ''. */
export function allUnsavedStateText(state: Held): string {
  return shortList(unsavedStateReasons(state));
}

/** As `allUnsavedStateText`, with the caveats. */
export function lossesAndCaveatsText(state: Held): string {
  return shortList(lossesAndCaveats(state));
}

function shortList(reasons: readonly string[]): string {
  // Shorten "socket of type socket".
  return firstFew(reasons, '; ').replace(/\b(\w+) of type \1\b/g, '$1');
}

/** The pins of the variables that are not saved for lack of disk space or memory. */
export function diskOrMemoryPins(state: PinFields): ProcessPin[] {
  return pinsOf(state).filter(({ kind }) => kind === 'disk' || kind === 'memory');
}

/** Names those variables with the cause, or returns ''. */
export function unsavedForShortageText(state: PinFields): string {
  const pins = diskOrMemoryPins(state);
  const clause = (cause: PinKind, resource: string): string[] => {
    const names = pins.filter(({ kind }) => kind === cause).map((pin) => `\`${pin.variable}\``);
    return names.length > 0
      ? [`too little ${resource} is free to save ${firstFew(names, ', ')}`]
      : [];
  };
  return [...clause('disk', 'disk space'), ...clause('memory', 'memory')].join('; ');
}

/** A sentence that lists the first few names, with private ones last; '' if there are none. */
export function nameListSentence(what: string, all: readonly string[]): string {
  const isPrivate = (name: string): number => Number(name.startsWith('_'));
  const names = all
    .filter((name) => !isIPythonResultName(name))
    .sort((a, b) => isPrivate(a) - isPrivate(b));
  return names.length === 0 ? '' : `${what}: ${firstFew(names, ', ')}.`;
}

function firstFew(items: readonly string[], separator: string): string {
  const more = items.length > MAX_LISTED ? ` and ${items.length - MAX_LISTED} more` : '';
  return items.slice(0, MAX_LISTED).join(separator) + more;
}
