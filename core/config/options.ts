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
        'GPUs of a host of the default type; for each GPU, the host has 8 cores, 61,000 MB of RAM and 16,000 MB of GPU memory',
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
      meaning: 'all hosts are up from the start to the end, without autoscaling',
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
      meaning: "track each GPU separately (at most 31 a host); off: only count a host's free GPUs",
    },
  }),
  ...defineOptionGroup('policy', {
    replicas: {
      default: 1,
      min: 1,
      max: 5,
      unit: 'replicas',
      source: 'code',
      meaning: 'copies of each kernel, on different hosts: 1, 3 or 5',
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
      meaning:
        "the scheduling policy's own options, each set with `--set policyOptions.NAME=VALUE`",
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
        'predictive: add hosts as the load grows, and when work finds no host; on-demand: only when work finds no host',
    },
    bufferHosts: {
      default: 3,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning:
        'spare hosts kept beyond what the load needs; a run starts with minHosts + bufferHosts',
    },
    loadBufferHosts: {
      default: -1,
      min: -1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning:
        'number of spare hosts with scaling=predictive, in place of bufferHosts; -1: use bufferHosts',
    },
    idleBufferHosts: {
      default: 1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning:
        'spare hosts kept completely idle for the largest cells; 0: idle GPUs on any host count as spare, as in the NotebookOS paper',
    },
    scaleIntervalMs: {
      default: 30_000,
      min: 1,
      max: DAY_MS,
      unit: 'ms',
      source: 'code',
      meaning: 'interval at which the autoscaler runs and samples GPU oversubscription',
    },
    scaleOutFactor: {
      default: 1.05,
      fraction: true,
      max: 100,
      source: 'code',
      meaning:
        'headroom when adding hosts: at 1.05, the cluster grows to 5 % more GPUs than are allocated or waited for, plus the spare hosts',
    },
    scaleInFactor: {
      default: 1.1,
      fraction: true,
      max: 100,
      source: 'code',
      meaning:
        'headroom when releasing hosts: at 1.1, the cluster keeps 10 % more GPUs than are allocated or waited for, plus the spare hosts',
    },
    scaleInHoldMs: {
      default: 300_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'how long the cluster must have too many hosts before one is released',
    },
    scaleInMax: {
      default: 2,
      min: 1,
      max: 1_000_000,
      unit: 'hosts',
      source: 'code',
      meaning: 'most hosts released each time the autoscaler runs',
    },
    emptyHostHoldMs: {
      default: 300_000,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'with scaling=on-demand, a host is released this long after it became empty',
    },
    maxStandbyPerReleasedHost: {
      default: 1_000_000,
      max: 1_000_000,
      unit: 'replicas',
      source: 'guess',
      meaning: 'an idle host with more standby kernel copies than this is not released',
    },
  }),
  ...defineOptionGroup('subscription', {
    maxSubscriptionRatio: {
      default: 7,
      fraction: true,
      min: 1,
      max: 1_000_000,
      source: 'code',
      meaning:
        'limit on GPU oversubscription: at 7, kernels may together request 7 times as many GPUs as the hosts have. While GPUs are busy, the scheduler may apply a lower limit (see subscriptionSamples)',
    },
    subscriptionSamples: {
      default: 5,
      max: 100,
      unit: 'samples',
      source: 'code',
      meaning:
        'the limit on oversubscription is a moving average of the ratio of requested GPUs to busy GPUs, over this many samples; 0: the limit is always maxSubscriptionRatio',
    },
  }),
  ...defineOptionGroup('execution', {
    queueLimit: {
      default: 100_000,
      min: 1,
      unit: 'executions',
      source: 'guess',
      meaning: 'most cells waiting for GPUs; further cells are rejected',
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
      meaning: 'most cells that wait behind earlier cells of the same kernel',
    },
    queueOrder: {
      default: 'fifo',
      choices: ['fifo', 'sjf', 'policy', 'fair'],
      source: 'code',
      meaning:
        "order of waiting cells; fifo: by arrival; sjf: shortest first; policy: by the scheduling policy's function `order`; fair: users with low recent GPU use go first, and users take turns (with any scheduling policy)",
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
        'once the oldest cell in the queue has waited this long, the next suitable host is reserved for it; 0: never. With queueOrder=fair, every cell that has waited this long also jumps the queue. With queueOrder=policy, the default is 0',
    },
    spreadExtraHosts: {
      default: -1,
      min: -1,
      unit: 'hosts',
      source: 'code',
      meaning:
        'how many more hosts than necessary a multi-host job may be spread over, instead of waiting; -1: no limit',
    },
    maxAttempts: {
      default: 5,
      min: 1,
      max: 1_000,
      unit: 'attempts',
      source: 'code',
      meaning:
        'most attempts to run a cell before it is rejected; for example, an attempt fails if the host declines the cell, or its container does not start',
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
        "how long a cell waits for free GPUs on its kernel's current host, if the kernel's latest variables are not saved yet and so exist only there",
    },
    retryAborted: {
      default: true,
      source: 'guess',
      meaning: 'a cell whose process died runs again from its start; off: it fails with an error',
    },
    replyAfter: {
      default: 'commit',
      choices: ['run', 'commit', 'write'],
      source: 'code',
      meaning:
        "when a cell's reply is sent. run: when the code ends; commit: when a majority of the kernel's copies have the changed variables, except large ones such as models; write: when the large variables are stored too",
    },
    releaseAfter: {
      default: 'run',
      choices: ['run', 'commit'],
      source: 'code',
      meaning:
        "when a cell's GPUs are freed. run: when the code ends; commit: when a majority of the kernel's copies have the changed variables, except large ones such as models. The live system behaves like commit",
    },
  }),
  ...GPU_OPTIONS,
  ...FAIR_SHARE_OPTIONS,
  ...defineOptionGroup('prewarm', {
    prewarmPool: {
      default: 'none',
      choices: ['none', 'minimum', 'fixed', 'littles-law'],
      source: 'code',
      meaning: 'rule for how many containers are started in advance',
    },
    prewarmPerHost: {
      default: 1,
      min: -1,
      max: 10_000,
      unit: 'containers',
      source: 'guess',
      meaning:
        'containers that each host starts in advance, with prewarmPool=minimum; -1: one for each GPU',
    },
    prewarmMaxPerHost: {
      default: 8,
      min: -1,
      max: 10_000,
      unit: 'containers',
      source: 'guess',
      meaning: 'most containers started in advance on a host; -1: as many as it has GPUs',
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
      meaning:
        'with prewarmPool=littles-law: period over which the demand for containers and their time in use are estimated',
    },
  }),
  ...defineOptionGroup('reclamation', {
    reclamation: {
      default: 'none',
      choices: ['none', 'adobe', 'colab', 'custom'],
      source: 'code',
      meaning:
        'when the containers of idle sessions are stopped; none: never; adobe: after 30 min; colab: after 90 min; custom: after reclaimAfterMs',
    },
    reclaimAfterMs: {
      default: 1_800_000,
      min: 1,
      max: 2_592_000_000,
      unit: 'ms',
      source: 'code',
      meaning:
        'with reclamation=custom: idle time until a session is stopped; 1.5 times as long if it never ran a cell',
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
        'cells that ran longer than this are assumed to have saved their results to files, so they do not count toward the cost of recomputing lost variables (rerun_gpu_hours)',
    },
  }),
  ...defineOptionGroup('latency', {
    latencySeed: {
      default: -1,
      min: -1,
      max: 2_147_483_647,
      source: 'code',
      meaning:
        'separate random seed for latencies, to vary them alone; -1: use the value of the option `seed`',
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
        'time of one Raft commit (p90, p95, p99 from the NotebookOS paper, the rest guessed); 0 for one replica',
    },
    stateCommitMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        "distribution of the time to replicate a cell's changes before the cell is answered; []: as raftCommitMs",
    },
    executorChangeMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to start a cell that switches to another replica of its kernel, or back to a pooled container that its session used earlier; []: use raftCommitMs (for a single replica, soloStartMs)',
    },
    soloStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to start a cell in a kernel that has only one replica; []: no delay',
    },
    soloCommitMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        "distribution of the time that a kernel with only one replica takes to save a cell's changes, which delays the cell's reply; []: no delay",
    },
    requestHopMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the latency from the client to the scheduler; []: uniform from gatewayMinMs to gatewayMaxMs',
    },
    replyHopMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning: 'distribution of the latency of a reply to the client; []: drawn like requestHopMs',
    },
    migrationMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to move a replica, not counting the transfer of its variables; []: the time of several Raft commits, as many as migrationCommits says',
    },
    stateReadMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to read large variables; []: computed from their size and storeReadMbPerS',
    },
    stateWriteMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to write large variables; []: computed from their size and storeWriteMbPerS',
    },
    coldStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to start a new container; []: log-normal around coldStartMedianMs',
    },
    poolStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to start a container in advance, for the pool; []: as for any new container',
    },
    prewarmedStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to put a prewarmed container to use; []: uniform from prewarmedMinMs to prewarmedMaxMs',
    },
    renewalMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        'distribution of the time to reset a pool container after a session has used it; []: no time. A session that takes the container before the reset is over waits for a cold start',
    },
    openingStartMs: {
      default: [] as LatencyQuantiles,
      type: 'quantiles',
      unit: 'ms',
      source: 'guess',
      meaning:
        "distribution of the time to start a kernel's container before any cell needs it, as when a notebook opens; []: the usual cold or prewarmed start time",
    },
    migrationCommits: {
      default: 3,
      max: 100,
      unit: 'commits',
      source: 'guess',
      meaning:
        'Raft commits needed to move a replica: add the new one, let it vote, remove the old one',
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
      meaning: "random (uniform) variation of the store's read and write speeds",
    },
    stateMedianMb: {
      default: 100,
      fraction: true,
      unit: 'MB',
      source: 'guess',
      meaning:
        "median (log-normal) size of a session's large variables, if the trace has no `state_bytes`",
    },
    stateSigma: {
      default: 0.99,
      fraction: true,
      max: 10,
      source: 'summary',
      meaning: 'sigma of the log-normal distribution around stateMedianMb (p99 about 1 GB)',
    },
    coldStartMedianMs: {
      default: 15_000,
      fraction: true,
      unit: 'ms',
      source: 'guess',
      meaning: 'median (log-normal) time to start a new container',
    },
    coldStartSigma: {
      default: 0.25,
      fraction: true,
      max: 10,
      source: 'guess',
      meaning: 'sigma of the log-normal distribution around coldStartMedianMs',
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
      meaning: "size of each model's parameters, by name",
    },
    modelSizesFrom: {
      default: 'trace',
      choices: ['trace', 'options'],
      source: 'code',
      meaning:
        "where the size of a session's model and large variables comes from; trace: from the trace's `gpu_memory_mb`, if present; options: from `modelSizesMb` and `stateMedianMb`. Setting `modelSizesMb` changes the default to `options`",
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
      meaning: 'random failures per host and day',
    },
    deviceExcludedPerDay: {
      default: 0,
      fraction: true,
      max: 1_000_000,
      unit: '1/(host day)',
      source: 'guess',
      meaning: 'random one-hour outages of a GPU, per host and day',
    },
    containerCrashPerDay: {
      default: 0,
      fraction: true,
      max: 1_000_000,
      unit: '1/(session day)',
      source: 'guess',
      meaning: 'random container crashes per session and day',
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
      meaning: 'how many times as long a slow container start takes',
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
      meaning: 'share of attempts in which the replica chosen for a cell declines to run it',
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
      meaning: "price that users pay for a GPU-hour, as a multiple of the provider's cost",
    },
    standbyRate: {
      default: 0.125,
      fraction: true,
      source: 'summary',
      meaning:
        "hourly price of a kernel's standby copy, as a share of the provider's cost of a GPU-hour",
    },
  }),
  ...defineOptionGroup('replay', {
    loop: {
      default: 'closed',
      choices: ['closed', 'open'],
      source: 'code',
      meaning:
        "closed: a user's pause before the next cell starts when the previous cell ends; open: cells are submitted at their times in the trace",
    },
    untilMs: {
      default: 0,
      max: 10000000000000,
      unit: 'ms',
      source: 'code',
      meaning: 'stop the run at this time; 0: run until all work is done',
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
        'what happens to a cell larger than any host; drop: it is left out; clip: it is shrunk to the largest host; spread: it runs on several hosts, or is left out if the policy cannot do that; error: the trace is refused, unless the policy can run the cell on several hosts',
    },
  }),
  ...defineOptionGroup('output', {
    timelineMs: {
      default: 60_000,
      min: 1,
      max: DAY_MS,
      unit: 'ms',
      source: 'guess',
      meaning: 'time between rows of timeline.csv, and the least between samples of gpus.csv',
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
