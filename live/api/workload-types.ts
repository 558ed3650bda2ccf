/**
 * Workloads: traces that are replayed against a system as if by its users. The gateway keeps the
 * list. Each has its own player process, which reports once a second and gets its orders in the
 * response. docs/reference/http-api.md lists the routes.
 */

/** Number of time columns in a workload's charts, from its start to a little after its end. */
export const CHART_COLUMNS = 240;

/** One session's row in the timeline chart of a replayed workload. */
export interface SessionRow {
  /** the session's state in each time slice of the chart so far, one letter of `LETTERS` each */
  letters: string;
  /** id of the session's kernel; '' until the kernel is created */
  kernel: string;
  /** the latest reason given for a wait of one of the session's cells; '' if there was none */
  reason: string;
  /** host that ran the session's latest cell; '' if unknown */
  host: string;
}

export const LETTERS = {
  away: ' ',
  thinking: '.',
  waiting: 'w',
  running: 'r',
  /** the session's cell ran on a different host than its previous cell */
  moved: 'm',
} as const;

export interface CellCounts {
  ok: number;
  error: number;
  /** number of cells that never got a reply */
  lost: number;
}

/** The comparison of a finished workload with its simulation. */
export interface Comparison {
  /** a summary of the table in prose */
  words: string;
  heads: readonly string[];
  rows: readonly (readonly string[])[];
}

export type Outcome = 'done' | 'stopped' | 'failed';

/** A progress report to the gateway from a player, the process that replays a workload. */
export interface PlayerReport {
  /** identifies the process that replays the workload, as HOSTNAME/PID */
  player: string;
  /** true in the first report, which claims the workload's name */
  isFirst: boolean;
  /** name of the trace, for people */
  trace: string;
  speed: number;
  /** current position in the trace, in ms of trace time */
  atMs: number;
  /** trace time in ms at which the charts' time axis ends */
  endMs: number;
  cells: CellCounts & { total: number };
  sessions: { total: number; open: number };
  /** mean number of GPUs running this workload's cells, in each time slice of the chart so far */
  live: readonly number[];
  /** busy GPUs per time slice in a simulation of this trace on this cluster; empty without one */
  simulated: readonly number[];
  /** timeline rows that have changed since the previous report, by session id */
  rows: Readonly<Record<string, SessionRow>>;
  /** how the replay ended; present only in the final report */
  outcome?: { state: Outcome; reason: string; comparison?: Comparison | undefined } | undefined;
}

/** The gateway's response to a player's report. */
export interface PlayerOrders {
  speed: number;
  isPaused: boolean;
  isStopped: boolean;
  /**
   * Number of session timeline rows that the gateway holds. If this is fewer than the player has
   * sent, the gateway has restarted and needs all rows again.
   */
  rows: number;
  /** for the sessions in the report, by session id: the host that ran the session's latest cell */
  hosts: Readonly<Record<string, string>>;
  /** in the answer to the first report: policy and options of the system, to simulate it */
  system?: { policy: string; config: Readonly<Record<string, unknown>> };
}

export interface Workload extends Omit<PlayerReport, 'rows' | 'isFirst' | 'outcome'> {
  name: string;
  /** `starting`: the replay process has not reported yet; `stopping`: notebooks are being closed */
  state: 'starting' | 'running' | 'stopping' | Outcome;
  isPaused: boolean;
  /** why the workload has failed, or '' */
  reason: string;
  startedAt: string;
  comparison?: Comparison | undefined;
  /** timeline rows by session id; included only when a single workload is requested */
  rows?: Readonly<Record<string, SessionRow>>;
}

export interface StartWorkload {
  name: string;
  /** which trace to play, by its name in the list of traces */
  trace: string;
  speed: number;
  /** what becomes of cells that need more GPUs than a host has; `error` when left out */
  oversize?: Oversize;
}

/**
 * What to do with cells that need more GPUs than a host has. `error` refuses the trace, `drop`
 * omits those cells, and `clip` gives them one whole host.
 */
export type Oversize = 'error' | 'drop' | 'clip';

export interface ChangeWorkload {
  speed?: number;
  isPaused?: boolean;
  /** stops the workload and shuts its notebooks down; a stopped workload cannot be resumed */
  isStopped?: true;
}

/** A trace that may be replayed: from one of the operator's folders, uploaded or synthetic. */
export interface TraceFile {
  name: string;
  /** true if the trace was uploaded or synthesized, and so may be overwritten */
  isOwn: boolean;
}

export interface SyntheticTrace {
  sessions: number;
  hours: number;
  /** how long people think between cells, as a multiple of what is usual */
  pauses: number;
}

/** The result of validating a trace with `nbos trace check`. */
export interface TraceCheck {
  usable: boolean;
  sessions: number;
  cells: number;
  hours: number;
  findings: readonly { severity: string; message: string; count: number; first: string }[];
}
