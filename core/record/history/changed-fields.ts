import type { ResourceVector } from '../../state/resources.ts';
import type {
  CellProgress,
  GpuHolding,
  HostRecord,
  NotebookRecord,
  TotalsRecord,
} from './lines.ts';

/**
 * Each function copies into `line` the fields in which `after` differs from `before`. They name
 * every field, because they run for each event, and a loop over the keys is several times slower.
 */

type Changes<R> = { -readonly [K in keyof R]?: R[K] };

export function addHostChanges(
  before: HostRecord,
  after: HostRecord,
  line: Changes<HostRecord>,
): void {
  if (before.state !== after.state) line.state = after.state;
  if (before.gpuType !== after.gpuType) line.gpuType = after.gpuType;
  if (before.pricePerHour !== after.pricePerHour) line.pricePerHour = after.pricePerHour;
  if (!isSameData(before.sizesMb, after.sizesMb)) line.sizesMb = after.sizesMb;
  if (!isSameData(before.outsideMb, after.outsideMb)) line.outsideMb = after.outsideMb;
  if (before.excluded !== after.excluded) line.excluded = after.excluded;
  if (before.isSuspect !== after.isSuspect) line.isSuspect = after.isSuspect;
  if (before.isDrained !== after.isDrained) line.isDrained = after.isDrained;
  if (before.hasSharedGpus !== after.hasSharedGpus) line.hasSharedGpus = after.hasSharedGpus;
  if (before.contextMb !== after.contextMb) line.contextMb = after.contextMb;
  if (before.parkableMb !== after.parkableMb) line.parkableMb = after.parkableMb;
  if (before.requestedAt !== after.requestedAt) line.requestedAt = after.requestedAt;
  if (before.upAt !== after.upAt) line.upAt = after.upAt;
  if (before.endAt !== after.endAt) line.endAt = after.endAt;
  if (before.end !== after.end) line.end = after.end;
}

export function addNotebookChanges(
  before: NotebookRecord,
  after: NotebookRecord,
  line: Changes<NotebookRecord>,
): void {
  if (before.openedAt !== after.openedAt) line.openedAt = after.openedAt;
  if (before.closedAt !== after.closedAt) line.closedAt = after.closedAt;
  if (before.isGone !== after.isGone) line.isGone = after.isGone;
  if (before.isAdopted !== after.isAdopted) line.isAdopted = after.isAdopted;
  if (!isSameNeed(before.need, after.need)) line.need = after.need;
  if (before.gpuType !== after.gpuType) line.gpuType = after.gpuType;
  if (before.life !== after.life) line.life = after.life;
  if (before.isParked !== after.isParked) line.isParked = after.isParked;
  if (!isSameData(before.replicas, after.replicas)) line.replicas = after.replicas;
  if (before.lastHost !== after.lastHost) line.lastHost = after.lastHost;
  if (!isSameData(before.lostReplica, after.lostReplica)) line.lostReplica = after.lostReplica;
  if (before.executed !== after.executed) line.executed = after.executed;
  if (before.moves !== after.moves) line.moves = after.moves;
  if (!areSameHoldings(before.holds, after.holds)) line.holds = after.holds;
  if (before.peakMb !== after.peakMb) line.peakMb = after.peakMb;
}

export function addCellChanges(
  before: CellProgress,
  after: CellProgress,
  line: Changes<CellProgress>,
): void {
  if (before.submittedAt !== after.submittedAt) line.submittedAt = after.submittedAt;
  if (!isSameNeed(before.need, after.need)) line.need = after.need;
  if (before.isAdopted !== after.isAdopted) line.isAdopted = after.isAdopted;
  if (before.status !== after.status) line.status = after.status;
  if (before.stage !== after.stage) line.stage = after.stage;
  if (before.pause !== after.pause) line.pause = after.pause;
  if (before.step !== after.step) line.step = after.step;
  if (before.cause !== after.cause) line.cause = after.cause;
  if (before.rule !== after.rule) line.rule = after.rule;
  if (before.queuedAt !== after.queuedAt) line.queuedAt = after.queuedAt;
  if (before.neededMb !== after.neededMb) line.neededMb = after.neededMb;
  if (before.lackingMb !== after.lackingMb) line.lackingMb = after.lackingMb;
  if (before.isParked !== after.isParked) line.isParked = after.isParked;
  if (!isSameData(before.refusals, after.refusals)) line.refusals = after.refusals;
  if (before.movesTo !== after.movesTo) line.movesTo = after.movesTo;
  if (before.startedAt !== after.startedAt) line.startedAt = after.startedAt;
  if (before.preparedMs !== after.preparedMs) line.preparedMs = after.preparedMs;
  if (before.ranOn !== after.ranOn) line.ranOn = after.ranOn;
  if (!isSameData(before.alsoOn, after.alsoOn)) line.alsoOn = after.alsoOn;
  if (before.devices !== after.devices) line.devices = after.devices;
  if (before.replica !== after.replica) line.replica = after.replica;
  if (before.reason !== after.reason) line.reason = after.reason;
  if (before.immediate !== after.immediate) line.immediate = after.immediate;
  if (before.reused !== after.reused) line.reused = after.reused;
  if (before.attempt !== after.attempt) line.attempt = after.attempt;
  if (before.migrations !== after.migrations) line.migrations = after.migrations;
  if (before.causeSince !== after.causeSince) line.causeSince = after.causeSince;
  if (!isSameData(before.waits, after.waits)) line.waits = after.waits;
}

export function addTotalsChanges(
  before: TotalsRecord,
  after: TotalsRecord,
  line: Changes<TotalsRecord>,
): void {
  if (before.provisioned !== after.provisioned) line.provisioned = after.provisioned;
  if (before.allocated !== after.allocated) line.allocated = after.allocated;
  if (before.bound !== after.bound) line.bound = after.bound;
  if (before.demanded !== after.demanded) line.demanded = after.demanded;
  if (!isSameData(before.counts, after.counts)) line.counts = after.counts;
}

function isSameNeed(a: Readonly<ResourceVector>, b: Readonly<ResourceVector>): boolean {
  return (
    a.gpuMillis === b.gpuMillis &&
    a.cpuMillis === b.cpuMillis &&
    a.memoryMb === b.memoryMb &&
    a.vramMb === b.vramMb
  );
}

function areSameHoldings(before: readonly GpuHolding[], after: readonly GpuHolding[]): boolean {
  return (
    before.length === after.length &&
    before.every((a, at) => {
      const b = after[at]!;
      return (
        a.state === b.state &&
        a.since === b.since &&
        a.host === b.host &&
        a.memoryMb === b.memoryMb &&
        a.gpuMillis === b.gpuMillis &&
        a.leasedShare === b.leasedShare &&
        a.isStuck === b.isStuck &&
        a.isArriving === b.isArriving &&
        a.isParked === b.isParked &&
        isSameData(a.gpus, b.gpus)
      );
    })
  );
}

/** Compares plain data. */
export function isSameData(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (!Array.isArray(a) || !Array.isArray(b))
    return typeof a === 'object' && JSON.stringify(a) === JSON.stringify(b);
  return a.length === b.length && a.every((each, at) => isSameData(each, b[at]));
}
