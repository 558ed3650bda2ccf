import { INBOX_LIMITS } from '../../jupyter/inbox.ts';
import { defaultsOf, OR_ZERO } from '../../limits.ts';
import { ASK_FOR_ROOM, GPU_LIMITS } from '../limits.ts';

export const SUPERVISOR = {
  fenceMarginMs: [500, 'how long before its grace period ends an isolated host pauses a cell'],
  contactMs: [500, 'time in contact after which a paused cell resumes'],
  applyMs: [
    60_000,
    'how long loading variables may make no progress, plus 1 s per 10 MB; doubles with each try',
  ],
  spareModules: [
    2_000,
    'approximate number of imported modules above which only one standby preloads; 0: all preload',
    OR_ZERO,
  ],
  maxStarts: [5, 'consecutive failed starts beyond which a replica counts as failed'],
  restartMs: [250, 'backoff before restarting a process; doubles each time'],
  mostRestartMs: [300_000, 'longest backoff before restarting a process'],
  healthyMs: [10_000, 'uptime after which a process counts as started successfully'],
  devicesMs: [2_000, 'how long a cell waits for its GPUs before it yields'],
  gpuGiveWayMs: [300_000, 'how long a cell waits for idle kernels to free its GPUs'],
  gpuParkMs: [30_000, 'timeout of parking or restoring a process, plus 1 s per 300 MB'],
  ...ASK_FOR_ROOM,
  resumeAloneMs: [60_000, 'time without a gateway after which suspended cells take free GPUs back'],
  // Limited because the process itself reports whether a cell had begun, and user code may lie.
  maxYields: [2, 'yields after which a cell counts as started'],
} as const;

export const SUPERVISOR_LIMITS = { ...defaultsOf(SUPERVISOR), ...INBOX_LIMITS, ...GPU_LIMITS };
/** Timeouts and retry limits for starting a kernel's process and preparing its cells. */
export type SupervisorLimits = typeof SUPERVISOR_LIMITS;
