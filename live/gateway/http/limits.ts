import { defaultsOf, NO_TIMER, OR_ZERO, optionsOf } from '../../limits.ts';
import { TOKENS } from '../users/limits.ts';

const MIB = 1024 * 1024;

const HTTP = {
  bodyBytes: [MIB, 'largest request body, except files'],
  contentsBytes: [64 * MIB, 'largest file that clients can open or save'],
  folderEntries: [20_000, 'most entries of a directory that can be listed or copied'],
  copyBytes: [500 * MIB, 'largest directory that clients can copy'],
  trashCheckMs: [21_600_000, "interval at which users' trash is searched for expired directories"],
  uploads: [10_000, 'most unfinished uploads in chunks; the oldest is given up'],
  trustedNotebooks: [50_000, 'most notebook versions remembered as trusted; the oldest is dropped'],
  accountProcesses: [200, 'most processes that serve files with the rights of an account'],
  accountIdleMs: [60_000, 'idle time after which the file process of an account ends'],
  accountAnswerMs: [300_000, 'timeout of a file operation with the rights of an account'],
  accountCacheMs: [30_000, "cache time of the system directory's answer about an account", OR_ZERO],
  accountCheckMs: [10_000, 'interval at which connections of disabled accounts are closed'],
  secretsPerUser: [50, 'most secrets of a user', OR_ZERO],
  secretBytes: [16_384, 'largest secret', { max: 100_000 }],
  filesAtOnce: [4, 'concurrent file reads and saves per user'],
  filesWaiting: [1_000, 'most queued file requests per user'],
  stalledMs: [30_000, 'time after which a stalled download is disconnected'],
  messageBytes: [32 * MIB, 'largest message of a client to a kernel'],
  receivingBytes: [256 * MIB, 'most unfinished request bodies and WebSocket messages per user'],
  backlogBytes: [64 * MIB, 'backlog at which a slow client is disconnected'],
  totalBacklogBytes: [512 * MIB, 'backlog of all clients at which the slowest is disconnected'],
  tornadoFrameBytes: [10 * MIB, 'largest frame that clients built on Tornado can take'],
  guesses: [30, 'wrong tokens within guessesMs after which an address is throttled'],
  guessesMs: [600_000, 'window in which wrong tokens are counted'],
  hubAnswerMs: [60_000, "cache time of JupyterHub's answer about a token"],
  hubWaitMs: [5_000, 'timeout of a request to JupyterHub'],
  hubAnswers: [10_000, 'most cached answers of JupyterHub'],
  hubQuestions: [100, 'most concurrent requests to JupyterHub'],
  providerWaitMs: [10_000, 'timeout of a request to the OpenID provider'],
  signIns: [100, 'most concurrent OpenID logins'],
  signInMs: [43_200_000, 'lifetime of an OpenID login', NO_TIMER],
  freshSignInMs: [600_000, 'time after an OpenID login in which its user may create tokens'],
  ownTokens: [10, 'most tokens that an OpenID user may create', OR_ZERO],
  ...TOKENS,
  mostInvitationMs: [604_800_000, 'longest lifetime of an invitation for hosts', NO_TIMER],
  signInAttemptMs: [600_000, 'timeout of a login at the OpenID provider'],
  connections: [8_192, 'most HTTP connections'],
  webSockets: [4_096, 'most WebSocket connections to kernels'],
  kernelSessions: [100, 'most additional Jupyter sessions per kernel; the oldest is dropped'],
  streams: [1_000, 'most open journal streams (dashboards)'],
  streamsPerUser: [50, 'most open journal streams per user'],
  streamBeatMs: [10_000, 'heartbeat interval of a journal stream'],
  pingMs: [30_000, 'interval of WebSocket pings; three unanswered pings close the connection'],
  readyWaitMs: [10_000, 'how long a request waits for a starting gateway'],
  createMs: [
    65_000,
    'timeout of a request that starts or restarts a kernel; unless set, startMs + 5 s',
  ],
  headersMs: [15_000, "timeout of receiving a request's headers"],
  headerBytes: [32_768, "largest size of a request's headers", { min: 4_096, max: MIB }],
  keepAliveMs: [30_000, "idle timeout of a connection; keep it above your proxy's"],
  requestMs: [120_000, 'timeout of receiving a whole request'],
  closeMs: [5_000, 'how long a stopping gateway waits for open requests', OR_ZERO],
} as const;

/** Limits of the HTTP side, with their defaults. */
export const HTTP_LIMITS = defaultsOf(HTTP);
/** Size limits, counts and timeouts of the gateway's HTTP and WebSocket server. */
export type HttpLimits = typeof HTTP_LIMITS;
export const HTTP_OPTIONS = optionsOf('http', HTTP);
