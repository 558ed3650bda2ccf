import type { Delta } from './entries.ts';
import {
  isExcluded,
  lossesAndCaveats,
  type PinFields,
  type PinKind,
  type ProcessPin,
  pinReason,
  pinsOf,
  pinsToFields,
  unsavedCellsText,
  unsavedStateReasons,
  variablesWithAutograd,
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
export function unsavedLossSentences(state: Held): string[] {
  const names = (wasGone: boolean): string[] => {
    const values = state.unreplicated.filter(({ isGone = false }) => isGone === wasGone);
    return [...new Set(values.map(({ name }) => (name === '*' ? ALL_CHANGES : name)))];
  };
  const lag = unsavedCellsText(state);
  const unsaved = new Set(state.unreplicated.map(({ name }) => name));
  const others = pinsOf(state)
    .filter(({ kind, variable }) => !['lag', 'unrecorded'].includes(kind) && !unsaved.has(variable))
    .map(({ reason }) => reason);
  return [
    lag && `Also lost, since the saved state lagged: ${lag}.`,
    nameListSentence('Lost with the process, in whole or in part', names(false)),
    others.length > 0 ? `A new process also differs in this: ${firstFew(others, '; ')}.` : '',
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

/**
 * Sentences for the first cell after the process has ended, or ''. Values behind an import and
 * values that failed verification are saved, and the new process says which of them do not load.
 * The user has accepted the loss of what `nbos.exclude` names.
 */
export function lostWithProcessText(state: Held): string {
  const lost = allUnsavedStateText({
    ...pinsToFields(pinsOf(state).filter(({ kind }) => kind !== 'import' && kind !== 'unverified')),
    unreplicated: state.unreplicated.filter(
      (each) => !isExcluded(each) && !isIPythonResultName(each.name),
    ),
  });
  const doubt = pinReason(state, 'unverified').replace(/\.$/, '');
  const sentences = [
    lost && `Lost with the old process: ${lost}.`,
    doubt && `The saved state had failed verification: ${doubt}.`,
  ];
  return sentences.filter(Boolean).join(' ');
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

/** Sentences on what a kernel lacks after hibernation. Values behind an import are saved. */
export function hibernationLossSentences(state: Held): string[] {
  const lost = allUnsavedStateText({
    ...pinsToFields(pinsOf(state).filter(({ kind }) => kind !== 'import')),
    unreplicated: state.unreplicated,
  });
  return [
    lost && `Lost in hibernation: ${lost}.`,
    nameListSentence('Restored without their autograd graph', variablesWithAutograd(state)),
  ].filter(Boolean);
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
