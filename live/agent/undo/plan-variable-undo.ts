import type { Delta, StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import {
  isExcluded,
  pinsOf,
  pinsToFields,
  pinsWithCost,
} from '../../protocol/log/reasons-to-keep-process.ts';
import {
  IMPORT_FOLDERS_UNIT_ID,
  isIPythonResultName,
  isUserVariableName,
} from '../../protocol/log/state-delta.ts';
import { changedNames } from '../../protocol/log/undo-history.ts';
import { IMPORTS_UNIT_ID } from '../supervisor/lazy-loading-on-standbys.ts';
import {
  describeStateGaps,
  describeUncheckedChanges,
  isSameUnit,
  stateMetadataAfterLoad,
  type TargetState,
  unsavedValues,
} from './target-state.ts';

/** How to take a kernel back to an earlier state, and what that would cost. */
export interface UndoPlan {
  readonly delta: Delta;
  /** Whether new processes must load the state. Otherwise the present ones load the difference. */
  readonly replacesProcesses: boolean;
  readonly restored: readonly string[];
  readonly removed: readonly string[];
  /** Variables that cannot be saved, and that stay in the process as they are now. */
  readonly untouched: readonly string[];
  /** Descriptions of the threads, child processes and widgets that keep running after the undo. */
  readonly running: readonly string[];
  /** Descriptions of the unsaved variables and background work that the undo would destroy. */
  readonly losses: readonly string[];
  /** Descriptions of what is missing from the state being restored, because it was not saved. */
  readonly gaps: readonly string[];
  /** Descriptions of how the loaded copies may be worse than what the process has now. */
  readonly worse: readonly string[];
  /** The losses and gaps that need `--force`. The others are only reported. */
  readonly obstacles: Pick<UndoPlan, 'losses' | 'gaps'>;
}

/**
 * Ids of saved state that `%undo` leaves alone: the input history, so that cells keep their
 * numbers, the notes already shown to the user, so that they are not repeated, and the versions of
 * modules and packages, which no undo takes back.
 */
const NEVER_UNDONE =
  /^ambient:(history-\d+|told|untested|unrepeated|start-path|versions|own-modules|changed-files|caveats|links|losses)$/;
/**
 * Ids of saved interpreter settings that can be undone in a live process, because loading an old
 * version fully overwrites a newer one. Loading any other setting only adds to what is there.
 */
const OVERWRITTEN =
  /^ambient:((numpy-|torch-)?random|imports|import-folders|cwd(-identity)?|folders|path|environment|user-module|versions|last-outputs)$/;
/** Taken from a state before a restart, so that a note can name the code that has changed since. */
const CODE_VERSIONS = ['ambient:versions', 'ambient:own-modules'];
/** A process that is not replaced keeps its modules, and its way of saving `_`. */
const STAYING = [IMPORTS_UNIT_ID, IMPORT_FOLDERS_UNIT_ID, 'ambient:last-outputs'];

/**
 * Plans an undo to `target`. `isReusable` is true if the process has nothing on a GPU, and the log
 * has all of its changes.
 */
export function planUndo(
  log: KernelLogStateMachine,
  saved: TargetState,
  isReusable: boolean,
): UndoPlan {
  const target = { ...saved, units: withUnchangedKept(log, saved.units) };
  const isNeeded = (id: string): boolean =>
    target.isBeforeRestart === true && CODE_VERSIONS.includes(id) && target.units.has(id);
  const isUndone = ({ id }: StateUnit): boolean => !NEVER_UNDONE.test(id) || isNeeded(id);
  const current = [...log.units.values()].filter(isUndone);
  const wanted = [...target.units.values()].filter(isUndone);
  const changed = wanted.filter((unit) => !isSameUnit(unit, log.units.get(unit.id)));
  const absent = current.filter(({ id }) => !target.units.has(id));
  const replaced = current.filter((unit) => !isSameUnit(unit, target.units.get(unit.id)));
  const unsaved = unsavedValues(log);
  const excluded = log.unreplicated.filter(isExcluded);
  const tracked = new Set([...namesOf(current), ...excluded.map(({ name }) => name)]);
  const replacesProcesses =
    !isReusable ||
    pinsOf(log).some(({ kind }) => ['lag', 'unrecorded', 'unverified'].includes(kind)) ||
    unsaved.some(({ name }) => !tracked.has(name)) ||
    absent.some(({ id, kind }) => kind === 'ambient' && !STAYING.includes(id)) ||
    ![...changed, ...replaced].every(loadsInPlace);
  const reloaded = namesOf(replaced);
  const stays = (name: string): boolean => !replacesProcesses && !reloaded.has(name);
  const untouched = unsaved.map(({ name }) => name).filter(stays);
  const loaded = stateMetadataAfterLoad(target.condition);
  const staying = log.unreplicated.filter(({ name }) => tracked.has(name) && stays(name));
  const version = unusedVersion(log);
  const { gone, written } = changedNames(replaced, changed);
  const running = pinsOf(log).flatMap(({ kind, reason }) =>
    kind === 'activity' || kind === 'widget' ? [reason] : [],
  );
  const ended = replacesProcesses ? running : [];
  const inTarget = unsavedValues(target.condition).map(({ name }) => name);
  // Removing what later cells have made is the purpose of an undo, unless work that they started
  // still runs: any of their unsaved values may be the only handle by which to stop that work.
  const hasStarted = pinsOf(log).some(
    ({ kind, reason }) => kind === 'activity' && !target.condition.pinned.includes(reason),
  );
  // A variable that the undo does not change also belongs to the target state, even if it was found
  // to be unsavable only later.
  const unchanged = namesOf(current.filter((unit) => isSameUnit(unit, target.units.get(unit.id))));
  const later = (hasStarted ? [] : unsaved)
    .map(({ name }) => name)
    .filter((name) => !inTarget.includes(name) && !isSession(name) && !unchanged.has(name));
  const worse = worseCopies(log, target, (name) => !stays(name), replacesProcesses);
  const unchecked = describeUncheckedChanges(log, target);
  const whole = written.filter((name) => !inTarget.includes(name));
  // No variable names a nested class. List the class, or the undo would report no difference.
  if (whole.length === 0 && changed.some(({ kind }) => kind === 'definition'))
    whole.push('a class');
  return {
    delta: {
      units: changed.map((unit) => ({ ...unit, version })),
      dropped: absent
        .map(({ id }) => id)
        .filter((id) => replacesProcesses || !STAYING.includes(id)),
      unreplicated: [
        ...new Map([...loaded.unreplicated, ...staying].map((each) => [each.name, each])).values(),
      ],
      ...pinsToFields(pinsOf(log).filter(({ variable }) => stays(variable))),
      stateBytes: loaded.stateBytes,
    },
    replacesProcesses,
    restored: [...whole, ...new Set([...changed, ...absent].filter(isSetting).map(settingName))],
    removed: gone,
    untouched,
    running: replacesProcesses ? [] : running,
    losses: [...ended, ...describeStateGaps(log, untouched)],
    worse,
    gaps: [...describeStateGaps(target.condition, untouched), ...unchecked],
    obstacles: {
      losses: [...ended, ...describeStateGaps(log, [...untouched, ...later])],
      gaps: [...describeStateGaps(target.condition, inTarget), ...unchecked],
    },
  };
}

/**
 * The target's units, except where a variable with a caveat differs only in what cells have
 * displayed. Its present unit then stays, and with it the original object.
 */
function withUnchangedKept(
  log: KernelLogStateMachine,
  target: ReadonlyMap<string, StateUnit>,
): Map<string, StateUnit> {
  const caveats = new Set(pinsWithCost(log, 'caveat').map(({ variable }) => variable));
  const taken = namesOf([...target.values()]);
  const isOnlyShown = (unit: StateUnit, present: StateUnit): boolean => {
    const [name, ...others] = unit.names.filter((each) => !isIPythonResultName(each));
    const valueIn = ({ names, values }: StateUnit) => values?.[names.indexOf(name!)] || undefined;
    const added = present.names.filter((each) => !unit.names.includes(each));
    if (name === undefined || others.length > 0 || !caveats.has(name)) return false;
    const missing = unit.names.filter((each) => !present.names.includes(each));
    return (
      added.length + missing.length > 0 &&
      added.every((each) => each.startsWith('Out[') && !taken.has(each)) &&
      missing.every((each) => /^_{1,3}$/.test(each)) &&
      valueIn(unit) !== undefined &&
      valueIn(unit) === valueIn(present)
    );
  };
  return new Map(
    [...target].map(([id, unit]) => {
      const present = log.units.get(id);
      return [id, present && isOnlyShown(unit, present) ? present : unit];
    }),
  );
}

/**
 * The caveats of what the process has now, and what the undo would replace with a copy. A caveat
 * that only later cells have caused ends with them, unless it is about code that has changed.
 */
function worseCopies(
  log: KernelLogStateMachine,
  target: TargetState,
  isReloaded: (name: string) => boolean,
  replacesProcesses: boolean,
): string[] {
  const earlier = new Set(target.condition.pinned);
  return pinsWithCost(target.selection ? target.condition : log, 'caveat')
    .filter(({ kind, reason }) => kind !== 'graph' && (kind === 'changed' || earlier.has(reason)))
    .filter(({ variable }) => replacesProcesses || (variable !== '' && isReloaded(variable)))
    .map(({ reason }) => reason);
}

/**
 * Whether a unit of saved state can be undone without a new process. Hooks, handlers and patches
 * inside libraries cannot; they are recognized by names that are not variable names.
 */
function loadsInPlace({ id, kind, names }: StateUnit): boolean {
  if (kind === 'ambient') return OVERWRITTEN.test(id);
  if (names.some(isSession)) return false;
  return names.every(
    (name) => isUserVariableName(name) || isIPythonResultName(name) || name === 'last error',
  );
}

/** A library's session, such as an active run, is named after the call that starts it. */
function isSession(name: string): boolean {
  return name.endsWith('()');
}

function isSetting(unit: StateUnit): boolean {
  if (unit.kind !== 'ambient') return !loadsInPlace(unit);
  return !/:(imports|import-folders|last-outputs|verification)$/.test(unit.id);
}

function settingName({ names }: StateUnit): string {
  return names.includes('values of own modules')
    ? 'variables of your modules'
    : 'seeds or settings';
}

function namesOf(units: readonly StateUnit[]): Set<string> {
  return new Set(units.flatMap(({ names }) => names));
}

/**
 * A version number for restored units that no process has seen, since a process reloads a unit only
 * if its version differs. Adding the log index also skips the versions of evicted states, which a
 * slow standby may still have.
 */
function unusedVersion({ units, history, applied }: KernelLogStateMachine): number {
  const all = [...units.values(), ...history.pastUnits()];
  return all.reduce((max, { version }) => Math.max(max, version), 0) + applied;
}
