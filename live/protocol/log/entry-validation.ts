import type { AbortReason, Delta, KernelMeta, LogEntry, LogEntryType } from './entries.ts';
import {
  hasShape,
  isArrayOf,
  isCount,
  isDuration,
  isObject,
  isText,
  optional,
  type UnknownRecord,
} from './type-guards.ts';

type Shape = Readonly<Record<string, (field: unknown) => boolean>>;

const REASONS: Readonly<Record<AbortReason, true>> = {
  'executor-died': true,
  'host-lost': true,
  fenced: true,
  interrupted: true,
  'stop-on-error': true,
  'kernel-restarted': true,
  'kernel-closed': true,
  rejected: true,
  drained: true,
};

const NEED: Shape = {
  cpuMillis: isCount,
  memoryMb: isCount,
  gpuMillis: isCount,
  vramMb: isCount,
};

const BLOB: Shape = {
  hash: (hash) => isText(hash) && /^[0-9a-f]{64}$/.test(hash),
  bytes: isCount,
  mac: (mac) => isText(mac) && /^[0-9a-f]*$/.test(mac),
  inline: optional(isText),
};
const isBlob = (blob: unknown): boolean => hasShape(blob, BLOB);

const UNIT: Shape = {
  id: isText,
  version: isCount,
  kind: isText,
  names: (names) => isArrayOf(names, isText),
  skeleton: isBlob,
  buffers: (buffers) => isArrayOf(buffers, isBlob),
  writes: optional((paths) => isArrayOf(paths, isText)),
  values: optional((hashes) => isArrayOf(hashes, isText)),
};

const UNREPLICATED: Shape = { name: isText, reason: isText };

const DELTA: Shape = {
  units: (units) => isArrayOf(units, (unit) => hasShape(unit, UNIT)),
  dropped: (dropped) => isArrayOf(dropped, isText),
  unreplicated: (names) => isArrayOf(names, (each) => hasShape(each, UNREPLICATED)),
  pinned: (pinned) => isArrayOf(pinned, isText),
  pinKinds: optional((kinds) => isArrayOf(kinds, isText)),
  pinVariables: optional((names) => isArrayOf(names, isText)),
  unchecked: optional((names) => isArrayOf(names, isText)),
  stateBytes: isCount,
};

const isShutdownState = (value: unknown): boolean =>
  hasShape(value, { number: isFromOne, until: isDuration });

const isLosses = optional((losses) =>
  isArrayOf(losses, (loss) =>
    hasShape(loss, {
      id: isDuration,
      cause: isText,
      subject: optional(isText),
      detail: optional(isText),
    }),
  ),
);

const DETACHMENT: Shape = {
  wasAbandoned: optional((value) => typeof value === 'boolean'),
  shutdownState: optional(isShutdownState),
  detachedAt: optional(isDuration),
  keepsRunning: optional((value) => typeof value === 'boolean'),
  followers: optional((sessions) => isArrayOf(sessions, isText)),
  loss: optional(isText),
  untold: optional((untold) => hasShape(untold, { losses: isLosses, accepted: optional(isText) })),
};

const META: Shape = {
  kernel: isText,
  spec: isText,
  isOwnSpec: optional((is) => is === true),
  isEnvironment: optional((is) => is === true),
  language: isText,
  argv: (argv) => isArrayOf(argv, isText),
  userId: isText,
  replayedUser: optional(isText),
  path: isText,
  name: isText,
  sessionType: isText,
  jupyterSession: isText,
  file: optional(isText),
  removedAt: optional(isDuration),
  ...DETACHMENT,
  env: (env) => isObject(env) && Object.values(env).every(isText),
  cwd: isText,
  movedTo: optional(isText),
  folderId: optional(isText),
  firstCellId: optional(isText),
  folders: optional((folders) => isArrayOf(folders, isText)),
  need: (need) => hasShape(need, NEED),
  cellNeed: optional((need) => hasShape(need, NEED)),
  wholeGpus: optional((value) => typeof value === 'boolean'),
  cellGpuType: optional(isText),
  gpuType: isText,
  replicas: isCount,
  hashSeed: isCount,
  stateKey: isText,
  createdAt: isDuration,
  session: isCount,
  setAsideFrom: optional(isText),
  visits: optional((visits) => visits === true),
};

const TIMINGS: Shape = {
  prepareMs: isDuration,
  runMs: isDuration,
  captureMs: isDuration,
  saveMs: isDuration,
};

const GRACE_PERIOD_SHAPE: Shape = { leastMs: isDuration, mostMs: isDuration, share: isDuration };

const CELL: Shape = { cell: isCount, attempt: isCount, epoch: isCount };

const SHAPES: Readonly<Record<LogEntryType, Shape>> = {
  create: { meta: isKernelMeta },
  submit: {
    cell: isCount,
    index: optional(isCount),
    session: isText,
    msgId: isText,
    userId: isText,
    submittedAt: isDuration,
    behind: optional(isCount),
    gpuType: optional(isText),
    need: (need) => hasShape(need, NEED),
    header: isText,
    metadata: isText,
    content: isText,
    buffers: (buffers) => isArrayOf(buffers, isText),
  },
  start: {
    ...CELL,
    attempt: isFromOne,
    executor: isFromOne,
    count: isCount,
    devices: (devices) => isArrayOf(devices, isCount),
    claim: optional((claim) =>
      hasShape(claim, {
        needMb: isDuration,
        spareMb: isDuration,
        forMs: optional(isDuration),
        givingWay: optional((kernels) => isArrayOf(kernels, isText)),
      }),
    ),
    isAssigned: optional((value) => value === true),
    firstOutput: optional(isCount),
    startedAt: optional(isDuration),
    patience: optional((gracePeriod) => hasShape(gracePeriod, GRACE_PERIOD_SHAPE)),
    losses: optional((losses) =>
      hasShape(losses, {
        texts: (texts) => isArrayOf(texts, isText),
        lost: isLosses,
        accepted: optional(isText),
      }),
    ),
  },
  yield: { ...CELL, gpus: optional(isCount), why: optional(isText) },
  state: {
    epoch: isCount,
    executor: optional(isCount),
    n: optional(isCount),
    delta: isDelta,
    history: optional(isHistoryLimits),
    count: optional(isCount),
  },
  end: {
    ...CELL,
    reply: (reply) => hasShape(reply, { content: isText, metadata: isText }),
    lastOutput: (last) => Number.isSafeInteger(last) && (last as number) >= -1,
    n: optional(isCount),
    delta: isDelta,
    timings: (timings) => hasShape(timings, TIMINGS),
    history: optional(isHistoryLimits),
    command: optional((change) => hasShape(change, { is: isText, name: optional(isText) })),
  },
  abort: {
    ...CELL,
    reason: (reason) => isText(reason) && Object.hasOwn(REASONS, reason),
    message: isText,
  },
  saved: {
    index: isCount,
    generation: optional(isCount),
    unnamedBytes: optional(isCount),
    lost: optional((hashes) => isArrayOf(hashes, isText)),
  },
  reset: { epoch: isCount, keeps: optional(isShutdownState) },
  annotate: {
    path: optional(isText),
    cwd: optional(isText),
    movedTo: optional(isText),
    folderId: optional(isText),
    firstCellId: optional(isText),
    name: optional(isText),
    sessionType: optional(isText),
    jupyterSession: optional(isText),
    file: optional(isText),
    cellNeed: optional((need) => hasShape(need, NEED)),
    wholeGpus: optional((value) => typeof value === 'boolean'),
    cellGpuType: optional(isText),
    replicas: optional(isFromOne),
    removedAt: optional(isDuration),
    ...DETACHMENT,
    recovered: optional((value) => hasShape(value, { member: isCount, index: isCount })),
    annotatedAt: optional(isDuration),
  },
};

function isFromOne(value: unknown): boolean {
  return isCount(value) && value > 0;
}

export function isHistoryLimits(value: unknown): boolean {
  return hasShape(value, { states: isCount, bytes: isCount });
}

export function isKernelMeta(value: unknown): value is KernelMeta {
  return hasShape(value, META);
}

export function isDelta(value: unknown): value is Delta {
  return hasShape(value, DELTA);
}

/** Whether a value has the shape of an entry. The caller must check the format version. */
export function isEntry(value: unknown): value is LogEntry {
  return firstInvalidField(value) === '';
}

/** Validates a log entry. Returns the name of its first missing or invalid field, or '' if none. */
export function firstInvalidField(value: unknown): string {
  if (!isObject(value)) return 'entry';
  const type = value['type'];
  if (!isText(type) || !Object.hasOwn(SHAPES, type)) return 'type';
  return wrongField(value, SHAPES[type as LogEntryType]);
}

function wrongField(value: UnknownRecord, shape: Shape): string {
  for (const name in shape) if (!shape[name]!(value[name])) return name;
  return '';
}
