import { INBOX_LIMITS } from '../jupyter/inbox.ts';
import {
  BEAT,
  defaultsOf,
  HOST_ANSWER_MS,
  MOST_MOVE_MS,
  NO_TIMER,
  OR_ZERO,
  optionsOf,
} from '../limits.ts';
import { PATIENCE, type Patience } from '../log/patience.ts';

const MIB = 1024 * 1024;

const SLEEP = {
  hibernateAfterMin: [
    60,
    "without work, a kernel's processes end on all its hosts; 0: never",
    OR_ZERO,
  ],
  hibernatePinnedAfterMin: [0, 'the same of a kernel that holds what cannot be brought back'],
  forgetAfterDays: [
    30,
    'a kernel that sleeps so long is kept in the store only; 0: never',
    OR_ZERO,
  ],
  keepDeletedDays: [
    7,
    'a kernel that was shut down is kept so long for its notebook; 0: not',
    OR_ZERO,
  ],
  sleepAgainMs: [60_000, 'a kernel whose last changes could not be saved stays awake for so long'],
  sleepsAtOnce: [4, 'idle processes of one host that are ended at the same time'],
  standbyWarmMin: [
    15,
    'without work, only the last executor keeps its process; 0: all do',
    OR_ZERO,
  ],
} as const;

const GATEWAY = {
  beatMs: [250, 'between two signs of life that the gateway sends to its hosts', BEAT],
  suspectMs: [1_500, 'a host that was silent for so long gets no new work'],
  patienceLeastMs: [PATIENCE.leastMs, 'what is on a silent host is given up, at the earliest'],
  patienceShare: [
    PATIENCE.share,
    'a cell there is waited for so much of the time that it has run',
    { type: 'number', min: 0, max: 1 },
  ],
  patienceMostMs: [PATIENCE.mostMs, '… but no longer than this'],
  unsteadyMs: [60_000, 'a host that is lost again within so long must wait for new work'],
  unsteadyWaitMs: [2_000, '… for so long, doubled with each further loss', OR_ZERO],
  unsteadyMostMs: [16_000, '… but no longer than this'],
  hostAnswerMs: [HOST_ANSWER_MS, 'a host must answer a small request within so long'],
  diskWarnDays: [7, '`nbos status` warns of a disk that will be full within so long'],
  recoveryMs: [2_500, 'a gateway that starts waits so long for hosts after the first'],
  majorityMs: [10_000, 'it waits so long for most hosts of a kernel, then shows it as it is'],
  startMs: [60_000, 'a kernel must have started within so long'],
  hostsMs: [20_000, "a new kernel waits so long for hosts; Jupyter's clients wait for 42 s"],
  restoreMs: [600_000, 'a kernel that begins anew must be back from the store within so long'],
  saveMs: [10_000, 'a reply waits so long for a store that does not answer'],
  proposeMs: [5_000, 'a host must answer a change of a log within so long'],
  changeMs: [60_000, 'the hosts of a kernel must be changed within so long'],
  outputWaitMs: [1_000, 'a reply waits so long for outputs that are missing'],
  replayBytes: [512 * MIB, 'messages kept for clients that come back, of all kernels together'],
  kernelReplayBytes: [32 * MIB, '… and of one kernel'],
  kernelReplayMessages: [50_000, '… and how many messages of one kernel'],
  moveMs: [120_000, '`nbos migrate` waits so long for the move to end', { max: MOST_MOVE_MS }],
  schedulerFailures: [5, 'a gateway ends when its scheduler fails more often than this', OR_ZERO],
  schedulerFailuresMs: [600_000, '… within so long'],
  waitNoticeMs: [2_000, 'a person is told why a cell waits after so long', OR_ZERO],
  kernelQueue: [1_000, 'most cells of one kernel that wait'],
  kernelQueueBytes: [8 * MIB, 'most code of the cells of one kernel that wait'],
  cellHeaderBytes: [
    2_048,
    'largest Jupyter header of a cell or another request; thousands of their ids are remembered',
    { min: 512 },
  ],
  kernelsPerUser: [1_000, 'most kernels of one user; 0: no limit, as for the next three', OR_ZERO],
  gpusPerUser: [0, 'most GPUs that all kernels of one user may bind together', { type: 'number' }],
  gpuHoursPerWeek: [0, 'most GPU-hours of one user in seven days', { type: 'number' }],
  userStateMb: [0, 'most variables of all kernels of one user; no new kernels beyond'],
  journalDays: [30, 'the journal of what the scheduler was told keeps so long'],
  journalMb: [256, '… and so much'],
  followMs: [4_000, 'of two gateways, hosts follow one for so long after its last word'],
  drainMs: [10_000, 'a gateway that ends waits so long for cells that run', OR_ZERO],
  provisionMs: [300_000, 'a host that is asked for must be there within so long'],
  provisionCommandMs: [120_000, 'the program of --provision-command must end within so long'],
  releaseMs: [60_000, 'a host that is given back must be rid of its replicas within so long'],
  backoffMs: [1_000, 'wait before hosts are asked for after a failure; doubled each time'],
  mostBackoffMs: [60_000, '… but no longer than this'],
} as const;

const CELLS = {
  maxCellMs: [
    0,
    'a cell that runs for so long is interrupted; 0: never, as for the next two',
    NO_TIMER,
  ],
  idleGpuMs: [0, 'a cell whose GPUs have done nothing for so long is interrupted', NO_TIMER],
  maxOutputMb: [0, 'a cell that has put out so much is interrupted'],
  cellWarnShare: [
    0.9,
    'a person is warned at this share of such a limit',
    { type: 'number', min: 0, max: 1 },
  ],
  interruptAgainMs: [10_000, 'a cell that goes on regardless is interrupted again after so long'],
} as const;

/** Limits of the gateway, with their defaults. */
export const GATEWAY_LIMITS = {
  ...defaultsOf({ ...SLEEP, ...CELLS, ...GATEWAY }),
  ...INBOX_LIMITS,
};
export type GatewayLimits = typeof GATEWAY_LIMITS;
export const GATEWAY_OPTIONS = {
  ...optionsOf('sleep', SLEEP),
  ...optionsOf('gateway', { ...CELLS, ...GATEWAY }),
};

export function patienceOf(limits: GatewayLimits): Patience {
  const { patienceLeastMs: leastMs, patienceMostMs: mostMs, patienceShare: share } = limits;
  return { leastMs, mostMs, share };
}
