import { GPU_OPTIONS } from '../../core/config/gpu-options.ts';
import {
  HOST_SILENCE_BOUNDS,
  LONG_DURATION_BOUNDS,
  limitDefaultsOf,
  limitsToOptions,
  ZERO_ALLOWED_BOUNDS,
} from '../protocol/limit-definitions.ts';
import { STORE_LIMITS } from '../stores/retrying-store.ts';

const HOST = {
  tickMs: [50, 'interval at which a busy host polls its kernels'],
  hostGoneMs: [
    1_750,
    'silence after which a peer no longer counts as a Raft leader',
    HOST_SILENCE_BOUNDS,
  ],
  orphanMs: [
    15_000,
    "if a host's agent hangs for this long, a watchdog pauses the host's cells, so that another host can take over without a cell running twice; not used on a site with one host",
  ],
  reportBytes: [
    16 * 2 ** 20,
    "size limit for the variable names and past cell replies in a host's status report to the gateway; a larger report is shortened, beginning with its largest entries",
  ],
  handOverMs: [0, 'time that a stopping agent gives cells to finish and kernels to move; 0: none'],
  timeLimitMs: [
    0,
    'how long a joined host stays available after its agent starts, such as the time limit of its Slurm job; 0: no limit',
    LONG_DURATION_BOUNDS,
  ],
  withoutGatewayMs: [0, 'time without a gateway after which a joined agent exits; 0: never'],
  gpuCheckMs: [10_000, 'interval of GPU health checks; 0: never', ZERO_ALLOWED_BOUNDS],
  gpuChecks: [
    3,
    'health checks in a row needed to take a suspect GPU out of service, or to use it again',
  ],
  gpuForeignMb: [
    1_024,
    'GPU memory that a process from outside NotebookOS may hold before the GPU counts as taken',
    ZERO_ALLOWED_BOUNDS,
  ],
  gpuCopyMb: [
    -1,
    "most RAM per GPU for staging tensors while they are saved; tensors that do not fit are staged on disk; -1: an eighth of the host's RAM, divided among its GPUs",
    { min: -1 },
  ],
  gpuFreeMs: [
    10_000,
    'how long a cell waits for the GPU memory of a process that has left the GPU to become free',
  ],
  gpuLookMs: [3_000, 'interval of checks for processes on a GPU that they were not given'],
  parkingFailures: [
    3,
    'a host stops moving GPU memory to RAM after that has failed for this many kernels in a row',
  ],
  parkingOffMs: [
    3_600_000,
    'how long a host stops moving GPU memory to RAM after repeated failures or a failed self-test',
  ],
  saveAfterMs: [
    500,
    'delay between a change of variables and their write to the store, so that one write covers several changes',
    ZERO_ALLOWED_BOUNDS,
  ],
  storeCheckMs: [300_000, 'interval between checks that the store still has a saved kernel'],
  storeStallMs: [STORE_LIMITS.stallMs, 'time after which a stalled store transfer fails'],
  logMb: [50, 'size at which the log of a gateway or host is rotated; one old file is kept'],

  /** Interval of a host's heartbeats. */
  hostBeatMs: 250,
  /** Silence after which a host turns to the other gateway. */
  gatewayGoneMs: 3_000,
  /** Timeout of a log proposal sent to another host. */
  forwardMs: 5_000,
  /** Most messages buffered while the gateway is unreachable. */
  heldNotices: 10_000,
  /** Largest size of messages buffered while the gateway is unreachable. */
  heldBytes: 64 * 2 ** 20,
  /** Flow-control window for outputs from a host to the gateway. */
  outputWindowBytes: 2 ** 20,
  /** A handover ends after this time without a running cell or a move. */
  handOverQuietMs: 10_000,
  /** Timeout of copying a blob to a majority, plus 1 s per 10 MB. */
  blobCopyMs: 15_000,
  /** Timeout of fetching a blob, plus 1 s per 10 MB. */
  blobFetchMs: 15_000,
  /** Time after which a stalled blob transfer is retried. */
  blobStallMs: 5_000,
  /** How long a blob that no log entry names is kept after its cell. */
  blobKeepMs: 60_000,
  /**
   * Concurrent blob transfers per kernel and host. This is below the 16 concurrent transfers
   * allowed per peer, so that one kernel with thousands of files cannot take all of them.
   */
  blobsAtOnce: 8,
  /** Refusals of a blob after which a host is skipped. */
  blobRefusals: 3,
  /** Concurrent reads from the store per kernel. */
  storeReadsAtOnce: 4,
  /** Backoff before reopening a log after a full disk; doubles each time. */
  reopenMs: 5_000,
  /** Longest backoff before reopening a log. */
  mostReopenMs: 300_000,
  /** Free disk space needed to reopen a log. */
  reopenRoomBytes: 32 * 2 ** 20,
  /** Kernels that one host saves to the store concurrently. */
  savesAtOnce: 2,
  /** Attempts of one request to the store. */
  storeTries: STORE_LIMITS.tries,
  /** Backoff between attempts at the store; doubles each time. */
  storeRetryMs: STORE_LIMITS.retryMs,
  /** Timeout of connecting to S3 or Redis. */
  storeConnectMs: 5_000,
  /** Timeout of a Redis command. */
  redisCommandMs: 20_000,
  /** Event loop delay that an agent logs. */
  slowTurnMs: 100,
} as const;

/** Options of the scheduler that agents follow too, with their defaults; 1 and 0 for on and off. */
export const AGENT_GPU_DEFAULTS = {
  gpuContextMb: Number(GPU_OPTIONS.gpuContextMb.default),
  parking: Number(GPU_OPTIONS.parking.default),
  parkedMb: Number(GPU_OPTIONS.parkedMb.default),
  parkedMoves: Number(GPU_OPTIONS.parkedMoves.default),
  saveShare: Number(GPU_OPTIONS.saveShare.default),
  saveIdleMs: Number(GPU_OPTIONS.saveIdleMs.default),
};

/** An option of each kernel that the host's GPU bookkeeping follows too. */
export const ASK_FOR_ROOM_OPTION = {
  askForRoom: [
    1,
    '1: a failed GPU allocation waits until other notebooks have freed memory, and is tried again',
    { min: 0, max: 1 },
  ],
} as const;

/** Limits of an agent, with their defaults. */
export const AGENT_LIMITS = {
  ...limitDefaultsOf(HOST),
  ...limitDefaultsOf(ASK_FOR_ROOM_OPTION),
  ...AGENT_GPU_DEFAULTS,
};
export type AgentLimits = typeof AGENT_LIMITS;
export const AGENT_LIMIT_OPTIONS = limitsToOptions('host', HOST);
