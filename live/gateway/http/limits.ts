import { defaultsOf, NO_TIMER, OR_ZERO, optionsOf } from '../../limits.ts';

const MIB = 1024 * 1024;
const TOKEN_LIFE = { type: 'integer', max: 36_500 } as const;

const HTTP = {
  bodyBytes: [MIB, 'most that a request may send, files apart'],
  contentsBytes: [64 * MIB, 'largest file that clients can open or save'],
  folderEntries: [20_000, 'a folder with more entries is not listed, and gets no untitled files'],
  filesAtOnce: [4, 'files of one user that are read or saved at the same time'],
  filesWaiting: [1_000, 'requests of one user that may wait for that; further ones are refused'],
  stalledMs: [30_000, 'a client that takes nothing of a file for so long is disconnected'],
  messageBytes: [32 * MIB, 'largest message of a client to a kernel'],
  backlogBytes: [64 * MIB, 'a client that is so far behind is disconnected, and may come back'],
  totalBacklogBytes: [512 * MIB, 'the same of all clients together: the slowest goes'],
  tornadoFrameBytes: [10 * MIB, 'largest frame that clients built on Tornado can take'],
  guesses: [30, 'an address that has sent so many wrong tokens must wait'],
  guessesMs: [600_000, '… when they came within so long'],
  hubAnswerMs: [60_000, 'what JupyterHub says of a token counts for so long'],
  hubWaitMs: [5_000, 'JupyterHub must say it within so long'],
  hubAnswers: [10_000, 'answers of JupyterHub that are remembered'],
  hubQuestions: [100, 'tokens that JupyterHub is asked about at the same time'],
  providerWaitMs: [10_000, 'the same of the OpenID provider'],
  signIns: [100, 'people who sign in at the same time'],
  signInMs: [43_200_000, 'a browser that has signed in must do so again after so long', NO_TIMER],
  ownTokens: [10, 'tokens that somebody who has signed in may have', OR_ZERO],
  mostTokens: [10_000, 'tokens of all users together'],
  tokenDays: [90, 'a new token is valid for so long, unless an admin chooses more', TOKEN_LIFE],
  mostTokenDays: [366, 'the longest that an admin may choose', TOKEN_LIFE],
  cookieMs: [604_800_000, 'a browser that has shown a token is let in for so long', NO_TIMER],
  signInAttemptMs: [600_000, 'a person must be back from the OpenID provider within so long'],
  connections: [8_192, 'most connections'],
  webSockets: [4_096, 'most clients of kernels'],
  kernelSessions: [100, 'further notebooks and consoles of one kernel; the oldest is forgotten'],
  streams: [1_000, 'most pages that follow the journal'],
  streamsPerUser: [50, 'the same of one user'],
  streamBeatMs: [10_000, 'a page hears from the gateway at least so often'],
  pingMs: [30_000, 'between two questions whether a client is there; three without answer end it'],
  readyWaitMs: [10_000, 'a request waits so long for a gateway that has just started'],
  createMs: [65_000, 'a new or restarted kernel must be there by then; unless set, startMs + 5 s'],
  headersMs: [15_000, 'the headers of a request must have come within so long'],
  headerBytes: [32_768, '… and may have this size', { min: 4_096, max: MIB }],
  keepAliveMs: [30_000, "an unused connection is closed; keep it above a proxy's own limit"],
  requestMs: [120_000, 'all of a request must have come within so long'],
  closeMs: [5_000, 'a gateway that ends gives requests and clients so long to finish', OR_ZERO],
} as const;

/** Limits of the HTTP side, with their defaults. */
export const HTTP_LIMITS = defaultsOf(HTTP);
export type HttpLimits = typeof HTTP_LIMITS;
export const HTTP_OPTIONS = optionsOf('http', HTTP);
