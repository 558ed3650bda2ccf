import type { Config, ScheduledFault } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import {
  exponential,
  pickIndex,
  RANDOM_STREAMS,
  type RandomStream,
  uniform,
} from './random-draws.ts';

const DAY_MS = 86_400_000;

/** How long a device stays excluded after a random fault, ms. */
export const DEVICE_EXCLUDED_MS = 3_600_000;

/** Faults that last for a period. All others happen at a single moment. */
const LASTING = ['slow-start', 'store-failure', 'scale-out-failure'] as const;

/** A fault that strikes at one moment. */
export type InstantFault = ScheduledFault & {
  readonly kind: Exclude<ScheduledFault['kind'], (typeof LASTING)[number]>;
};

/**
 * All faults of a run, as pure functions of the configuration. Scheduled point faults are a list;
 * lasting faults are queried by time. Random faults of a host or session are Poisson processes
 * whose k-th gap is drawn with the key (ordinal, k), so hosts can come and go at any time: the
 * caller asks for each next fault after the previous one. Faults given as a share use one draw for
 * each operation that may fail.
 */
export class FaultPlan {
  /**
   * The configured faults that have no duration, sorted by time; ties keep their configured order.
   */
  readonly scheduled: readonly InstantFault[];

  readonly #seed: number;
  readonly #rates: ReturnType<typeof ratesOf>;
  readonly #slowStarts: Windows;
  readonly #storeFailures: Windows;
  readonly #scaleOutFailures: Windows;

  /**
   * @throws NbosError config-bad-value for an invalid entry of `config.faults`, naming its index
   */
  constructor(config: Config) {
    config.faults.forEach(checkFault);
    this.#seed = config.seed;
    this.#rates = ratesOf(config);
    this.scheduled = config.faults
      .filter((fault): fault is InstantFault => !isLasting(fault))
      .sort((x, y) => x.atMs - y.atMs);
    const windowsOf = (kind: ScheduledFault['kind'], level: (fault: ScheduledFault) => number) =>
      new Windows(
        config.faults
          .filter((fault) => fault.kind === kind)
          .map((fault) => ({
            fromMs: fault.atMs,
            untilMs: fault.atMs + fault.forMs!,
            level: level(fault),
          })),
      );
    this.#slowStarts = windowsOf('slow-start', (fault) => fault.factor ?? config.slowStartFactor);
    this.#storeFailures = windowsOf('store-failure', () => 1);
    this.#scaleOutFailures = windowsOf('scale-out-failure', () => 1);
  }

  /** Moment at which a host that came up at `upMs` is lost; Infinity when it never is. */
  nextHostLossMs(host: number, upMs: number, perDay = this.#rates.hostLossPerDay): number {
    return this.#next(RANDOM_STREAMS.hostLoss, perDay, host, 0, upMs);
  }

  /**
   * Time of a host's k-th random GPU fault (from 0), which excludes a GPU for DEVICE_EXCLUDED_MS.
   * @param afterMs time of the previous such fault, or at which the host came up
   */
  nextDeviceExclusionMs(host: number, k: number, afterMs: number): number {
    return this.#next(
      RANDOM_STREAMS.deviceExclusion,
      this.#rates.deviceExcludedPerDay,
      host,
      k,
      afterMs,
    );
  }

  /** Picks the GPU that the host's k-th random GPU fault hits, as an id below `devices`. */
  excludedDevice(host: number, k: number, devices: number): number {
    return pickIndex(uniform(this.#seed, RANDOM_STREAMS.excludedDevice, host, k, 0), devices);
  }

  /**
   * Moment of the k-th (from 0) random crash of a container of a session.
   * @param afterMs moment of the one before, or at which the session started
   */
  nextContainerCrashMs(session: number, k: number, afterMs: number): number {
    const perDay = this.#rates.containerCrashPerDay;
    return this.#next(RANDOM_STREAMS.containerCrash, perDay, session, k, afterMs);
  }

  /** Which of a session's replicas its k-th crash hits. */
  crashedReplica(session: number, k: number, replicas: number): number {
    return pickIndex(uniform(this.#seed, RANDOM_STREAMS.crashedReplica, session, k, 0), replicas);
  }

  /** Time of the next fault: at least 1 ms after `afterMs`, so that time always advances. */
  #next(stream: RandomStream, perDay: number, ordinal: number, k: number, afterMs: number): number {
    if (perDay === 0) return Infinity;
    const gapMs = exponential(uniform(this.#seed, stream, ordinal, k, 0), DAY_MS / perDay);
    return afterMs + Math.max(1, Math.round(gapMs));
  }

  /** Whether a host asked for at `atMs` never comes up. */
  scaleOutFails(host: number, atMs: number): boolean {
    if (this.#scaleOutFailures.levelAt(atMs, 0) > 0) return true;
    return this.#strikes(
      RANDOM_STREAMS.scaleOutFailure,
      this.#rates.scaleOutFailureShare,
      host,
      0,
      0,
    );
  }

  /**
   * Whether a random fault makes this container start fail. The arguments seed the random choice.
   */
  containerStartFails(session: number, item: number, attempt: number): boolean {
    const share = this.#rates.containerFailureShare;
    return this.#strikes(RANDOM_STREAMS.containerFailure, share, session, item, attempt);
  }

  /** Whether an injected fault makes the chosen replica decline to run this cell. */
  yields(session: number, cell: number, attempt: number): boolean {
    return this.#strikes(RANDOM_STREAMS.yield, this.#rates.yieldShare, session, cell, attempt);
  }

  #strikes(stream: RandomStream, share: number, a: number, b: number, c: number): boolean {
    return share > 0 && uniform(this.#seed, stream, a, b, c) < share;
  }

  /**
   * The factor by which scheduled faults slow a container start that begins at `atMs`; 1 for none.
   */
  slowStartFactorAt(atMs: number): number {
    return this.#slowStarts.levelAt(atMs, 1);
  }

  /**
   * The first time, from `atMs` on, at which the storage for kernel state has no scheduled outage.
   * A read or write that begins during an outage waits until then.
   */
  storeServesAtMs(atMs: number): number {
    return this.#storeFailures.endMs(atMs);
  }
}

interface Window {
  readonly fromMs: number;
  /** end of the period in which the fault is active, exclusive */
  readonly untilMs: number;
  readonly level: number;
}

/**
 * The severity (`level`) of a fault over time. Where fault periods overlap, the highest applies.
 */
class Windows {
  /** The times at which a fault period begins or ends, ascending. */
  readonly #startsMs: readonly number[];
  /** The fault's severity from each time in `#startsMs` to the next; 0 where no fault is active. */
  readonly #levels: readonly number[];

  constructor(windows: readonly Window[]) {
    const moments = windows.flatMap(({ fromMs, untilMs }) => [fromMs, untilMs]);
    const startsMs = [...new Set(moments)].sort((x, y) => x - y);
    this.#startsMs = startsMs;
    this.#levels = startsMs.map((ms) =>
      windows.reduce(
        (max, { fromMs, untilMs, level }) =>
          fromMs <= ms && ms < untilMs ? Math.max(max, level) : max,
        0,
      ),
    );
  }

  /** The fault's severity at `atMs`, or the value `none` if no fault is active then. */
  levelAt(atMs: number, none: number): number {
    const level = this.#levels[this.#stepAt(atMs)] ?? 0;
    return level > 0 ? level : none;
  }

  /** The first time, from `atMs` on, at which no fault period is active. */
  endMs(atMs: number): number {
    let step = this.#stepAt(atMs);
    if (step === -1 || this.#levels[step] === 0) return atMs;
    while (this.#levels[step]! > 0) step++;
    return this.#startsMs[step]!;
  }

  /** Index of the last time in `#startsMs` that is at or before `atMs`; -1 if there is none. */
  #stepAt(atMs: number): number {
    let low = 0;
    let high = this.#startsMs.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#startsMs[middle]! <= atMs) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}

/** Copies the fault rates from the configuration into a small object that is fast to read. */
function ratesOf(config: Config) {
  return {
    hostLossPerDay: config.hostLossPerDay,
    deviceExcludedPerDay: config.deviceExcludedPerDay,
    containerCrashPerDay: config.containerCrashPerDay,
    scaleOutFailureShare: config.scaleOutFailureShare,
    containerFailureShare: config.containerFailureShare,
    yieldShare: config.yieldShare,
  };
}

function isLasting(fault: ScheduledFault): boolean {
  return (LASTING as readonly string[]).includes(fault.kind);
}

function checkFault(fault: ScheduledFault, i: number): void {
  const bad = (what: string, hint: string) =>
    new NbosError('config-bad-value', `option faults[${i}] (${fault.kind}): ${what}`, hint);
  if (!(fault.atMs >= 0 && fault.atMs < Infinity)) {
    throw bad(`atMs is ${fault.atMs}`, 'Give the moment in ms from the start of the run.');
  }
  if (isLasting(fault)) {
    if (!(fault.forMs !== undefined && fault.forMs > 0 && fault.forMs < Infinity)) {
      throw bad(`forMs is ${fault.forMs ?? 'missing'}`, 'Say how long it lasts, in ms.');
    }
    if (fault.factor !== undefined && !(fault.factor >= 1 && fault.factor < Infinity)) {
      throw bad(`factor is ${fault.factor}`, 'Give a factor of at least 1.');
    }
  } else if (!(Number.isInteger(fault.target) && fault.target >= 0)) {
    throw bad(`target is ${fault.target}`, 'Give the ordinal of the host or session, from 0.');
  }
}
