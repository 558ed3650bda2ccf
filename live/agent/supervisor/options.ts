import { INBOX_LIMITS } from '../../protocol/jupyter/inbox-limits.ts';
import { limitDefaultsOf, ZERO_ALLOWED_BOUNDS } from '../../protocol/limit-definitions.ts';
import { AGENT_GPU_DEFAULTS, ASK_FOR_ROOM_OPTION } from '../limits.ts';

export const SUPERVISOR_OPTION_SPECS = {
  applyMs: [
    60_000,
    "how long a process may go without progress while it loads a kernel's variables; the timeout doubles with each try, and 1 s is added per 10 MB",
  ],
  spareModules: [
    2_000,
    'if a kernel has imported about this many modules or more, only one of its standby copies loads the variables in advance, to save RAM; 0: all standby copies always load them',
    ZERO_ALLOWED_BOUNDS,
  ],
  mostRestartMs: [300_000, 'longest backoff before restarting a process'],
  devicesMs: [
    2_000,
    "how long a host waits for a cell's assigned GPUs to become free, before it asks the scheduler to place the cell again",
  ],
  gpuParkMs: [
    30_000,
    "timeout of moving a process's GPU memory to RAM or back, plus 1 s per 300 MB",
  ],
  ...ASK_FOR_ROOM_OPTION,
  resumeAloneMs: [
    60_000,
    'time without a gateway after which a host resumes paused cells whose GPUs are free',
  ],

  /** How long before its grace period ends an isolated host pauses a cell. */
  fenceMarginMs: 500,
  /** Time in contact after which a paused cell resumes. */
  contactMs: 500,
  /** Consecutive failed starts beyond which a replica counts as failed. */
  maxStarts: 5,
  /** Backoff before restarting a process; doubles each time. */
  restartMs: 250,
  /** Uptime after which a process counts as started successfully. */
  healthyMs: 10_000,
  /** How long a cell waits for idle kernels to free its GPUs. */
  gpuGiveWayMs: 300_000,
  /**
   * Yields after which a cell counts as started. Limited because the process itself reports whether
   * a cell had begun, and user code may lie.
   */
  maxYields: 2,
} as const;

export const SUPERVISOR_LIMITS = {
  ...limitDefaultsOf(SUPERVISOR_OPTION_SPECS),
  ...INBOX_LIMITS,
  ...AGENT_GPU_DEFAULTS,
};
/** Timeouts and retry limits for starting a kernel's process and preparing its cells. */
export type SupervisorLimits = typeof SUPERVISOR_LIMITS;
