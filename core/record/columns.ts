import { DELAY_STEPS, type DelayStep, RUN_STEPS, type RunStep } from '../cell-step-names.ts';

/**
 * The columns of every report, in order: name, kind and meaning. `npm run docs` writes them to
 * docs/reference/columns.md.
 */

/** The type of the values in a report's column. */
export type ColumnKind = 'text' | 'integer' | 'number';
/** The name, value type and description of one column of a CSV report. */
export interface ReportColumn {
  readonly name: string;
  readonly kind: ColumnKind;
  readonly meaning: string;
  /**
   * set if reports of an earlier version lack this column; readers then treat its values as
   * empty
   */
  readonly isNew?: true;
}

/** Units of columns; a share is 0 … 1, '' is a count, a ratio or a text. */
export type ColumnUnit =
  | 'ms'
  | 'MB'
  | 'thousandths'
  | 'GPUs'
  | 'GPU-hours'
  | 'hours'
  | 'minutes'
  | 'kWh'
  | 'share'
  | '$'
  | '';

/**
 * Maps a column name's suffix to its unit, longer suffixes first. A few whole names are listed too.
 */
const UNITS: readonly (readonly [ending: RegExp, unit: ColumnUnit])[] = [
  [/(^|_)ms$/, 'ms'],
  [/(^|_)mb$/, 'MB'],
  [/_kwh$/, 'kWh'],
  [/_millis$/, 'thousandths'],
  [/(^|_)gpu_hours$/, 'GPU-hours'],
  [/(^|_)hours$/, 'hours'],
  [/_minutes$/, 'minutes'],
  [/(^|_)gpus$/, 'GPUs'],
  [/(^|_)share$|^utilization$|^margin$/, 'share'],
  [/(^|_)(cost|revenue)$/, '$'],
];

/**
 * The unit of a column or measure. It follows from the name alone, so that a name means the same
 * unit in every file.
 */
export function unitOf(name: string): ColumnUnit {
  return UNITS.find(([ending]) => ending.test(name))?.[1] ?? '';
}

function text(name: string, meaning: string): ReportColumn {
  return { name, kind: 'text', meaning };
}
function integer(name: string, meaning: string): ReportColumn {
  return { name, kind: 'integer', meaning };
}
function number(name: string, meaning: string): ReportColumn {
  return { name, kind: 'number', meaning };
}

const STEP_MEANINGS: Record<DelayStep | RunStep, string> = {
  gateway: 'latency from the client to the scheduler',
  queue: 'waiting for GPUs, or for earlier work of the same kernel',
  provisioning: 'waiting for a host that is being provisioned',
  container_start: 'waiting for a container to start, cold or prewarmed',
  migration:
    'waiting for the Raft commits that move a copy of the kernel to another host, without the time to start its container or read its variables',
  state_read: 'reading saved variables or a data set from the store',
  election: "time for the kernel's copies to agree which one runs the cell",
  device_load: 'starting CUDA and loading the model onto the GPU',
  lost: 'run time and preparation lost to a fault or an out-of-memory error',
  run: "time that the cell's code ran, without the time that it was paused",
  suspended:
    'time that the scheduler kept the cell paused, or that its allocations waited for GPU memory',
  device_unload: 'moving the model off the GPU',
  state_commit: "replicating or storing the variables before the cell's reply",
  reply: 'latency of the reply to the client',
};

function stepColumns(steps: readonly (DelayStep | RunStep)[]): ReportColumn[] {
  return steps.map((step) => integer(`${step}_ms`, STEP_MEANINGS[step]));
}

export const CELL_COLUMNS: readonly ReportColumn[] = [
  text('session_id', 'session, as in the trace'),
  integer('cell_index', 'number of the cell in its session, from 0'),
  integer('submit_ms', 'when the client submitted the cell in this run'),
  integer('duration_ms', 'run time in the trace'),
  integer('cpu_millis', 'CPU requested, in thousandths of a core'),
  integer('memory_mb', 'RAM that the cell requested'),
  number('gpus', 'GPUs asked for'),
  integer('vram_mb', 'GPU memory asked for'),
  text('status', 'completed, aborted, rejected or unfinished'),
  text('reason', 'why the cell started when it did, as one of the reason codes below'),
  integer('warmup', '1 if the cell was submitted in the first warmupMs of the run'),
  integer(
    'immediate',
    '1 if the cell got GPUs at once, without waiting for the queue, a migration, a container or a new host',
  ),
  integer(
    'reused',
    "1 if the cell ran in the same replica (or container) as its kernel's previous cell",
  ),
  integer('attempts', 'attempts to run the cell, at least 1'),
  integer(
    'migrations',
    'times that the kernel, or one replica of it, moved to another host so that the cell could run',
  ),
  integer('host', 'number of the host that ran the cell; -1 if it never ran'),
  integer('replica', 'which copy of the kernel ran the cell; -1 if it never ran'),
  integer(
    'delay_ms',
    "wait from submission until the cell's code starts (the interactivity delay)",
  ),
  integer('tct_ms', 'time from submission until the reply (the task completion time)'),
  ...stepColumns(DELAY_STEPS),
  ...stepColumns(RUN_STEPS),
  number(
    'slowdown',
    'time from submission to reply (tct_ms) / duration_ms; empty for a duration of 0',
  ),
  text('user_id', 'user, as in the trace'),
  text('job_id', "id of the cell's job in the trace; empty if the trace names no job for the cell"),
  {
    ...text(
      'gpu_ids',
      "numbers (from 0, separated by spaces) of the host's GPUs on which the cell last ran; empty if none or unknown",
    ),
    isNew: true,
  },
  ...[
    integer(
      'start_ms',
      'when the code of the cell started, submit_ms + delay_ms; empty if it never ran',
    ),
    integer('end_ms', 'when the cell was answered, submit_ms + tct_ms; empty if it is unfinished'),
    integer(
      'recorded_wait_ms',
      "how long the job waited on the real cluster, according to the trace's log; empty if unknown",
    ),
  ].map((column) => ({ ...column, isNew: true as const })),
];

export const SESSION_COLUMNS: readonly ReportColumn[] = [
  text('session_id', 'session, as in the trace'),
  text('user_id', 'user, as in the trace'),
  integer('start_ms', 'when the session opened'),
  integer('end_ms', 'when the session closed in this run; empty if it was still open at the end'),
  number('gpus', "GPUs that the session's kernel requests"),
  integer('cells', 'cells submitted'),
  integer('completed', 'cells completed'),
  integer(
    'moves',
    'times that a copy of the kernel moved to another host, to run a cell or to empty a host',
  ),
  number('demanded_gpu_hours', 'requested GPUs × hours that the session was open'),
  number('busy_gpu_hours', 'GPUs × run time, summed over the cells of the session'),
  number('busy_share', 'busy_gpu_hours / demanded_gpu_hours'),
  integer('delay_sum_ms', "total time that the session's cells waited to start"),
  integer('delay_max_ms', 'longest time that a cell of the session waited to start'),
  integer('tct_sum_ms', 'time from submission to reply, summed over the cells of the session'),
  integer('lost_ms', 'run time lost to faults'),
];

export const HOST_COLUMNS: readonly ReportColumn[] = [
  integer('host', 'number of the host'),
  text('host_type', "the host's type"),
  number('gpus', "number of the host's GPUs"),
  integer('requested_ms', 'when the host was requested'),
  integer('up_ms', 'when the host came up; empty if it never did'),
  integer('end_ms', 'when the host was released or lost; empty if it was still up at the end'),
  text('end', "the host's final state: up, released, lost or failed"),
  number('provisioned_gpu_hours', 'GPUs of the host × hours that it was up'),
  number('bound_gpu_hours', 'GPU-hours held by running cells'),
  number('utilization', 'bound_gpu_hours / provisioned_gpu_hours'),
  integer('executions', 'cells that ran on the host'),
  integer('replicas_max', 'most kernel copies on the host at once'),
];

export const TIMELINE_COLUMNS: readonly ReportColumn[] = [
  integer('time_ms', 'moment of the sample, after all events before it'),
  integer('hosts', 'hosts that are up'),
  integer('hosts_pending', 'hosts that are being provisioned'),
  number('provisioned_gpus', 'GPUs of the hosts that are up'),
  number('allocated_gpus', 'GPUs allocated to reservations and running cells'),
  number('bound_gpus', 'GPUs that running cells hold'),
  number('demanded_gpus', 'GPUs of all open sessions'),
  number(
    'subscribed_gpus',
    'total GPUs that kernels request; a kernel with copies on three hosts counts three times',
  ),
  number(
    'subscription_ratio',
    'oversubscription: subscribed_gpus / (provisioned_gpus × replicas per kernel)',
  ),
  number(
    'subscription_limit',
    "current limit on oversubscription: a host gets no new kernel that would raise the host's subscription_ratio above it. The limit is a moving average of the ratio of demanded GPUs to busy GPUs",
  ),
  integer('sessions_open', 'open sessions'),
  integer('executions_running', 'cells that hold GPUs'),
  integer('executions_waiting', 'cells that wait for GPUs'),
  integer('placements_waiting', 'kernels that wait for a host'),
  integer('prewarmed_containers', 'idle containers that were started in advance'),
  number('oracle_gpus', 'GPUs that would be in use if no cell ever waited'),
  integer(
    'oracle_hosts',
    'hosts that would be needed if no cell ever waited, assuming that all are of the first type in the option hostTypes',
  ),
];

/** Each sample has a row for each GPU, and a row with `host` -1 for what belongs to no GPU. */
export const GPU_COLUMNS: readonly ReportColumn[] = [
  integer('time_ms', 'time of the sample; events at exactly this time show in the next sample'),
  integer('host', "number of the host; -1 in each sample's last row, which describes the queue"),
  integer('gpu', 'number of the GPU on its host, from 0; -1 in the row that describes the queue'),
  integer('total_mb', "the GPU's memory; 0 if unknown"),
  integer('running_mb', 'memory of processes that run a cell, or compute between cells'),
  integer('idle_mb', 'memory of idle processes'),
  integer('waiting_mb', 'memory of processes whose cell waits or is suspended'),
  integer('outside_mb', 'memory of programs outside NotebookOS, and of the driver'),
  integer(
    'reserved_mb',
    'memory that is assigned to a cell, as with a whole GPU, but not known to be used',
  ),
  integer('free_mb', "the GPU's free memory; 0 on a GPU that is out of service"),
  integer('parked_mb', 'memory that idle processes have moved from this GPU to RAM'),
  integer(
    'queued_mb',
    'total GPU memory that waiting cells need, as far as it is known; given only in the rows for the whole cluster, where host is -1',
  ),
  number(
    'load_gpus',
    "sum of the shares of the GPU's time that its running cells would use alone; above 1 they slow each other; empty if a share is not measured",
  ),
  integer('running_cells', 'cells and other work that run on the GPU'),
  integer(
    'waiting_cells',
    'number of cells that wait for GPUs; given only in the rows for the whole cluster, where host is -1',
  ),
  integer(
    'new_oom_errors',
    'out-of-memory errors since the previous sample; given only in the rows for the whole cluster, where host is -1',
  ),
];

export const EVENT_COLUMNS: readonly ReportColumn[] = [
  integer('time_ms', 'time of the event'),
  text(
    'event',
    'host-up, host-down, allocate, release, bind, unbind, wait, keep, refuse, migrate, start, suspend, resume, reply, reject, replica-lost',
  ),
  integer('host', 'host concerned; -1 for none'),
  text('session_id', 'session concerned; empty for none'),
  integer('cell_index', 'cell concerned; -1 for none'),
  number('gpus', 'number of GPUs that the event concerns'),
  text('detail', "the event's reason or kind"),
];

const PERCENTILES = [50, 90, 95, 99] as const;

/**
 * GPU-hours and money count until `done_ms`, when a policy has done the whole work of the trace: so
 * policies are compared for the same work, and a slow one pays for the time that it needs longer.
 * `trace_end_` columns count until the trace ends, when a slow policy has done less.
 */
export const SUMMARY_COLUMNS: readonly ReportColumn[] = [
  text('trace', 'name of the trace'),
  text('policy', 'name of the scheduling policy'),
  integer('seed', 'random seed'),
  integer('replicas', 'copies of each kernel'),
  integer('hosts_max', 'upper limit on the number of hosts'),
  integer(
    'trace_end_ms',
    'time at which the trace would end if no cell had to wait, or the time of --until if that is earlier',
  ),
  integer(
    'done_ms',
    'when every cell was answered and every session closed, or --until if that is earlier',
  ),
  integer('makespan_ms', 'from the first submission to the last reply'),
  integer('sessions', 'sessions opened'),
  integer('cells', 'cells submitted'),
  integer('completed', 'cells completed'),
  integer('aborted', 'cells aborted by faults'),
  integer('rejected', 'cells rejected'),
  integer('unfinished', 'cells not finished at the end of the run'),
  number(
    'provisioned_gpu_hours',
    'GPU-hours of all hosts while they were up, counted until the run ends (done_ms)',
  ),
  number(
    'allocated_gpu_hours',
    'GPU-hours allocated to reservations and running cells, counted until the run ends (done_ms)',
  ),
  number(
    'bound_gpu_hours',
    'GPU-hours held by running cells, counted until the run ends (done_ms)',
  ),
  number('busy_gpu_hours', 'GPUs × run time of the cells, at the speed at which they ran'),
  number(
    'demanded_gpu_hours',
    'GPU-hours requested by sessions while they were open, counted until the run ends (done_ms)',
  ),
  number('oracle_gpu_hours', 'total work in the trace: GPUs × run time of all its cells'),
  number(
    'oracle_host_gpu_hours',
    'lower bound on the GPU-hours of hosts. It assumes that no cell waits, that all hosts are of the fastest type, and that each host is up only while it is needed',
  ),
  number(
    'trace_end_provisioned_gpu_hours',
    'GPU-hours of the hosts that were up, counted only until the trace ends (trace_end_ms)',
  ),
  number(
    'trace_end_busy_gpu_hours',
    'GPUs × run time of the cells, counted only until the trace ends (trace_end_ms)',
  ),
  number(
    'trace_end_cost',
    'what the provider pays, counted only until the trace ends (trace_end_ms)',
  ),
  number('utilization', 'GPU-hours held by running cells / GPU-hours of the hosts that were up'),
  number('immediate_share', 'share of completed cells that got GPUs at the first attempt'),
  number(
    'reuse_share',
    "share of completed cells, except each session's first, that ran in the same replica or container as the previous cell",
  ),
  integer(
    'migrations',
    'times that a kernel, or one replica of it, moved to another host so that a cell could run',
  ),
  integer(
    'drain_migrations',
    'times that a kernel, or one replica of it, moved off a host so that the host could be released',
  ),
  integer('failed_migrations', 'migrations that failed'),
  integer('cold_starts', 'containers that had to be started from scratch'),
  integer('warm_starts', 'containers used that had been started in advance'),
  integer('scale_outs', 'hosts that the autoscaler requested'),
  integer('scale_ins', 'hosts released'),
  integer('hosts_lost', 'hosts lost to faults'),
  integer('hosts_peak', 'most hosts up at once'),
  number(
    'subscription_ratio_mean',
    'mean oversubscription of GPUs (subscription_ratio in timeline.csv) over time, until done_ms',
  ),
  number('subscription_ratio_max', 'highest oversubscription of GPUs'),
  ...PERCENTILES.map((p) =>
    number(`delay_p${p}_ms`, `wait for a cell to start, ${p}th percentile`),
  ),
  number('delay_mean_ms', 'wait for a cell to start, mean'),
  ...PERCENTILES.map((p) =>
    number(`tct_p${p}_ms`, `time from submission to reply, ${p}th percentile`),
  ),
  number('tct_mean_ms', 'time from submission to reply, mean'),
  number(
    'slowdown_p50',
    "median of a cell's time from submission to reply / its run time in the trace",
  ),
  number(
    'slowdown_p99',
    "99th percentile of a cell's time from submission to reply / its run time in the trace",
  ),
  ...[...DELAY_STEPS, ...RUN_STEPS].map((step) =>
    number(`${step}_mean_ms`, `${STEP_MEANINGS[step]}: mean over completed cells`),
  ),
  number('delay_p50_1gpu_ms', 'delay of cells of at most 1 GPU, median'),
  number('delay_p50_4gpu_ms', 'delay of cells of more than 1 and at most 4 GPUs, median'),
  number('delay_p50_8gpu_ms', 'delay of cells of more than 4 GPUs, median'),
  number('lost_gpu_hours', 'GPU-hours of run time lost to faults'),
  number('host_hours', 'hours for which hosts were up, summed over all hosts, until done_ms'),
  number(
    'cost',
    'what the provider pays: host-hours × price of their type, booting included, until done_ms',
  ),
  number(
    'revenue',
    'what users pay: the user price for each GPU-hour of running cells, plus the standby rate for each hour of a standby replica. Under the policy `reservation`, they pay only the user price, but for every allocated GPU-hour',
  ),
  number('margin', '(revenue - cost) / revenue'),
  ...[
    number('waited_hours', 'start_wait_hours + suspended_hours'),
    number(
      'worst_user_waited_hours',
      'waited_hours of the user who waited most, or of a session if the trace has no users',
    ),
    number('over_5s_share', 'share of completed cells that waited over 5 s to start'),
    integer(
      'state_losses',
      'times that a user came back to run a cell, and found the kernel stopped and its variables lost',
    ),
    number(
      'rerun_gpu_hours',
      'GPU-hours to rerun the cells (up to rerunLongestMs each) of kernels that lost their variables; not part of any other sum',
    ),
    number(
      'paid_gpu_hours',
      'provisioned_gpu_hours + booting_gpu_hours; savings are computed from this column',
    ),
    number('booting_gpu_hours', 'GPU-hours of hosts between their request and being up'),
    number('fragment_gpu_hours', 'GPU-hours of free GPUs on partly used hosts'),
    number(
      'standby_gpu_hours',
      'GPU-hours of idle hosts that cannot be released, because no other host can take the kernel replicas on them',
    ),
    number('buffer_gpu_hours', 'GPU-hours of idle hosts, except those in standby_gpu_hours'),
    integer(
      'knows_future',
      '1 if the policy is told how long cells will run or how much memory they will take, else 0',
    ),
    number('delay_p999_ms', 'wait for a cell to start, 99.9th percentile'),
    integer(
      'parkings',
      "times that an idle process's GPU memory was moved to RAM for another kernel's cell",
    ),
    integer(
      'restarts',
      "idle processes ended to free GPUs or host memory for another kernel's cell",
    ),
    integer('rebuilt_cells', 'cells that began in a new process, loaded from saved variables'),
    integer(
      'own_card_waits',
      'cells that waited for the particular GPUs that their process is tied to',
    ),
    integer(
      'suspensions',
      "times that a running cell was suspended for another, or by a policy's action",
    ),
    number('start_wait_hours', 'total time that cells waited to start'),
    number('suspended_hours', 'time that cells were suspended after their start, added up'),
    number(
      'worst_user_start_wait_hours',
      'for the user who waited most in total: hours spent waiting for cells to start',
    ),
    number(
      'worst_user_suspended_hours',
      "for the user who waited most in total: hours for which that user's cells were paused",
    ),
    number(
      'work_gpu_hours',
      'work done: GPUs × run time of the cells, converted to the speed of the machine on which the trace was recorded',
    ),
    number(
      'trace_end_work_gpu_hours',
      'work done (work_gpu_hours), counted only until the trace ends (trace_end_ms)',
    ),
    number(
      'energy_kwh',
      'energy of the hosts; empty unless hostTypes have idleWatts and busyWatts',
    ),
    integer('user_days', 'days of the trace on which a user submits a cell, added up over users'),
    number('daily_wait_minutes', 'minutes waited per user and day: waited_hours × 60 / user_days'),
    number('worst_user_daily_wait_minutes', 'the highest daily_wait_minutes of any user'),
    integer('delay_max_ms', 'longest time that a cell waited to start'),
    number(
      'daily_lost_minutes',
      'minutes lost per user and day: waiting for cells to start or reply, suspension, slowdown and repeated cells',
    ),
    number('worst_user_daily_lost_minutes', 'the highest daily_lost_minutes of any user'),
    number(
      'slowed_hours',
      'run time that other cells on shared GPUs added to completed cells; not part of busy_gpu_hours',
    ),
    integer(
      'oom_errors',
      'times that a cell ran out of memory on a shared GPU; simulated cells whose batch is too large for any GPU are not counted',
    ),
    integer('gpu_moves', 'idle processes restarted on another GPU, to get away from a long cell'),
    integer(
      'wait_max_ms',
      'longest wait of one cell, completed or not: its time until the first start plus its suspensions',
    ),
  ].map((column) => ({ ...column, isNew: true as const })),
];

/** Every report of a run folder, by file name. */
export const REPORTS = {
  'cells.csv': CELL_COLUMNS,
  'sessions.csv': SESSION_COLUMNS,
  'hosts.csv': HOST_COLUMNS,
  'timeline.csv': TIMELINE_COLUMNS,
  'gpus.csv': GPU_COLUMNS,
  'events.csv': EVENT_COLUMNS,
  'summary.csv': SUMMARY_COLUMNS,
} as const;
export type ReportName = keyof typeof REPORTS;

/** Reports that a run writes unless told otherwise: all but events.csv. */
export const DEFAULT_REPORTS: readonly ReportName[] = [
  'cells.csv',
  'sessions.csv',
  'hosts.csv',
  'timeline.csv',
  'gpus.csv',
  'summary.csv',
];
