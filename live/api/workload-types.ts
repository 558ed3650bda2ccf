/**
 * Workloads: traces that are replayed against a system as if by its users. The gateway keeps the
 * list. Each has its own player process, which reports once a second and gets its orders in the
 * response. docs/reference/http-api.md lists the routes.
 */

/** Number of time columns in a workload's charts, from its start to a little after its end. */
export const CHART_COLUMNS = 240;

/** What a session did at each moment of the chart, a letter each: see `LETTERS`. */
export interface SessionRow {
  /** one letter for each column so far */
  letters: string;
  /** id of its kernel; '' while it has none */
  kernel: string;
  /** why its last long-waiting cell waited; '' for none */
  reason: string;
  /** host of its last cell; '' when that is not known */
  host: string;
}

export const LETTERS = {
  away: ' ',
  thinking: '.',
  waiting: 'w',
  running: 'r',
  /** its cell ran on another host than the cell before */
  moved: 'm',
} as const;

export interface CellCounts {
  ok: number;
  error: number;
  /** without a reply */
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

/** A player's progress report to the gateway. */
export interface PlayerReport {
  /** HOST/PID of its process */
  player: string;
  /** true in the first report, which claims the workload's name */
  isFirst: boolean;
  /** name of the trace, for people */
  trace: string;
  speed: number;
  /** workload time, ms; `endMs`: that of the last column of the charts */
  atMs: number;
  endMs: number;
  cells: CellCounts & { total: number };
  sessions: { total: number; open: number };
  /** GPUs that run cells of this workload, a value for each column so far */
  live: readonly number[];
  /** like `live`, from a simulation of this trace on this cluster; empty until there is one */
  simulated: readonly number[];
  /** rows that have changed, by session */
  rows: Readonly<Record<string, SessionRow>>;
  /** only in the last report */
  outcome?: { state: Outcome; reason: string; comparison?: Comparison | undefined } | undefined;
}

/** The gateway's response to a player's report. */
export interface PlayerOrders {
  speed: number;
  isPaused: boolean;
  isStopped: boolean;
  /** number of rows that the gateway has; fewer than were sent if it has restarted */
  rows: number;
  /** hosts on which the sessions of this report ran last */
  hosts: Readonly<Record<string, string>>;
  /** in the answer to the first report: policy and options of the system, to simulate it */
  system?: { policy: string; config: Readonly<Record<string, unknown>> };
}

export interface Workload extends Omit<PlayerReport, 'rows' | 'isFirst' | 'outcome'> {
  name: string;
  /** `starting`: its player has not reported yet; `stopping`: it closes its notebooks */
  state: 'starting' | 'running' | 'stopping' | Outcome;
  isPaused: boolean;
  /** why it has failed, or '' */
  reason: string;
  startedAt: string;
  comparison?: Comparison | undefined;
  /** only in the response for a single workload, like `live` and `simulated` */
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

/** error: the trace is refused; drop: they are left out; clip: they take a whole host */
export type Oversize = 'error' | 'drop' | 'clip';

export interface ChangeWorkload {
  speed?: number;
  isPaused?: boolean;
  /** shuts its notebooks down; a stopped workload cannot be resumed */
  isStopped?: true;
}

/** A trace that may be replayed: from one of the operator's folders, uploaded or synthetic. */
export interface TraceFile {
  name: string;
  /** it is uploaded or synthetic, and may be replaced */
  isOwn: boolean;
}

export interface SyntheticTrace {
  sessions: number;
  hours: number;
  /** how long people think between cells, as a multiple of what is usual */
  pauses: number;
}

/** What `nbos trace check` says. */
export interface TraceCheck {
  usable: boolean;
  sessions: number;
  cells: number;
  hours: number;
  findings: readonly { severity: string; message: string; count: number; first: string }[];
}
