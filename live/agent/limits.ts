import { BEAT, defaultsOf, OR_ZERO, optionsOf } from '../limits.ts';
import { STORE_LIMITS } from '../stores/checked-store.ts';

const HOST = {
  hostBeatMs: [
    250,
    'between two signs of life that a host sends to the gateway and the others',
    BEAT,
  ],
  tickMs: [50, 'between two looks of a host at its kernels'],
  hostGoneMs: [1_750, 'another host that was silent for so long leads no log any more'],
  gatewayGoneMs: [3_000, 'of two gateways, a host leaves one that was silent for so long'],
  forwardMs: [5_000, 'another host must answer a change of a log within so long'],
  orphanMs: [15_000, "a kernel's process ends itself after so long without its host's agent"],
  heldNotices: [10_000, 'messages that a host keeps while it does not reach the gateway'],
  heldBytes: [64 * 2 ** 20, '… and how much they may take'],
  outputWindowBytes: [
    2 ** 20,
    'outputs on their way from a host to the gateway; more wait with their kernels',
  ],
  handOverMs: [
    0,
    'an agent that is asked to end lets cells finish and kernels move for so long; 0: ends at once',
  ],
  handOverQuietMs: [
    10_000,
    '… but not longer when no cell runs and no kernel has moved for so long',
  ],
  gpuCheckMs: [10_000, 'between two looks of a host at the health of its GPUs; 0: never', OR_ZERO],
  gpuChecks: [
    3,
    'looks in a row that must agree before a GPU goes out of use for a foreign program or a silent ' +
      'driver, and before it comes back',
  ],
  gpuForeignMb: [100, 'a foreign program that holds less memory of a GPU is let be', OR_ZERO],
  gpuContextMb: [500, 'memory that a process with CUDA takes of each GPU that it sees', OR_ZERO],
  gpuLookMs: [3_000, 'between two looks for kernels that use a GPU without a lease'],
  blobCopyMs: [
    15_000,
    'most replicas must have a large variable within so long, plus 1 s per 10 MB',
  ],
  blobFetchMs: [
    15_000,
    'a host must have fetched a large variable within so long, plus 1 s per 10 MB',
  ],
  blobStallMs: [5_000, 'a transfer between hosts that stands still for so long is tried again'],
  blobKeepMs: [
    60_000,
    'a copy that no entry of the log names yet is kept so long after its cell',
    { min: 10_000 },
  ],
  // Fewer than a link carries at once: thousands of files of one kernel leave room for others.
  blobsAtOnce: [
    8,
    'files of one kernel that are sent to a host, or fetched, at the same time',
    { max: 15 },
  ],
  blobRefusals: [3, 'times that a host may refuse a copy before it is left out'],
  storeReadsAtOnce: [4, 'files of one kernel that are read from the store at the same time'],
  reopenMs: [5_000, 'a log that a full disk has stopped is opened again; doubled after each try'],
  mostReopenMs: [300_000, '… but no longer than this'],
  reopenRoomBytes: [32 * 2 ** 20, '… once the disk has so much room'],
  saveAfterMs: [
    500,
    'changed variables wait so long for more changes before they go to the store',
    OR_ZERO,
  ],
  savesAtOnce: [2, 'kernels of one host that are saved to the store at the same time'],
  storeTries: [STORE_LIMITS.tries, 'tries of one request to the store', { max: 10 }],
  storeRetryMs: [
    STORE_LIMITS.retryMs,
    'wait before the second try; doubled for each later try',
    { max: 60_000 },
  ],
  storeStallMs: [STORE_LIMITS.stallMs, 'a try fails when no byte has moved for so long'],
  storeConnectMs: [5_000, '… or when S3 or Redis has not taken the connection within so long'],
  redisCommandMs: [20_000, '… or when Redis has not answered a command within so long'],
  logMb: [50, 'size at which the log of a gateway or host is rotated; one old file is kept'],
  slowTurnMs: [100, 'a host that was busy with one thing for so long says so in its log'],
} as const;

/** Limits of an agent, with their defaults. */
export const AGENT_LIMITS = defaultsOf(HOST);
export type AgentLimits = typeof AGENT_LIMITS;
export const AGENT_OPTIONS = optionsOf('host', HOST);
