import {
  LONG_DURATION_BOUNDS,
  limitDefaultsOf,
  limitsToOptions,
  ZERO_ALLOWED_BOUNDS,
} from '../../protocol/limit-definitions.ts';
import { DEFAULT_MAX_NOTEBOOK_BYTES } from '../../protocol/notebook/json-size.ts';
import { TOKEN_OPTION_SPECS } from '../users/limits.ts';

const MIB = 1024 * 1024;

const HTTP = {
  contentsBytes: [DEFAULT_MAX_NOTEBOOK_BYTES, 'largest file that clients can open or save'],
  folderEntries: [20_000, 'most entries of a directory that can be listed or copied'],
  copyBytes: [500 * MIB, 'largest directory that clients can copy'],
  accountProcesses: [200, "most processes that serve users' files under their Unix accounts"],
  accountCacheMs: [30_000, 'how long the lookup of a Unix account is cached', ZERO_ALLOWED_BOUNDS],
  accountCheckMs: [10_000, 'interval at which connections of disabled accounts are closed'],
  secretsPerUser: [50, 'most secrets of a user', ZERO_ALLOWED_BOUNDS],
  secretBytes: [16_384, "size limit of one of a user's secrets", { max: 100_000 }],
  messageBytes: [32 * MIB, 'size limit of a message from a client to a kernel'],
  receivingBytes: [
    256 * MIB,
    'most bytes of partly received requests and WebSocket messages per user',
  ],
  backlogBytes: [64 * MIB, 'unsent bytes at which a slow client is disconnected'],
  guesses: [30, 'wrong tokens within guessesMs after which an address is throttled'],
  guessesMs: [
    600_000,
    'period over which wrong tokens from one address are counted against the limit `guesses`',
  ],
  hubAnswerMs: [60_000, "cache time of JupyterHub's answer about a token"],
  signInMs: [43_200_000, 'lifetime of an OpenID login', LONG_DURATION_BOUNDS],
  freshSignInMs: [600_000, 'time after an OpenID login in which its user may create tokens'],
  ownTokens: [10, 'most tokens that an OpenID user may create', ZERO_ALLOWED_BOUNDS],
  ...TOKEN_OPTION_SPECS,
  mostInvitationMs: [
    604_800_000,
    'longest lifetime of an invitation for hosts',
    LONG_DURATION_BOUNDS,
  ],
  connections: [8_192, 'most HTTP connections'],
  webSockets: [4_096, 'most WebSocket connections to kernels'],
  streams: [1_000, 'most open event streams, which dashboards use for live updates'],
  streamsPerUser: [50, 'most open event streams (dashboards) per user'],
  pingMs: [30_000, 'interval of WebSocket pings; three unanswered pings close the connection'],
  keepAliveMs: [30_000, "idle timeout of a connection; keep it above your proxy's"],

  /** Largest request body, except files. */
  bodyBytes: MIB,
  /** Interval at which users' trash is searched for expired directories. */
  trashCheckMs: 21_600_000,
  /** Most unfinished uploads in chunks; the oldest is given up. */
  uploads: 10_000,
  /** Most notebook versions remembered as trusted; the oldest is dropped. */
  trustedNotebooks: 50_000,
  /** Most readings of notebooks remembered per user, for merging; the oldest is dropped. */
  notebookReaders: 200,
  /** Idle time after which the file process of an account ends. */
  accountIdleMs: 60_000,
  /** Timeout of a file operation with the rights of an account. */
  accountAnswerMs: 300_000,
  /** Concurrent file reads and saves per user. */
  filesAtOnce: 4,
  /** Most queued file requests per user. */
  filesWaiting: 1_000,
  /** Time after which a stalled download is disconnected. */
  stalledMs: 30_000,
  /** Backlog of all clients at which the slowest is disconnected. */
  totalBacklogBytes: 512 * MIB,
  /** Largest frame that clients built on Tornado can take. */
  tornadoFrameBytes: 10 * MIB,
  /** Timeout of a request to JupyterHub. */
  hubWaitMs: 5_000,
  /** Most cached answers of JupyterHub. */
  hubAnswers: 10_000,
  /** Most concurrent requests to JupyterHub. */
  hubQuestions: 100,
  /** Timeout of a request to the OpenID provider. */
  providerWaitMs: 10_000,
  /** Most concurrent OpenID logins. */
  signIns: 100,
  /** Timeout of a login at the OpenID provider. */
  signInAttemptMs: 600_000,
  /** Most additional Jupyter sessions per kernel; the oldest is dropped. */
  kernelSessions: 100,
  /** Heartbeat interval of a journal stream. */
  streamBeatMs: 10_000,
  /** How long a request waits for a starting gateway. */
  readyWaitMs: 10_000,
  /**
   * Timeout of a request that starts or restarts a kernel. The gateway makes it `startMs` + 5 s.
   */
  createMs: 65_000,
  /** Timeout of receiving a request's headers. */
  headersMs: 15_000,
  /** Largest size of a request's headers. */
  headerBytes: 32_768,
  /** Timeout of receiving a whole request. */
  requestMs: 120_000,
  /** How long a stopping gateway waits for open requests. */
  closeMs: 5_000,
} as const;

/** Limits of the HTTP side, with their defaults. */
export const HTTP_LIMITS = limitDefaultsOf(HTTP);
/** Size limits, counts and timeouts of the gateway's HTTP and WebSocket server. */
export type HttpLimits = typeof HTTP_LIMITS;
export const HTTP_LIMIT_OPTIONS = limitsToOptions('http', HTTP);
