import { randomBytes } from 'node:crypto';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { NO_PINS, pinsOf, pinsToFields } from '../../protocol/log/reasons-to-keep-process.ts';
import { isUserVariableName } from '../../protocol/log/state-delta.ts';
import { MAX_CHANGED_NAMES } from '../../protocol/log/undo-history.ts';
import type { StateMetadata } from '../../protocol/log/undo-history-format.ts';
import {
  isSameUnit,
  latestSavedTarget,
  type TargetState,
  truncatedListText,
  unsavedValues,
} from './target-state.ts';

/** `%restore` is an undo to a state that mixes the present variables with some of another state. */

/** Some names of a unit, with the skeleton of a unit that loads only those. */
const UNIT_PART = z.object({
  id: z.string(),
  names: z.array(z.string()),
  skeleton: z.object({
    hash: z.string().regex(/^[0-9a-f]{64}$/),
    bytes: z.int().min(0),
    mac: z.string(),
    inline: z.base64(),
  }),
});

/** The answer of the helper's `selection.py`. User code could have forged it. */
export const UNIT_SELECTION_SCHEMA = z.object({
  /** The units that come from the source. */
  brought: z.array(UNIT_PART),
  /** Ids of the present units that lose a variable or a class to the restored ones. */
  replaced: z.array(z.string()),
  /** What is left of those units. */
  staying: z.array(UNIT_PART),
  detached: z.array(z.string()),
  needsGpu: z.boolean(),
});
export type UnitSelection = z.infer<typeof UNIT_SELECTION_SCHEMA>;

/** @throws NbosError request-refused unless the source has saved all of `names` */
export function assertVariablesSaved(source: TargetState, names: readonly string[]): void {
  const saved = [...source.units.values()].filter(({ kind }) => kind !== 'ambient');
  const known = saved.flatMap((unit) => unit.names).filter(isUserVariableName);
  for (const name of names) {
    const unsaved = source.condition.unreplicated.find((each) => each.name === name);
    const isUnsaved = unsavedValues(source.condition).some((each) => each.name === name);
    if (isUnsaved || (unsaved !== undefined && !known.includes(name)))
      throw new NbosError(
        'request-refused',
        `${name} was not saved ${source.when}: ${unsaved!.reason}.`,
      );
    if (!known.includes(name))
      throw new NbosError(
        'request-refused',
        `There was no variable ${name} ${source.when}.`,
        known.length > 0 ? `That state has: ${truncatedListText(known.toSorted())}.` : undefined,
      );
  }
}

/** The present state, with the selected units of `source` in place of its own. */
export function partialRestoreTarget(
  log: KernelLogStateMachine,
  source: TargetState,
  names: readonly string[],
  { brought, replaced, staying, detached, needsGpu }: UnitSelection,
): TargetState {
  const units = new Map(log.units);
  const stayingParts = new Map(staying.map((part) => [part.id, part]));
  const present = replaced.flatMap((id) => log.units.get(id) ?? []);
  const arriving: StateUnit[] = [];
  for (const unit of present) {
    const part = stayingParts.get(unit.id);
    if (part === undefined) units.delete(unit.id);
    else units.set(unit.id, withOnly(unit, part));
  }
  for (const part of brought) {
    const unit = source.units.get(part.id)!;
    const same = present.find((each) => isSameUnit(unit, each));
    const id = same?.id ?? `u${randomBytes(6).toString('hex')}`;
    units.set(id, same ?? { ...withOnly(unit, part), id });
    if (same === undefined) arriving.push(units.get(id)!);
  }
  const arrivals = new Set(arriving.flatMap((unit) => unit.names));
  const companions = [...arrivals].filter((name) => !names.includes(name));
  const takenBack = cellTakenBack(log, source, arrivals);
  const stateBytes = Math.max(0, log.stateBytes + bytesOf(units) - bytesOf(log.units));
  return {
    ...latestSavedTarget(log),
    when: source.when,
    units,
    condition: { ...mixedCondition(log.condition, source.condition, arrivals), stateBytes },
    selection: { names, companions, detached, needsGpu, takenBack },
  };
}

/**
 * The only cell that has changed the restored variables since the source state, if it has changed
 * no other variable of that state. The history lists only the first few changes of a cell.
 */
function cellTakenBack(
  log: KernelLogStateMachine,
  source: TargetState,
  restored: Set<string>,
): number | undefined {
  if (source.isLent || source.isBeforeRestart) return undefined;
  const { states, head } = log.history;
  const labels = states.map(({ label }) => label).filter(({ last }) => last >= 0);
  const writers = [...labels, head].filter(
    ({ count, changed }) =>
      count > source.count &&
      (changed.length === MAX_CHANGED_NAMES || changed.some((name) => restored.has(name))),
  );
  const [cell] = writers;
  if (cell === undefined || cell.changed.length === MAX_CHANGED_NAMES) return undefined;
  const existed = new Set([...source.units.values()].flatMap((unit) => unit.names));
  const isWhole = cell.changed.every((name) => restored.has(name) || !existed.has(name));
  return isWhole && writers.every(({ count }) => count === cell.count) ? cell.count : undefined;
}

/** The unit itself if the part has all its names, or else a remainder that wraps the unit. */
function withOnly(
  unit: StateUnit,
  { names, skeleton }: UnitSelection['brought'][number],
): StateUnit {
  if (names.length === unit.names.length) return unit;
  const { values: _values, ...rest } = unit;
  const kind = names.length === 0 ? 'definition' : unit.kind;
  return { ...rest, kind, names, skeleton, buffers: [unit.skeleton, ...unit.buffers] };
}

/** Takes the pins of the restored variables from `source`, and all other pins from `now`. */
function mixedCondition(
  now: StateMetadata,
  source: StateMetadata,
  arrivals: Set<string>,
): StateMetadata {
  const isIncomplete = (kind: string): boolean => kind === 'lag' || kind === 'unrecorded';
  const pins = [
    ...pinsOf(now).filter(({ variable }) => !arrivals.has(variable)),
    ...pinsOf(source).filter(({ variable, kind }) => arrivals.has(variable) || isIncomplete(kind)),
  ];
  const unreplicated = [
    ...now.unreplicated.filter(({ name }) => !arrivals.has(name)),
    ...source.unreplicated.filter(({ name }) => arrivals.has(name)),
  ];
  const unchecked = source.unchecked?.filter((name) => arrivals.has(name));
  return { ...now, ...NO_PINS, ...pinsToFields(pins), unchecked, unreplicated };
}

function bytesOf(units: ReadonlyMap<string, StateUnit>): number {
  const blobs = [...units.values()].flatMap(({ skeleton, buffers }) => [skeleton, ...buffers]);
  return blobs.reduce((sum, { bytes }) => sum + bytes, 0);
}
