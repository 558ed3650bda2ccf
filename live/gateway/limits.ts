import { INBOX_LIMITS } from '../protocol/jupyter/inbox-limits.ts';
import {
  HOST_ANSWER_TIMEOUT_MS,
  HOST_SILENCE_BOUNDS,
  LONG_DURATION_BOUNDS,
  limitDefaultsOf,
  limitsToOptions,
  MAX_LAST_SAVE_MS,
  MAX_MIGRATION_TIMEOUT_MS,
  MAX_PAGE_OUT_MS,
  ZERO_ALLOWED_BOUNDS,
} from '../protocol/limit-definitions.ts';
import { DEFAULT_GRACE_PERIOD } from '../protocol/log/silent-host-grace.ts';

const MIB = 1024 * 1024;

const SLEEP = {
  hibernateAfterMin: [
    60,
    'idle time until a kernel on a rented machine hibernates, if all its state can be saved; 0: never',
    ZERO_ALLOWED_BOUNDS,
  ],
  keepAwakeDays: [
    -1,
    'idle time until a kernel on your own (not rented) host hibernates, if all its state can be saved. It hibernates sooner when RAM is short. -1: hibernate only when RAM is short; 0: ignore RAM, and use the timeout hibernateAfterMin',
    { type: 'number', min: -1 },
  ],
  hibernatePinnedAfterMin: [
    0,
    'idle time until a kernel hibernates even if it loses unsavable values; 0: never',
  ],
  forgetAfterDays: [
    30,
    "idle time until a kernel's variables are kept only in the store, not on hosts; 0: never",
    ZERO_ALLOWED_BOUNDS,
  ],
  keepDeletedDays: [
    7,
    'how long the variables of a shut-down kernel are kept; 0: not at all',
    ZERO_ALLOWED_BOUNDS,
  ],
  keepDetachedMs: [
    0,
    'idle time until a kernel that kept running after its client left is shut down; 0: never',
    LONG_DURATION_BOUNDS,
  ],
  sleepAgainMs: [60_000, 'delay before a failed hibernation is retried'],
  archiveAgainMs: [600_000, 'delay before a failed archiving is retried'],
  standbyWarmMin: [
    15,
    "idle time until the processes of a kernel's standby copies end; 0: never",
    ZERO_ALLOWED_BOUNDS,
  ],

  /** Idle processes that one host stops concurrently. */
  sleepsAtOnce: 4,
  /** Timeout of a request that waits for a process's last save. */
  lastSaveMs: MAX_LAST_SAVE_MS,
  /** Timeout of a request to page a process out. */
  pageOutMs: MAX_PAGE_OUT_MS + HOST_ANSWER_TIMEOUT_MS,
} as const;

const GATEWAY = {
  suspectMs: [1_500, 'silence after which a host gets no new work', HOST_SILENCE_BOUNDS],
  patienceLeastMs: [
    DEFAULT_GRACE_PERIOD.leastMs,
    'minimum wait for a host that does not answer, before its kernels continue on other hosts',
    { min: 1_000 },
  ],
  outageWaitMs: [
    600_000,
    'how long a running cell waits for its unreachable host, unless it is interrupted',
    ZERO_ALLOWED_BOUNDS,
  ],
  diskWarnDays: [7, 'warn of a disk that will fill within this time'],
  startMs: [60_000, "timeout of a kernel's start"],
  restoreMs: [600_000, 'timeout of restoring a kernel from the store'],
  replayBytes: [
    512 * MIB,
    'most bytes of output buffered for clients that reconnect, over all kernels',
  ],
  kernelReplayBytes: [
    32 * MIB,
    'most bytes of output buffered for clients that reconnect, per kernel',
  ],
  moveMs: [120_000, 'timeout of `nbos migrate`', { max: MAX_MIGRATION_TIMEOUT_MS }],
  schedulerFailures: [
    5,
    'scheduler failures within schedulerFailuresMs that the gateway survives',
    ZERO_ALLOWED_BOUNDS,
  ],
  schedulerFailuresMs: [
    600_000,
    'period over which failures of the scheduler are counted against the limit schedulerFailures',
  ],
  waitNoticeMs: [2_000, 'time that a cell waits before its user is told why', ZERO_ALLOWED_BOUNDS],
  kernelQueue: [1_000, 'most waiting cells per kernel'],
  kernelQueueBytes: [8 * MIB, 'most bytes of code in the waiting cells of one kernel'],
  userQueueBytes: [32 * MIB, 'most bytes of code in the waiting cells of one user'],
  userMessageBytes: [
    256 * MIB,
    "most bytes of one user's messages, other than cells, on their way to kernels",
  ],
  kernelsPerUser: [1_000, 'most kernels per user; 0: unlimited', ZERO_ALLOWED_BOUNDS],
  gpusPerUser: [
    0,
    "most GPUs that one user's cells hold at once; 0: unlimited",
    { type: 'number' },
  ],
  gpuHoursPerWeek: [0, 'most GPU-hours per user in seven days; 0: unlimited', { type: 'number' }],
  userMemoryMb: [0, 'most memory per user on a host that gives users cgroups; 0: unlimited'],
  cpusPerUser: [
    0,
    'most CPUs per user on a host that gives users cgroups; 0: unlimited',
    { type: 'number' },
  ],
  userStateMb: [
    0,
    'a user whose saved variables, including snapshots made with %keep, exceed this size gets no new kernels; 0: unlimited',
  ],
  journalDays: [30, "retention time of the scheduler's journal"],
  journalMb: [256, "largest size of the scheduler's journal"],
  followMs: [
    4_000,
    "how long a host's vote stays valid, when hosts elect one of two gateways as the active one",
  ],
  drainMs: [10_000, 'how long a stopping gateway waits for running cells', ZERO_ALLOWED_BOUNDS],
  provisionMs: [300_000, 'how long a requested host may take to join'],
  provisionCommandMs: [120_000, 'timeout of --provision-command'],
  successorMs: [
    1_800_000,
    "how long before a host's time limit, as on Slurm, a replacement is requested",
  ],
  vacateMs: [
    300_000,
    "if a host has a time limit, as in a Slurm job, its cells are interrupted this long before the limit (at most a quarter of the host's time)",
  ],
  releaseMs: [60_000, 'timeout of moving kernels off a host that is being released'],

  /** Interval of the gateway's heartbeats. */
  beatMs: 250,
  /** A host that is lost twice within this time counts as flapping. */
  unsteadyMs: 60_000,
  /** Backoff before a flapping host gets work; doubles with each loss. */
  unsteadyWaitMs: 2_000,
  /** Longest backoff for a flapping host. */
  unsteadyMostMs: 16_000,
  /** Timeout of a small request to a host. */
  hostAnswerMs: HOST_ANSWER_TIMEOUT_MS,
  /** How long a starting gateway waits for more hosts after the first. */
  recoveryMs: 2_500,
  /** How long a starting gateway waits for a majority of a kernel's hosts. */
  majorityMs: 10_000,
  /** How long a new kernel waits for hosts; Jupyter clients give up after 42 s. */
  hostsMs: 20_000,
  /** How long a reply waits for an unresponsive store. */
  saveMs: 10_000,
  /** Timeout of a log proposal that the gateway sends to a host. */
  proposeMs: 5_000,
  /** Timeout of a Raft membership change. */
  changeMs: 60_000,
  /** How long a reply waits for missing outputs. */
  outputWaitMs: 1_000,
  /** Number of messages buffered per kernel. */
  kernelReplayMessages: 50_000,
  /** Largest Jupyter header of a request. */
  cellHeaderBytes: 2_048,
  /** Backoff after a failed request for a host; doubles each time. */
  backoffMs: 1_000,
  /** Longest backoff between requests for a host. */
  mostBackoffMs: 60_000,
} as const;

const CELLS = {
  maxCellMs: [0, 'run time after which a cell is interrupted; 0: never', LONG_DURATION_BOUNDS],
  unattendedMs: [
    0,
    'time without a client after which a cell is interrupted; 0: never',
    LONG_DURATION_BOUNDS,
  ],
  idleGpuMs: [
    0,
    'a cell that leaves its GPU idle for this long is interrupted; 0: never',
    LONG_DURATION_BOUNDS,
  ],
  maxOutputMb: [0, 'a cell that prints more than this is interrupted; 0: never'],
  cellWarnShare: [
    0.9,
    "share of a limit such as maxCellMs at which a cell's user is warned",
    { type: 'number', min: 0, max: 1 },
  ],

  /** Interval between interrupts of a cell that ignores them. */
  interruptAgainMs: 10_000,
} as const;

const JOBS = {
  jobsPerUser: [
    200,
    'most unfinished jobs per user, and most finished ones that are kept; 0: jobs are switched off',
    ZERO_ALLOWED_BOUNDS,
  ],
  jobsInLine: [
    4,
    "most jobs of one user with the same resource request in the scheduler's queue; further jobs wait behind them",
  ],
  jobLogMb: [64, 'size limit of the log of a job; beyond it, the oldest output is dropped'],
  userJobLogsMb: [
    512,
    "size of the logs of a user's finished jobs at which older jobs are deleted",
  ],
  jobDays: [30, 'retention time of a finished job and its log'],
  jobKillMs: [10_000, 'time between SIGTERM and SIGKILL for a cancelled job'],
  jobClientMs: [
    300_000,
    "how long a job's client may be disconnected before the job's input is closed. After the same time, `nbos shell` and idle GPU terminals are ended",
    { min: 60_000 },
  ],
} as const;

/** Limits of the gateway, with their defaults. */
export const GATEWAY_LIMITS = {
  ...limitDefaultsOf({ ...SLEEP, ...CELLS, ...GATEWAY, ...JOBS }),
  ...INBOX_LIMITS,
};
/** Timeouts, size limits and default quotas for kernels, cells, jobs and hosts. */
export type GatewayLimits = typeof GATEWAY_LIMITS;
export const GATEWAY_LIMIT_OPTIONS = {
  ...limitsToOptions('sleep', SLEEP),
  ...limitsToOptions('gateway', { ...CELLS, ...GATEWAY, ...JOBS }),
};
