import { NbosError } from '../../../core/errors.ts';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import type {
  KernelMeta,
  StartEntry,
  StateUnit,
  SubmitEntry,
  UnreplicatedVariable,
} from './entries.ts';
import type { EndedCellSummary } from './entry-and-cell-summaries.ts';
import { isDelta, isEntry, isKernelMeta } from './entry-validation.ts';
import type { PinFields } from './reasons-to-keep-process.ts';
import { isArrayOf, isCount, isObject, isText, optional } from './type-guards.ts';
import { isHistory, type StoredHistory } from './undo-history-format.ts';

/** The format of a kernel's state in snapshots that this build writes, and the newest it reads. */
export const STATE_FORMAT = 1;

/** A KernelLogStateMachine as plain data; see there for the meaning of the fields. */
export interface KernelLogState extends PinFields {
  v: number;
  applied: number;
  meta: KernelMeta | null;
  epoch: number;
  executor: number;
  count: number;
  nextCell: number;
  /** Absent if it equals `nextCell`. */
  nextIndex?: number;
  nextAttempt: number;
  lastOutput: number;
  saved: number;
  changedAt: number;
  resets: number;
  /** Log index of the last RESET entry. Absent if the kernel was never restarted. */
  resetAt?: number;
  activeAt?: number;
  generation?: number;
  stateSeq: number;
  /** The waiting and running cells. An absent `yields` means 0. */
  open: readonly {
    submit: SubmitEntry;
    start: StartEntry | null;
    yields?: number;
    isStopped?: boolean;
  }[];
  decided: readonly EndedCellSummary[];
  requests: readonly (readonly [string, number])[];
  units: readonly StateUnit[];
  unreplicated: readonly UnreplicatedVariable[];
  stateBytes: number;
  history?: StoredHistory | undefined;
  replacedAt?: number;
}

const COUNTS = [
  'applied',
  'epoch',
  'executor',
  'count',
  'nextCell',
  'nextAttempt',
  'saved',
  'changedAt',
];

/** Validates the state from a snapshot. Throws `format-version` or `log-corrupt`. */
export function validateSnapshotState(value: unknown): KernelLogState {
  if (!isObject(value)) throw corrupt('it is no object');
  assertSupportedVersion('the state of a kernel', value, STATE_FORMAT);
  if (value['v'] !== STATE_FORMAT) throw corrupt('it has no format version');
  for (const name of COUNTS) if (!isCount(value[name])) throw corrupt(`${name} is no count`);
  for (const name of ['resets', 'stateBytes'])
    if (!isCount(value[name])) throw corrupt(`${name} is no count`);
  for (const name of ['nextIndex', 'resetAt', 'activeAt', 'generation', 'replacedAt'])
    if (!isCount(value[name] ?? 0)) throw corrupt(`${name} is no count`);
  for (const name of ['lastOutput', 'stateSeq'])
    if (!Number.isSafeInteger(value[name])) throw corrupt(`${name} is no integer`);
  const {
    meta,
    open,
    decided,
    requests,
    units,
    unreplicated,
    pinned,
    pinKinds,
    pinVariables,
    unchecked,
    stateBytes,
  } = value;
  if (meta !== null && !isKernelMeta(meta)) throw corrupt('meta is not what describes a kernel');
  if (!isArrayOf(open, isOpen)) throw corrupt('an open cell is damaged');
  if (!isArrayOf(decided, isDecided)) throw corrupt('a decided cell is damaged');
  if (!isArrayOf(requests, isRequest)) throw corrupt('a remembered request is damaged');
  const pins = { pinned, pinKinds, pinVariables, unchecked };
  if (!isDelta({ units, dropped: [], unreplicated, ...pins, stateBytes }))
    throw corrupt('the table of units is damaged');
  if (!optional(isHistory)(value['history'])) throw corrupt('the undo history is damaged');
  return value as unknown as KernelLogState;
}

function isOpen(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { submit, start, yields = 0 } = value;
  if (!isEntry(submit) || submit.type !== 'submit' || !isCount(yields)) return false;
  return start === null || (isEntry(start) && start.type === 'start');
}

function isDecided(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { cell, session, msgId, header, count, entry } = value;
  if (!isCount(cell) || !isText(session) || !isText(msgId) || !isText(header)) return false;
  return isCount(count) && isObject(entry) && /^(end|abort)$/.test(String(entry['type']));
}

function isRequest(value: unknown): boolean {
  return Array.isArray(value) && isText(value[0]) && isCount(value[1]);
}

function corrupt(why: string): NbosError {
  return new NbosError(
    'log-corrupt',
    `the state of a kernel in a snapshot cannot be read: ${why}`,
    "Remove this host's copy of the kernel: another member holds it too.",
  );
}
