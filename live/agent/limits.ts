import { GPU_OPTIONS } from '../../core/config/gpu-options.ts';
import { defaultsOf, HEARTBEAT_BOUNDS, NO_TIMER, OR_ZERO, optionsOf } from '../limits.ts';
import { STORE_LIMITS } from '../stores/checked-store.ts';

const HOST = {
  hostBeatMs: [250, "interval of a host's heartbeats", HEARTBEAT_BOUNDS],
  tickMs: [50, 'interval at which a busy host polls its kernels; an idle one uses hostBeatMs'],
  hostGoneMs: [1_750, 'silence after which a peer no longer counts as a Raft leader'],
  gatewayGoneMs: [3_000, 'silence after which a host turns to the other gateway'],
  forwardMs: [5_000, 'timeout of a log proposal sent to another host'],
  orphanMs: [15_000, 'stall of an agent after which its cells pause, if the site has other hosts'],
  heldNotices: [10_000, 'most messages buffered while the gateway is unreachable'],
  heldBytes: [64 * 2 ** 20, 'largest size of messages buffered while the gateway is unreachable'],
  reportBytes: [
    16 * 2 ** 20,
    "old replies and variable names in a host's report; the largest are shortened",
  ],
  outputWindowBytes: [2 ** 20, 'flow-control window for outputs from a host to the gateway'],
  handOverMs: [0, 'time that a stopping agent gives cells to finish and kernels to move; 0: none'],
  handOverQuietMs: [10_000, 'a handover ends after this time without a running cell or a move'],
  timeLimitMs: [0, 'time after its start at which a joined host is taken away; 0: never', NO_TIMER],
  withoutGatewayMs: [0, 'time without a gateway after which a joined agent exits; 0: never'],
  gpuCheckMs: [10_000, 'interval of GPU health checks; 0: never', OR_ZERO],
  gpuChecks: [3, 'consecutive checks needed to exclude a doubtful GPU, or to readmit one'],
  gpuForeignMb: [1_024, 'GPU memory that a foreign process may hold', OR_ZERO],
  gpuCopyMb: [
    -1,
    "host memory per GPU for copies being saved, beyond which they go to disk; -1: an eighth of the host's for all",
    { min: -1 },
  ],
  gpuFreeMs: [10_000, 'how long a lease waits for the memory of an ended or parked process'],
  gpuLookMs: [3_000, 'interval of checks for GPU use without a lease'],
  parkingFailures: [3, 'kernels in a row whose checkpoint fails before a host stops parking'],
  parkingOffMs: [
    3_600_000,
    'how long a host stops parking after such failures, or after a failed trial',
  ],
  blobCopyMs: [15_000, 'timeout of copying a blob to a majority, plus 1 s per 10 MB'],
  blobFetchMs: [15_000, 'timeout of fetching a blob, plus 1 s per 10 MB'],
  blobStallMs: [5_000, 'time after which a stalled blob transfer is retried'],
  blobKeepMs: [
    60_000,
    'how long a blob that no log entry names is kept after its cell',
    { min: 10_000 },
  ],
  // The maximum is below the 16 concurrent transfers allowed per peer, so that one kernel with
  // thousands of files cannot take all of them.
  blobsAtOnce: [8, 'concurrent blob transfers per kernel and host', { max: 15 }],
  blobRefusals: [3, 'refusals of a blob after which a host is skipped'],
  storeReadsAtOnce: [4, 'concurrent reads from the store per kernel'],
  reopenMs: [5_000, 'backoff before reopening a log after a full disk; doubles each time'],
  mostReopenMs: [300_000, 'longest backoff before reopening a log'],
  reopenRoomBytes: [32 * 2 ** 20, 'free disk space needed to reopen a log'],
  saveAfterMs: [500, 'delay that batches changes before they are saved to the store', OR_ZERO],
  savesAtOnce: [2, 'kernels that one host saves to the store concurrently'],
  storeCheckMs: [300_000, 'interval between checks that the store still has a saved kernel'],
  storeTries: [STORE_LIMITS.tries, 'attempts of one request to the store', { max: 10 }],
  storeRetryMs: [
    STORE_LIMITS.retryMs,
    'backoff between attempts at the store; doubles each time',
    { max: 60_000 },
  ],
  storeStallMs: [STORE_LIMITS.stallMs, 'time after which a stalled store transfer fails'],
  storeConnectMs: [5_000, 'timeout of connecting to S3 or Redis'],
  redisCommandMs: [20_000, 'timeout of a Redis command'],
  logMb: [50, 'size at which the log of a gateway or host is rotated; one old file is kept'],
  slowTurnMs: [100, 'event loop delay that an agent logs'],
} as const;

/** Options of the scheduler that agents follow too, with their defaults; 1 and 0 for on and off. */
export const GPU_LIMITS = {
  gpuContextMb: Number(GPU_OPTIONS.gpuContextMb.default),
  parking: Number(GPU_OPTIONS.parking.default),
  parkedMb: Number(GPU_OPTIONS.parkedMb.default),
  parkedMoves: Number(GPU_OPTIONS.parkedMoves.default),
  saveShare: Number(GPU_OPTIONS.saveShare.default),
  saveIdleMs: Number(GPU_OPTIONS.saveIdleMs.default),
};

/** An option of each kernel that the host's GPU bookkeeping follows too. */
export const ASK_FOR_ROOM = {
  askForRoom: [
    1,
    '1: a failed GPU allocation waits until neighbours have given way, and is tried again',
    { min: 0, max: 1 },
  ],
} as const;

/** Limits of an agent, with their defaults. */
export const AGENT_LIMITS = { ...defaultsOf(HOST), ...defaultsOf(ASK_FOR_ROOM), ...GPU_LIMITS };
export type AgentLimits = typeof AGENT_LIMITS;
export const AGENT_OPTIONS = optionsOf('host', HOST);
