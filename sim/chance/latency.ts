import type { Config, LatencyQuantiles, SizesMbByName } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { normal } from './inverse-normal-cdf.ts';
import {
  logNormal,
  pickIndex,
  QuantileTable,
  RANDOM_STREAMS,
  uniform,
  uniformBetween,
} from './random-draws.ts';

const BYTES_PER_MB = 1e6;
const MS_PER_S = 1000;
/**
 * Upper bound on the Raft commits of one migration. Used to combine the attempt number and the
 * commit number into one integer, which seeds that commit's random latency.
 */
const COMMITS_PER_ATTEMPT = 128;

interface Category {
  readonly models: readonly string[];
  readonly datasets: readonly string[];
}

/** The reference implementation's workload categories: vision, language and speech. */
const CATEGORIES: readonly Category[] = [
  {
    models: ['ResNet-18', 'VGG-16', 'Inception v3'],
    datasets: ['CIFAR-10', 'Tiny ImageNet'],
  },
  { models: ['BERT', 'GPT-2'], datasets: ['CoLA', 'IMDb'] },
  { models: ['Deep Speech 2'], datasets: ['LibriSpeech'] },
];

/**
 * The simulator's latency model, built from the `latency` options and from the shares of slow
 * starts and store failures in the `faults` options. Each method is one random draw, a pure
 * function of the seed and a key. Times are rounded to whole ms.
 *
 * The key for an execution is (session, cell, attempt). For a container start it is any three
 * numbers that distinguish the start within its session, and for a pool container it is (POOL,
 * ordinal, 0). For a host or session it is the ordinal.
 */
export class LatencyModel {
  /** Model names. `modelOf` returns an index into this list, and `modelMb` takes one. */
  readonly models: readonly string[];
  /** Data set names. `datasetOf` returns an index into this list. */
  readonly datasets: readonly string[];

  readonly #options: ReturnType<typeof numbersOf>;
  readonly #seed: number;
  readonly #commit: QuantileTable;
  readonly #stateCommit: QuantileTable;
  readonly #measured: ReturnType<typeof measuredOf>;
  readonly #modelMb: Float64Array;
  readonly #datasetMb: Float64Array;
  readonly #categories: readonly CompiledCategory[];

  /**
   * @throws NbosError config-bad-value if a minimum exceeds its maximum, or a table of quantiles or
   * sizes is invalid
   */
  constructor(config: Config) {
    checkRange(config.gatewayMinMs, config.gatewayMaxMs, 'gatewayMinMs', 'gatewayMaxMs');
    checkRange(config.prewarmedMinMs, config.prewarmedMaxMs, 'prewarmedMinMs', 'prewarmedMaxMs');
    const quantiles: LatencyQuantiles = config.raftCommitMs;
    this.#options = numbersOf(config);
    this.#seed = config.latencySeed === -1 ? config.seed : config.latencySeed;
    this.#commit = new QuantileTable(quantiles, 'raftCommitMs');
    const { stateCommitMs } = config;
    this.#stateCommit =
      stateCommitMs.length === 0 ? this.#commit : new QuantileTable(stateCommitMs, 'stateCommitMs');
    this.#measured = measuredOf(config);
    this.models = Object.keys(config.modelSizesMb);
    this.datasets = Object.keys(config.datasetSizesMb);
    this.#modelMb = sizesOf(config.modelSizesMb, 'modelSizesMb');
    this.#datasetMb = sizesOf(config.datasetSizesMb, 'datasetSizesMb');
    this.#categories = compileCategories(this.models, this.datasets);
  }

  /** Time for a cell's request to travel from the client to the scheduler. */
  gatewayHopMs(session: number, cell: number, attempt: number): number {
    return this.#hopMs(
      uniform(this.#seed, RANDOM_STREAMS.gatewayHop, session, cell, attempt),
      this.#measured.requestHopMs,
    );
  }

  /** Time for a cell's reply to travel back to the client. */
  replyHopMs(session: number, cell: number, attempt: number): number {
    const { replyHopMs, requestHopMs } = this.#measured;
    return this.#hopMs(
      uniform(this.#seed, RANDOM_STREAMS.replyHop, session, cell, attempt),
      replyHopMs ?? requestHopMs,
    );
  }

  #hopMs(u: number, table: QuantileTable | undefined): number {
    const { gatewayMinMs, gatewayMaxMs } = this.#options;
    return Math.round(table?.at(u) ?? uniformBetween(u, gatewayMinMs, gatewayMaxMs));
  }

  /**
   * Time to commit a cell's small variables to the Raft log. With one replica it is 0, unless the
   * option `soloCommitMs` gives measurements.
   */
  raftCommitMs(replicas: number, session: number, cell: number, attempt: number): number {
    const table = replicas > 1 ? this.#stateCommit : this.#measured.soloCommitMs;
    if (table === undefined) return 0;
    return Math.round(
      table.at(uniform(this.#seed, RANDOM_STREAMS.stateCommit, session, cell, attempt)),
    );
  }

  /**
   * Time for a kernel's replicas to agree through Raft on which of them runs a cell. With one
   * replica it is 0 unless measurements are given.
   * @param changes true if another replica ran the previous cell; without replicas, true if the
   * cell returns to a pool container that its session had left
   */
  electionMs(
    replicas: number,
    session: number,
    cell: number,
    attempt: number,
    changes = false,
  ): number {
    const { soloStartMs, executorChangeMs } = this.#measured;
    let table = changes ? (executorChangeMs ?? soloStartMs) : soloStartMs;
    if (replicas > 1) table = changes ? (executorChangeMs ?? this.#commit) : this.#commit;
    if (table === undefined) return 0;
    return Math.round(
      table.at(uniform(this.#seed, RANDOM_STREAMS.election, session, cell, attempt)),
    );
  }

  /**
   * Total time of the Raft commits that move a replica: from the measurements in `migrationMs` if
   * given, else the sum of `migrationCommits` commit times. 0 for a kernel with one replica.
   * @param attempt must be below 2^24; for a move that no cell waits for, `cell` is -1 and this
   * number distinguishes the session's moves
   */
  migrationCommitsMs(replicas: number, session: number, cell: number, attempt: number): number {
    if (replicas <= 1) return 0;
    const measuredMs = this.#measured.migrationMs?.at(
      uniform(
        this.#seed,
        RANDOM_STREAMS.migrationCommit,
        session,
        cell,
        attempt * COMMITS_PER_ATTEMPT,
      ),
    );
    if (measuredMs !== undefined) return Math.round(measuredMs);
    let sumMs = 0;
    for (let i = 0; i < this.#options.migrationCommits; i++) {
      const key = attempt * COMMITS_PER_ATTEMPT + i;
      sumMs += this.#commit.at(
        uniform(this.#seed, RANDOM_STREAMS.migrationCommit, session, cell, key),
      );
    }
    return Math.round(sumMs);
  }

  /** Time to start a new container, including any random slow-start fault. */
  coldStartMs(session: number, item: number, attempt: number): number {
    const { coldStartMedianMs, coldStartSigma } = this.#options;
    const u = uniform(this.#seed, RANDOM_STREAMS.coldStart, session, item, attempt);
    const { coldStartMs, poolStartMs } = this.#measured;
    const measuredMs = (
      (session === POOL_SESSION_NUMBER ? poolStartMs : undefined) ?? coldStartMs
    )?.at(u);
    const ms = measuredMs ?? logNormal(u, coldStartMedianMs, coldStartSigma);
    return Math.round(ms * this.#startFactor(session, item, attempt));
  }

  /** Time to hand a prewarmed container to a kernel, including any random slow-start fault. */
  prewarmedStartMs(session: number, item: number, attempt: number): number {
    const { prewarmedMinMs, prewarmedMaxMs } = this.#options;
    const u = uniform(this.#seed, RANDOM_STREAMS.prewarmedStart, session, item, attempt);
    const measuredMs = this.#measured.prewarmedStartMs?.at(u);
    const ms = measuredMs ?? uniformBetween(u, prewarmedMinMs, prewarmedMaxMs);
    return Math.round(ms * this.#startFactor(session, item, attempt));
  }

  /**
   * Time to reset a pool container after a session has left it; 0 unless measurements are given.
   */
  renewalMs(session: number, item: number, attempt: number): number {
    const table = this.#measured.renewalMs;
    if (table === undefined) return 0;
    return Math.round(
      table.at(uniform(this.#seed, RANDOM_STREAMS.renewal, session, item, attempt)),
    );
  }

  /**
   * Time to start a kernel's container while no cell waits for it. Comes from the option
   * `openingStartMs` or, if that is empty, is an ordinary cold or prewarmed start time.
   */
  openingStartMs(start: 'cold' | 'prewarmed', session: number, item: number, attempt: number) {
    const table = this.#measured.openingStartMs;
    if (table === undefined)
      return start === 'cold'
        ? this.coldStartMs(session, item, attempt)
        : this.prewarmedStartMs(session, item, attempt);
    const ms = table.at(uniform(this.#seed, RANDOM_STREAMS.coldStart, session, item, attempt));
    return Math.round(ms * this.#startFactor(session, item, attempt));
  }

  #startFactor(session: number, item: number, attempt: number): number {
    const { slowStartShare, slowStartFactor } = this.#options;
    if (slowStartShare === 0) return 1;
    const u = uniform(this.#seed, RANDOM_STREAMS.slowStart, session, item, attempt);
    return u < slowStartShare ? slowStartFactor : 1;
  }

  /** Time to provision a host: normally distributed, but never below 0. */
  hostStartMs(host: number): number {
    const z = normal(uniform(this.#seed, RANDOM_STREAMS.hostStart, host, 0, 0));
    return Math.max(0, Math.round(this.#options.hostStartMeanMs + z * this.#options.hostStartSdMs));
  }

  /** Time to release a host: normally distributed, but never below 0. */
  hostStopMs(host: number): number {
    const z = normal(uniform(this.#seed, RANDOM_STREAMS.hostStop, host, 0, 0));
    return Math.max(0, Math.round(this.#options.hostStopMeanMs + z * this.#options.hostStopSdMs));
  }

  /** A random size for a session's large variables, used if the trace gives no size. */
  stateBytes(session: number): number {
    const { stateMedianMb, stateSigma } = this.#options;
    const u = uniform(this.#seed, RANDOM_STREAMS.stateBytes, session, 0, 0);
    return Math.round(logNormal(u, stateMedianMb * BYTES_PER_MB, stateSigma));
  }

  /** Time to read `bytes` from the store; doubled if a random fault fails the first try. */
  stateReadMs(bytes: number, session: number, cell: number, attempt: number): number {
    const u = uniform(this.#seed, RANDOM_STREAMS.stateRead, session, cell, attempt);
    const ms =
      this.#measured.stateReadMs?.at(u) ??
      this.#transferMs(bytes / BYTES_PER_MB, this.#options.storeReadMbPerS, u);
    const share = this.#options.storeFailureShare;
    if (share === 0) return Math.round(ms);
    const failure = uniform(this.#seed, RANDOM_STREAMS.stateReadFailure, session, cell, attempt);
    return Math.round(failure < share ? 2 * ms : ms);
  }

  /** Time to write `bytes` to the store; doubled if a random fault fails the first try. */
  stateWriteMs(bytes: number, session: number, cell: number, attempt: number): number {
    const u = uniform(this.#seed, RANDOM_STREAMS.stateWrite, session, cell, attempt);
    const ms =
      this.#measured.stateWriteMs?.at(u) ??
      this.#transferMs(bytes / BYTES_PER_MB, this.#options.storeWriteMbPerS, u);
    const share = this.#options.storeFailureShare;
    if (share === 0) return Math.round(ms);
    const failure = uniform(this.#seed, RANDOM_STREAMS.stateWriteFailure, session, cell, attempt);
    return Math.round(failure < share ? 2 * ms : ms);
  }

  /**
   * Time to transfer `mb`, not rounded. The uniform random number `u` varies the rate by up to
   * `storeVariationPct` percent around `mbPerS`.
   */
  #transferMs(mb: number, mbPerS: number, u: number): number {
    const variation = this.#options.storeVariationPct / 100;
    return ((mb / mbPerS) * MS_PER_S) / uniformBetween(u, 1 - variation, 1 + variation);
  }

  /** Time to download a session's data set to a host; 0 if `dataset` is -1, meaning none. */
  datasetDownloadMs(dataset: number, session: number, host: number): number {
    if (dataset < 0) return 0;
    const u = uniform(this.#seed, RANDOM_STREAMS.datasetDownload, session, host, 0);
    return Math.round(
      this.#transferMs(this.#datasetMb[dataset]!, this.#options.storeReadMbPerS, u),
    );
  }

  /**
   * Index of a random model for a session whose trace names none; -1 if no models are configured.
   */
  modelOf(session: number): number {
    const category = this.#categoryOf(session);
    if (category === undefined) return -1;
    const u = uniform(this.#seed, RANDOM_STREAMS.model, session, 0, 0);
    return category.models[pickIndex(u, category.models.length)]!;
  }

  /**
   * Index of a random data set from the same category as the session's random model; -1 if the
   * category has none.
   */
  datasetOf(session: number): number {
    const category = this.#categoryOf(session);
    if (category === undefined || category.datasets.length === 0) return -1;
    const u = uniform(this.#seed, RANDOM_STREAMS.dataset, session, 0, 0);
    return category.datasets[pickIndex(u, category.datasets.length)]!;
  }

  #categoryOf(session: number): CompiledCategory | undefined {
    const categories = this.#categories;
    if (categories.length === 0) return undefined;
    const u = uniform(this.#seed, RANDOM_STREAMS.category, session, 0, 0);
    return categories[pickIndex(u, categories.length)]!;
  }

  /** Index of the named model in `models`; -1 if the option `modelSizesMb` does not list it. */
  modelNamed(name: string): number {
    return this.models.indexOf(name);
  }

  /**
   * Index of the named data set in `datasets`; -1 if the option `datasetSizesMb` does not list it.
   */
  datasetNamed(name: string): number {
    return this.datasets.indexOf(name);
  }

  /**
   * Whether the session's process has state that a restart would lose. True for a random fraction
   * `pinnedShare` of the sessions.
   */
  isPinned(session: number): boolean {
    const share = this.#options.pinnedShare;
    return share > 0 && uniform(this.#seed, RANDOM_STREAMS.pinned, session, 0, 0) < share;
  }

  /**
   * Whether the session's GPU state can be moved to host memory. False for a random fraction
   * `unparkableShare` of the sessions.
   */
  canPark(session: number): boolean {
    const share = this.#options.unparkableShare;
    return share === 0 || uniform(this.#seed, RANDOM_STREAMS.unparkable, session, 0, 0) >= share;
  }

  /** Size of the model's parameters; 0 if `model` is -1, meaning none. */
  modelMb(model: number): number {
    return model < 0 ? 0 : this.#modelMb[model]!;
  }

  /** Time to start CUDA and copy a model of `mb` to the GPU. */
  deviceLoadMs(mb: number): number {
    return Math.round(this.#options.deviceStartMs + mb / this.#options.hostToDeviceGbPerS);
  }

  /** Time to copy a model of `mb` from the GPU to the host. */
  deviceUnloadMs(mb: number): number {
    return Math.round(mb / this.#options.deviceToHostGbPerS);
  }
}

/** Session number that seeds the random latencies of a pool container, which has no session. */
export const POOL_SESSION_NUMBER = -1;

/** A workload category, as indexes into `LatencyModel.models` and `LatencyModel.datasets`. */
interface CompiledCategory {
  readonly models: readonly number[];
  readonly datasets: readonly number[];
}

/**
 * Restricts the categories to the configured models and data sets. Unknown names form one extra
 * category, so that users can list their own without defining categories.
 */
function compileCategories(
  models: readonly string[],
  datasets: readonly string[],
): readonly CompiledCategory[] {
  const known = new Set(
    CATEGORIES.flatMap((category) => [...category.models, ...category.datasets]),
  );
  const others: Category = {
    models: models.filter((name) => !known.has(name)),
    datasets: datasets.filter((name) => !known.has(name)),
  };
  return [...CATEGORIES, others]
    .map((category) => ({
      models: positionsOf(category.models, models),
      datasets: positionsOf(category.datasets, datasets),
    }))
    .filter((category) => category.models.length > 0);
}

function positionsOf(names: readonly string[], all: readonly string[]): readonly number[] {
  return names.map((name) => all.indexOf(name)).filter((position) => position >= 0);
}

function checkRange(min: number, max: number, minName: string, maxName: string): void {
  if (min <= max) return;
  throw new NbosError(
    'config-bad-value',
    `option ${minName} is ${min}, more than ${maxName}, ${max}`,
    `Make ${minName} at most ${maxName}.`,
  );
}

function sizesOf(sizes: SizesMbByName, option: string): Float64Array {
  for (const [name, mb] of Object.entries(sizes)) {
    if (mb >= 0 && mb < Infinity) continue;
    throw new NbosError(
      'config-bad-value',
      `option ${option}: ${name} is ${mb}`,
      'Sizes are numbers of MB, 0 or more.',
    );
  }
  return Float64Array.from(Object.values(sizes));
}

type NameOfQuantiles = {
  [Name in keyof Config]: Config[Name] extends LatencyQuantiles ? Name : never;
}[keyof Config];

/**
 * Builds a quantile table from each option that holds measured latencies; undefined if it is empty.
 */
function measuredOf(config: Config) {
  const tableOf = (name: NameOfQuantiles): QuantileTable | undefined =>
    config[name].length === 0 ? undefined : new QuantileTable(config[name], name);
  return {
    executorChangeMs: tableOf('executorChangeMs'),
    soloStartMs: tableOf('soloStartMs'),
    soloCommitMs: tableOf('soloCommitMs'),
    requestHopMs: tableOf('requestHopMs'),
    replyHopMs: tableOf('replyHopMs'),
    migrationMs: tableOf('migrationMs'),
    stateReadMs: tableOf('stateReadMs'),
    stateWriteMs: tableOf('stateWriteMs'),
    coldStartMs: tableOf('coldStartMs'),
    poolStartMs: tableOf('poolStartMs'),
    prewarmedStartMs: tableOf('prewarmedStartMs'),
    openingStartMs: tableOf('openingStartMs'),
    renewalMs: tableOf('renewalMs'),
  };
}

/**
 * Copies the numeric options that `LatencyModel` needs into a small object that is fast to read,
 * because they are read several times for each cell.
 */
function numbersOf(config: Config) {
  return {
    gatewayMinMs: config.gatewayMinMs,
    gatewayMaxMs: config.gatewayMaxMs,
    migrationCommits: config.migrationCommits,
    coldStartMedianMs: config.coldStartMedianMs,
    coldStartSigma: config.coldStartSigma,
    prewarmedMinMs: config.prewarmedMinMs,
    prewarmedMaxMs: config.prewarmedMaxMs,
    slowStartShare: config.slowStartShare,
    slowStartFactor: config.slowStartFactor,
    hostStartMeanMs: config.hostStartMeanMs,
    hostStartSdMs: config.hostStartSdMs,
    hostStopMeanMs: config.hostStopMeanMs,
    hostStopSdMs: config.hostStopSdMs,
    stateMedianMb: config.stateMedianMb,
    stateSigma: config.stateSigma,
    storeReadMbPerS: config.storeReadMbPerS,
    storeWriteMbPerS: config.storeWriteMbPerS,
    storeVariationPct: config.storeVariationPct,
    storeFailureShare: config.storeFailureShare,
    pinnedShare: config.pinnedShare,
    unparkableShare: config.unparkableShare,
    deviceStartMs: config.deviceStartMs,
    hostToDeviceGbPerS: config.hostToDeviceGbPerS,
    deviceToHostGbPerS: config.deviceToHostGbPerS,
  };
}
