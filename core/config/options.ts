import { FAIR_SHARE_OPTIONS } from './fair-share-options.ts';
import { GPU_OPTIONS } from './gpu-options.ts';
import { defineOptionGroup, type OptionValueOf } from './option.ts';

const DAY_MS = 86_400_000;

/**
 * A kind of host. Scale-out adds a host of the first type that fits the waiting work and has not
 * reached its `maxHosts`.
 */
export interface HostType {
  readonly name: string;
  readonly gpus: number;
  readonly cpuMillis: number;
  readonly memoryMb: number;
  readonly vramMb: number;
  /** the memory of each GPU, for a host whose shared GPUs differ */
  readonly gpuSizesMb?: readonly number[] | undefined;
  /** the name of each GPU, such as "NVIDIA L4"; only a live site's scheduler sets it */
  readonly gpuModels?: readonly string[] | undefined;
  /** the operator's own word for all of those GPUs, such as "large" */
  readonly gpuLabel?: string | undefined;
  /** GPU model that sessions can ask for; '' matches only sessions that ask for none */
  readonly gpuType: string;
  /** the partitions of a simulated log whose jobs may run on these hosts */
  readonly partitions?: readonly string[] | undefined;
  /**
   * speed relative to the machine on which the trace was recorded; at 2, cells take half as long
   */
  readonly speed: number;
  /** maximum number of hosts of this type that the cluster may have at the same time */
  readonly maxHosts: number;
  readonly pricePerHour: number;
  /** power draw of the whole host while no cell uses a GPU */
  readonly idleWatts?: number | undefined;
  /** power draw while cells use all GPUs; partial use is interpolated linearly from `idleWatts` */
  readonly busyWatts?: number | undefined;
  /**
   * mean number of random failures per host and day, as for spot instances; default:
   * `hostLossPerDay`
   */
  readonly lossPerDay?: number | undefined;
}

/** A fault that the simulator injects into a run at the time `atMs`. */
export interface ScheduledFault {
  readonly atMs: number;
  readonly kind:
    | 'host-loss'
    | 'device-excluded'
    | 'device-restored'
    | 'container-crash'
    | 'slow-start'
    | 'store-failure'
    | 'scale-out-failure'
    | 'yield-next';
  /**
   * id of the host that the fault hits or, for container-crash and yield-next, id of the session
   */
  readonly target: number;
  /**
   * For device faults, the device id. For container-crash, the index among the session's
   * containers. For yield-next, how many times a chosen replica declines to run a cell.
   */
  readonly detail?: number;
  /** how long slow-start, store-failure and scale-out-failure last, ms */
  readonly forMs?: number;
  /** slow-start: container starts take this many times as long */
  readonly factor?: number;
}

/**
 * A latency distribution, given as pairs of a percentile and its latency in ms. The logarithm of
 * the latency is interpolated linearly between the pairs.
 */
export type LatencyQuantiles = readonly (readonly [percent: number, ms: number])[];
/** Maps the name of a model or data set to its size in MB. */
export type SizesMbByName = Readonly<Record<string, number>>;

/**
 * Every option of NotebookOS, in the order in which they are shown. A policy may bring defaults of
 * its own (`Policy.defaults`), a file or `--set` overrides both. Numbers are whole and from 0 to
 * 1,000,000,000 unless the option says otherwise.
 */
export const OPTIONS = {
  ...defineOptionGroup('cluster', {
    hosts: {
      default: 32,
      min: 1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning: 'most hosts at once',
    },
    gpusPerHost: {
      default: 8,
      max: 1_000_000,
      unit: 'GPUs',
      source: 'code',
      meaning:
        'GPUs of a host of the default type; CPU, memory and VRAM follow in proportion (64,000 mCPU, 488,000 MB, 128,000 MB at 8)',
    },
    minHosts: {
      default: 4,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning: 'fewest hosts; lowered to `hosts` when that is smaller',
    },
    fixed: {
      default: false,
      source: 'code',
      meaning: 'all hosts are up from the start to the end: min = initial = max',
    },
    hostTypes: {
      default: [] as readonly HostType[],
      type: 'host-types',
      source: 'code',
      meaning: 'kinds of hosts in order of preference; empty: one default type of gpusPerHost GPUs',
    },
    deviceIds: {
      default: true,
      source: 'code',
      meaning: 'allocate individual devices (at most 31 a host); off: GPUs are one sum per host',
    },
  }),
  ...defineOptionGroup('policy', {
    replicas: {
      default: 1,
      min: 1,
      max: 5,
      unit: 'replicas',
      source: 'code',
      meaning: 'replicas of a kernel: 1, 3 or 5',
    },
    placement: {
      default: 'least-loaded',
      source: 'code',
      meaning: 'which host a container goes to; `nbos policy list` names the placements',
    },
    policyOptions: {
      default: {} as Readonly<Record<string, number>>,
      type: 'numbers',
      source: 'code',
      meaning: "options of the policy's own, one by one with `--set policyOptions.NAME=VALUE`",
    },
    seed: {
      default: 1,
      max: 2_147_483_647,
      source: 'code',
      meaning: 'seed of all random numbers',
    },
  }),
  ...defineOptionGroup('scaling', {
    scaling: {
      default: 'on-demand',
      choices: ['predictive', 'on-demand', 'none'],
      source: 'code',
      meaning:
        'predictive: follow the committed load and ask on demand; on-demand: only when work finds no host',
    },
    bufferHosts: {
      default: 3,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning: 'hosts kept beyond what the load needs; the run starts with minHosts + bufferHosts',
    },
    loadBufferHosts: {
      default: -1,
      min: -1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning:
        'spare hosts that predictive scaling keeps beyond the load, if that differs from bufferHosts; -1: bufferHosts',
    },
    idleBufferHosts: {
      default: 1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning:
        'how many buffer hosts stay completely idle, for the largest cells; 0: idle GPUs count wherever they are, as in the paper',
    },
    scaleIntervalMs: {
      default: 30_000,
      min: 1,
      max: DAY_MS,
      unit: 'ms',
      source: 'code',
      meaning: 'interval at which the autoscaler runs and samples the subscription ratio',
    },
    scaleOutFactor: {
      default: 1.05,
      fraction: true,
      max: 100,
      source: 'code',
      meaning: 'f: hosts wanted = ceil(f x load / GPUs of a host) + buffer',
    },
    scaleInFactor: {
      default: 1.1,
      fraction: true,
      max: 100,
      source: 'code',
      meaning: 'l: hosts are released above ceil(l x load / GPUs of a host) + buffer',
    },
    scaleInHoldMs: {
      default: 300_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'how long hosts must exceed the limit before one is released',
    },
    scaleInMax: {
      default: 2,
      min: 1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning: 'most hosts released in one round',
    },
    emptyHostHoldMs: {
      default: 300_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'on-demand policies release a host this long after it became empty',
    },
    maxStandbyPerReleasedHost: {
      default: 1_000_000,
      max: 1_000_000,
      unit: 'replicas',
      source: 'guess',
      meaning: 'a host with more standby replicas is not released',
    },
  }),
  ...defineOptionGroup('subscription', {
    maxSubscriptionRatio: {
      default: 7,
      fraction: true,
      min: 1,
      max: 1_000_000,
      source: 'code',
      meaning: 'cap of the cluster-wide subscription limit, and its value while nothing is busy',
    },
    subscriptionSamples: {
      default: 5,
      max: 100,
      unit: 'samples',
      source: 'code',
      meaning:
        'length of the moving average of demanded / busy GPUs; 0: the limit is always its cap',
    },
  }),
  ...defineOptionGroup('execution', {
    queueLimit: {
      default: 100_000,
      min: 1,
      unit: 'executions',
      source: 'guess',
      meaning: 'most executions waiting for GPUs; one more is rejected',
    },
    placementQueueLimit: {
      default: 100_000,
      min: 1,
      unit: 'kernels',
      source: 'guess',
      meaning: 'most kernels waiting for a host',
    },
    kernelQueueLimit: {
      default: 10_000,
      min: 1,
      unit: 'executions',
      source: 'guess',
      meaning: 'most executions waiting for their own kernel',
    },
    queueOrder: {
      default: 'fifo',
      choices: ['fifo', 'sjf', 'policy', 'fair'],
      source: 'code',
      meaning:
        "order of waiting executions; policy: the policy's own `order`; fair: by recent use, and users take turns under any policy",
    },
    strictOrder: {
      default: false,
      source: 'guess',
      meaning: 'no cell may start before the first one in the queue',
    },
    starvationMs: {
      default: 300_000,
      max: 2_592_000_000,
      unit: 'ms',
      source: 'guess',
      meaning:
        'after this wait the oldest execution reserves the next host that could suit it, and under `fair` any cell comes first; 0: never',
    },
    spreadExtraHosts: {
      default: -1,
      min: -1,
      unit: 'hosts',
      source: 'code',
      meaning:
        'a job over several hosts waits rather than use more than this many hosts beyond the fewest that fit it; -1: no limit',
    },
    maxAttempts: {
      default: 5,
      min: 1,
      max: 1_000,
      unit: 'attempts',
      source: 'code',
      meaning: 'elections, migrations and restarts of one execution before it is rejected',
    },
    startBackOffMs: {
      default: 1_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning:
        'backoff before a kernel retries a host that failed to start its container; doubles with each failure there',
    },
    pinWaitMs: {
      default: 10_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning:
        'how long a cell waits for the last executor of a kernel whose last cells are not saved yet',
    },
    retryAborted: {
      default: true,
      source: 'guess',
      meaning:
        'an execution whose executor died runs again from its start; off: it is answered with an error',
    },
    replyAfter: {
      default: 'commit',
      choices: ['run', 'commit', 'write'],
      source: 'code',
      meaning:
        'the reply leaves after the run, after small state is on a quorum, or after large objects are stored',
    },
    releaseAfter: {
      default: 'run',
      choices: ['run', 'commit'],
      source: 'code',
      meaning:
        'GPUs are free after the run, or, as in the live system, once its small state is on a quorum',
    },
  }),
  ...GPU_OPTIONS,
  ...FAIR_SHARE_OPTIONS,
  ...defineOptionGroup('prewarm', {
    prewarmPool: {
      default: 'none',
      choices: ['none', 'minimum', 'fixed', 'littles-law'],
      source: 'code',
      meaning: 'how many started containers are kept',
    },
    prewarmPerHost: {
      default: 1,
      min: -1,
      max: 10_000,
      unit: 'containers',
      source: 'guess',
      meaning: 'spare containers on each host, with prewarmPool=minimum; -1: one for each GPU',
    },
    prewarmMaxPerHost: {
      default: 8,
      min: -1,
      max: 10_000,
      unit: 'containers',
      source: 'guess',
      meaning: 'most idle containers of the pool on a host; -1: as many as it has GPUs',
    },
    prewarmFixed: {
      default: 16,
      max: 1_000_000,
      unit: 'containers',
      source: 'guess',
      meaning: 'spare containers in the cluster, with prewarmPool=fixed',
    },
    prewarmWindowMs: {
      default: 600_000,
      min: 1,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'littles-law: window over which arrivals and holding times are estimated',
    },
  }),
  ...defineOptionGroup('reclamation', {
    reclamation: {
      default: 'none',
      choices: ['none', 'adobe', 'colab', 'custom'],
      source: 'code',
      meaning:
        'stop the containers of idle sessions: never, after 30 min, after 90 min, after reclaimAfterMs',
    },
    reclaimAfterMs: {
      default: 1_800_000,
      min: 1,
      max: 2_592_000_000,
      unit: 'ms',
      source: 'code',
      meaning: 'custom: idle time; 1.5 times that when nothing was ever executed',
    },
    reclaimKeepsState: {
      default: true,
      source: 'code',
      meaning: 'a kernel that was stopped gets its variables back from a checkpoint',
    },
    rerunLongestMs: {
      default: 600_000,
      unit: 'ms',
      source: 'guess',
      meaning:
        'for rerun_gpu_hours: a cell that ran longer saved its result, and need not run again',
    },
  }),
  ...defineOptionGroup('latency', {
    latencySeed: {
      default: -1,
      min: -1,
      max: 2_147_483_647,
      source: 'code',
      meaning: 'separate seed for latencies, to vary them alone; -1: seed',
    },
    gatewayMinMs: {
      default: 1,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'shortest time that a request takes from the client to the scheduler',
    },
    gatewayMaxMs: {
      default: 5,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'longest time that a request takes from the client to the scheduler',
    },
    raftCommitMs: {
      default: [
        [0, 2],
        [50, 8],
        [90, 54.8],
        [95, 66.7],
        [99, 268],
        [100, 400],
      ] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'summary',
      meaning:
        'one Raft commit (p90, p95, p99 from the paper, the rest guessed); 0 for one replica',
    },
    stateCommitMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: "the commit of a cell's state before its reply; as raftCommitMs when empty",
    },
    executorChangeMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'commit by which another replica than the last becomes executor, and takes in its state; when empty: raftCommitMs. In a pool: the start in a container that the session had left for another',
    },
    soloStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'start of a cell of a kernel with one replica or none; when empty: at once',
    },
    soloCommitMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: "commit of such a cell's state before its reply; when empty: at once",
    },
    requestHopMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'request hop; when empty: uniform from gatewayMinMs to gatewayMaxMs',
    },
    replyHopMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'reply hop; when empty: as the request hop, drawn anew',
    },
    migrationMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'moving a replica, without its state; when empty: migrationCommits of raftCommitMs',
    },
    stateReadMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'reading large state; when empty: by its size and storeReadMbPerS',
    },
    stateWriteMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'writing large state; when empty: by its size and storeWriteMbPerS',
    },
    coldStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'cold container start; when empty: log-normal as coldStartMedianMs says',
    },
    poolStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'cold start of a container for the pool; when empty: as any other cold start',
    },
    prewarmedStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'prewarmed container start; when empty: uniform from prewarmedMinMs to prewarmedMaxMs',
    },
    renewalMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'time to reset a pool container that another session used; until then it starts cold; when empty: at once',
    },
    openingStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'start of a container for a kernel, before a cell waits for it; when empty: as any other start',
    },
    migrationCommits: {
      default: 3,
      max: 100,
      unit: 'commits',
      source: 'guess',
      meaning: 'commits that move a replica: learner, promotion, removal',
    },
    storeReadMbPerS: {
      default: 250,
      fraction: true,
      min: 0.001,
      unit: 'MB/s',
      source: 'code',
      meaning: 'speed of reading large saved variables',
    },
    storeWriteMbPerS: {
      default: 175,
      fraction: true,
      min: 0.001,
      unit: 'MB/s',
      source: 'code',
      meaning: 'speed of writing large saved variables',
    },
    storeVariationPct: {
      default: 5,
      fraction: true,
      max: 100,
      unit: '%',
      source: 'code',
      meaning: 'uniform variation of the store rates',
    },
    stateMedianMb: {
      default: 100,
      fraction: true,
      unit: 'MB',
      source: 'guess',
      meaning: 'large state of a session without `state_bytes`: log-normal median',
    },
    stateSigma: {
      default: 0.99,
      fraction: true,
      max: 10,
      source: 'summary',
      meaning: 'sigma of the log-normal size of stateMedianMb (p99 about 1 GB)',
    },
    coldStartMedianMs: {
      default: 15_000,
      fraction: true,
      unit: 'ms',
      source: 'guess',
      meaning: 'cold container start: log-normal median',
    },
    coldStartSigma: {
      default: 0.25,
      fraction: true,
      max: 10,
      source: 'guess',
      meaning: 'sigma of the log-normal time of coldStartMedianMs',
    },
    prewarmedMinMs: {
      default: 100,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'shortest start time of a prewarmed container',
    },
    prewarmedMaxMs: {
      default: 500,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'longest start time of a prewarmed container',
    },
    hostStartMeanMs: {
      default: 15_000,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'mean time to provision a host, which is normally distributed',
    },
    hostStartSdMs: {
      default: 2_000,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'standard deviation of the time to provision a host',
    },
    hostStopMeanMs: {
      default: 10_000,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'mean time to release a host, which is normally distributed',
    },
    hostStopSdMs: {
      default: 1_000,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'standard deviation of the time to release a host',
    },
    deviceStartMs: {
      default: 174,
      fraction: true,
      unit: 'ms',
      source: 'code',
      meaning: 'time to start CUDA before a model is loaded',
    },
    hostToDeviceGbPerS: {
      default: 11.1,
      fraction: true,
      min: 0.001,
      unit: 'GB/s',
      source: 'code',
      meaning: 'speed of copying a model from RAM to the GPU',
    },
    deviceToHostGbPerS: {
      default: 12.5,
      fraction: true,
      min: 0.001,
      unit: 'GB/s',
      source: 'code',
      meaning: 'speed of copying a model from the GPU to RAM',
    },
    modelSizesMb: {
      default: {
        'ResNet-18': 45,
        'VGG-16': 528,
        'Inception v3': 104,
        BERT: 420,
        'GPT-2': 548,
        'Deep Speech 2': 155,
      } as SizesMbByName,
      type: 'sizes',
      unit: 'MB',
      source: 'guess',
      meaning: 'parameters of each model',
    },
    modelSizesFrom: {
      default: 'trace',
      choices: ['trace', 'options'],
      source: 'code',
      meaning:
        "trace: a session's `gpu_memory_mb`, where the trace has it, is the size of its model and its large state; options: `modelSizesMb` and `stateMedianMb` hold for every session, which is the default where `modelSizesMb` is given",
    },
    datasetSizesMb: {
      default: {
        'CIFAR-10': 170,
        'Tiny ImageNet': 240,
        CoLA: 1,
        IMDb: 84,
        LibriSpeech: 6_300,
      } as SizesMbByName,
      type: 'sizes',
      unit: 'MB',
      source: 'guess',
      meaning: 'size of each data set, downloaded at the first placement on a host',
    },
  }),
  ...defineOptionGroup('faults', {
    faults: {
      default: [] as readonly ScheduledFault[],
      type: 'faults',
      source: 'guess',
      meaning: 'faults at given moments',
    },
    hostLossPerDay: {
      default: 0,
      fraction: true,
      max: 1_000_000,
      unit: '1/(host day)',
      source: 'guess',
      meaning: 'random losses of a host',
    },
    deviceExcludedPerDay: {
      default: 0,
      fraction: true,
      max: 1_000_000,
      unit: '1/(host day)',
      source: 'guess',
      meaning: 'random exclusions of one device of a host, for an hour',
    },
    containerCrashPerDay: {
      default: 0,
      fraction: true,
      max: 1_000_000,
      unit: '1/(session day)',
      source: 'guess',
      meaning: 'random crashes of one container of a session',
    },
    slowStartShare: {
      default: 0,
      fraction: true,
      max: 1,
      source: 'guess',
      meaning: 'share of container starts that take slowStartFactor times as long',
    },
    slowStartFactor: {
      default: 10,
      fraction: true,
      min: 1,
      max: 1_000_000,
      source: 'guess',
      meaning: 'how much slower a slow start is',
    },
    storeFailureShare: {
      default: 0,
      fraction: true,
      max: 1,
      source: 'guess',
      meaning: 'share of state reads and writes that fail once and are repeated',
    },
    scaleOutFailureShare: {
      default: 0,
      fraction: true,
      max: 1,
      source: 'guess',
      meaning: 'share of provisioned hosts that never come up',
    },
    containerFailureShare: {
      default: 0,
      fraction: true,
      max: 1,
      source: 'guess',
      meaning: 'share of container starts that fail',
    },
    yieldShare: {
      default: 0,
      fraction: true,
      max: 1,
      source: 'guess',
      meaning: 'share of elections in which the chosen replica yields',
    },
  }),
  ...defineOptionGroup('money', {
    hostPricePerHour: {
      default: 24.48,
      fraction: true,
      unit: '$/h',
      source: 'guess',
      meaning: 'price of a default host of 8 GPUs; other sizes in proportion',
    },
    userPriceFactor: {
      default: 1.5,
      fraction: true,
      source: 'summary',
      meaning: "user price of a GPU-hour / the provider's cost of one",
    },
    standbyRate: {
      default: 0.125,
      fraction: true,
      source: 'summary',
      meaning: "standby replica-hour / the provider's cost of a GPU-hour",
    },
  }),
  ...defineOptionGroup('replay', {
    loop: {
      default: 'closed',
      choices: ['closed', 'open'],
      source: 'code',
      meaning:
        'closed: think time starts at the reply; open: cells are submitted at their trace time',
    },
    untilMs: {
      default: 0,
      max: 10000000000000,
      unit: 'ms',
      source: 'code',
      meaning: 'stop the run at this time; 0: run until drained',
    },
    warmupMs: {
      default: 3_600_000,
      max: 10000000000000,
      unit: 'ms',
      source: 'guess',
      meaning: 'cells submitted before this time are marked in the column warmup',
    },
    oversize: {
      default: 'error',
      choices: ['error', 'drop', 'clip', 'spread'],
      source: 'code',
      meaning:
        'a cell bigger than any host: spread it if the policy can, else refuse the trace (error) or drop it (spread); drop it; or clip it to the largest host',
    },
  }),
  ...defineOptionGroup('output', {
    timelineMs: {
      default: 60_000,
      min: 1,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'interval of the rows of timeline.csv, and the shortest of gpus.csv',
    },
    timelineRows: {
      default: 1_000_000,
      min: 100,
      max: 1_000_000_000,
      unit: '',
      source: 'guess',
      meaning: 'rows of timeline.csv above which its interval is widened, with a warning',
    },
  }),
} as const;

export type OptionName = keyof typeof OPTIONS;

/** A complete configuration: one value for every option. */
export type Config = { readonly [K in OptionName]: OptionValueOf<(typeof OPTIONS)[K]> };
/** Values for some of the options, which `resolveConfig` applies over the defaults. */
export type PartialConfig = Partial<Config>;
