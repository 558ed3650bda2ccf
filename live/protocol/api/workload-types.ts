/**
 * Workloads: traces that are replayed against a system as if by its users. The gateway keeps the
 * list. Each has its own player process, which reports once a second and gets its orders in the
 * response. docs/reference/http-api.md lists the routes.
 */

/** Number of time columns in a workload's charts, from its start to a little after its end. */
export const CHART_COLUMNS = 240;

/** One session's row in the timeline chart of a replayed workload. */
export interface SessionTimelineRow {
  /** the session's state in each time slice of the chart so far, one letter of `SESSION_STATE_LETTERS` each */
  letters: string;
  /** id of the session's kernel; '' until the kernel is created */
  kernel: string;
  /** the latest reason given for a wait of one of the session's cells; '' if there was none */
  reason: string;
  /** host that ran the session's latest cell; '' if unknown */
  host: string;
}

/** The character that stands for each session state in a workload's timeline chart. */
export const SESSION_STATE_LETTERS = {
  away: ' ',
  thinking: '.',
  waiting: 'w',
  running: 'r',
  /** the session's cell ran on a different host than its previous cell */
  moved: 'm',
} as const;

export interface CellOutcomeCounts {
  ok: number;
  error: number;
  /** number of cells that never got a reply */
  lost: number;
}

/** The comparison of a finished workload with its simulation. */
export interface SimulationComparison {
  /** a prose summary of the table that compares the live run with its simulation */
  words: string;
  heads: readonly string[];
  rows: readonly (readonly string[])[];
}

export type WorkloadOutcome = 'done' | 'stopped' | 'failed';

/** A progress report to the gateway from a player, the process that replays a workload. */
export interface ReplayProgressReport {
  /** identifies the process that replays the workload, as HOSTNAME/PID */
  player: string;
  /** true in the first report, which claims the workload's name */
  isFirst: boolean;
  /** display name of the trace that is being replayed */
  trace: string;
  speed: number;
  /** the workload's clock in ms: real time multiplied by the speed, even if the cells lag behind */
  atMs: number;
  /** how much of the trace all sessions have played, and its length; absent before 0.9.0 */
  played?: { ms: number; totalMs: number } | undefined;
  /** warnings, such as why cells have failed; absent before 0.9.0 */
  notes?: readonly string[] | undefined;
  /** time on the workload's clock at which the charts' time axis ends */
  endMs: number;
  cells: CellOutcomeCounts & { total: number };
  sessions: { total: number; open: number };
  /** mean number of GPUs running this workload's cells, in each time slice of the chart so far */
  live: readonly number[];
  /** busy GPUs per time slice in a simulation of this trace on this cluster; empty without one */
  simulated: readonly number[];
  /** timeline rows that have changed since the previous report, by session id */
  rows: Readonly<Record<string, SessionTimelineRow>>;
  /** how the replay ended; present only in the final report */
  outcome?:
    | { state: WorkloadOutcome; reason: string; comparison?: SimulationComparison | undefined }
    | undefined;
}

/**
 * The gateway's response to a progress report. It tells the process that replays a workload how
 * fast to run, and whether to pause or stop.
 */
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
  /**
   * The cluster's scheduling policy and options, with which the replay process simulates the same
   * trace. Sent only in the response to the first progress report.
   */
  system?: { policy: string; config: Readonly<Record<string, unknown>> };
}

/** The state and progress of one replay of a trace, as the gateway lists it. */
export interface Workload extends Omit<ReplayProgressReport, 'rows' | 'isFirst' | 'outcome'> {
  name: string;
  /** `starting`: the replay process has not reported yet; `stopping`: notebooks are being closed */
  state: 'starting' | 'running' | 'stopping' | WorkloadOutcome;
  isPaused: boolean;
  /** why the workload has failed, or '' */
  reason: string;
  startedAt: string;
  comparison?: SimulationComparison | undefined;
  /** timeline rows by session id; included only when a single workload is requested */
  rows?: Readonly<Record<string, SessionTimelineRow>>;
  /** the report and CSV files that can be downloaded; included like `rows` */
  files?: readonly string[];
}

/** Body of the request that starts replaying a trace. */
export interface StartWorkloadRequest {
  name: string;
  /** which trace to play, by its name in the list of traces */
  trace: string;
  speed: number;
  /** what becomes of cells that need more GPUs than a host has; `error` when left out */
  oversize?: OversizeHandling;
  /** GB that each notebook allocates on a real GPU; by default what the trace says */
  modelGb?: number;
}

/**
 * What to do with cells that need more GPUs than a host has. `error` refuses the trace, `drop`
 * omits those cells, and `clip` gives them one whole host.
 */
export type OversizeHandling = 'error' | 'drop' | 'clip';

/** Body of the request that changes a running replay's speed, or pauses or stops the replay. */
export interface ChangeWorkloadRequest {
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

/** Parameters for generating a synthetic trace. */
export interface SyntheticTraceRequest {
  sessions: number;
  hours: number;
  /** factor that scales the simulated users' think time between cells; 1 is the usual time */
  pauses: number;
  /** `sessions` students follow one lesson on each day of `hours` */
  profile?: 'class-lesson';
}

/** The result of validating a trace with `nbos trace check`. */
export interface TraceCheck {
  usable: boolean;
  sessions: number;
  cells: number;
  hours: number;
  findings: readonly {
    severity: string;
    message: string;
    hint?: string;
    count: number;
    first: string;
  }[];
}
