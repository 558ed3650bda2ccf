import { DELAY_REASONS } from '../../core/delay-reasons.ts';
import {
  type DashboardDefinition,
  graphPanel,
  logsPanel,
  logTablePanel,
  stackedPanel,
  statPanel,
  tablePanel,
} from './panels.ts';

/** This file defines the Grafana dashboards for NotebookOS's metrics and logs. */

const LINES = '{service_name="nbos"}';
const IN_USE = 'nbos_gpu_memory_bytes{state!~"free|reserved"}';
const rate = (metric: string): string => `rate(${metric}[$__rate_interval])`;
const percentile = (share: number, metric: string): string =>
  `histogram_quantile(${share}, sum by (le) (${rate(`${metric}_bucket`)}))`;

const CLUSTER: DashboardDefinition = {
  name: 'cluster',
  title: 'GPUs and people',
  description: 'Who holds GPU memory, who waits and why, and what rented machines cost.',
  panels: [
    statPanel(
      { title: 'GPU memory in use', description: 'On all GPUs in service', unit: 'bytes' },
      `sum(${IN_USE})`,
    ),
    statPanel(
      { title: 'GPU memory free', description: 'Idle notebooks can give up more.', unit: 'bytes' },
      'sum(nbos_gpu_memory_bytes{state="free"})',
    ),
    statPanel(
      { title: 'Cells running', description: 'Cells that hold GPUs' },
      'nbos_cells_running',
    ),
    statPanel(
      { title: 'Cells waiting', description: 'Waiting for GPUs or their memory' },
      'nbos_cells_waiting',
    ),
    statPanel(
      { title: 'Parked', description: 'Idle notebooks whose GPU memory is in RAM' },
      'nbos_kernels_parked',
    ),
    statPanel(
      {
        title: 'Out of memory',
        description: 'Cells that failed for lack of GPU memory, in the selected time range',
      },
      'round(increase(nbos_gpu_out_of_memory_total[$__range]))',
    ),
    stackedPanel(
      {
        title: 'GPU memory by state',
        description:
          'Reserved memory is unused, but leased to one cell or notebook. Parked and queued memory is on no GPU.',
        unit: 'bytes',
      },
      ['sum by (state) (nbos_gpu_memory_bytes{state!="free"})', '{{state}}'],
      ['nbos_gpu_parked_bytes', 'parked in RAM'],
      ['nbos_gpu_queued_bytes', 'queued'],
    ).span(12),
    stackedPanel(
      {
        title: 'GPU memory by user',
        description: 'Held by their notebooks and jobs',
        unit: 'bytes',
      },
      ['nbos_user_gpu_memory_bytes', '{{user}}'],
    ).span(12),
    graphPanel(
      {
        title: 'Memory in use by GPU',
        description: 'With programs outside NotebookOS',
        unit: 'bytes',
      },
      [`sum by (host, gpu) (${IN_USE})`, '{{host}}:{{gpu}}'],
    ),
    graphPanel(
      { title: 'Making room', description: 'Events in the last hour' },
      ['increase(nbos_parkings_total[1h])', 'notebooks parked'],
      ['increase(nbos_suspensions_total[1h])', 'cells suspended'],
      ['increase(nbos_gpu_out_of_memory_total[1h])', 'out-of-memory errors'],
    ),
    graphPanel(
      {
        title: 'Host RAM',
        description: 'Parked notebooks need RAM. When it runs short, idle notebooks hibernate.',
        unit: 'bytes',
      },
      ['nbos_host_memory_available_bytes', '{{host}}: available'],
      ['nbos_host_memory_bytes', '{{host}}: total'],
    ),
    graphPanel(
      {
        title: 'Waiting now',
        description: 'Cells queued for GPUs, and all waiting cells by reason',
      },
      ['nbos_cells_waiting', 'queued for GPUs'],
      ['nbos_cells_waiting_for_memory', 'queued for room on a shared GPU'],
      ['nbos_cells_pending', '{{reason}}'],
    ),
    graphPanel(
      { title: 'Longest wait', description: 'Of a cell that still waits for GPUs', unit: 's' },
      ['nbos_cells_longest_wait_seconds', 'longest wait'],
    ),
    graphPanel(
      { title: 'Delay', description: 'From submission until user code starts', unit: 's' },
      [percentile(0.5, 'nbos_cell_delay_seconds'), 'median'],
      [percentile(0.95, 'nbos_cell_delay_seconds'), 'p95'],
      [percentile(0.99, 'nbos_cell_delay_seconds'), 'p99'],
    ),
    graphPanel(
      {
        title: 'Reasons',
        description: Object.entries(DELAY_REASONS)
          .map(([reason, meaning]) => `* **${reason}**: ${meaning}`)
          .join('\n'),
        unit: 'cpm',
      },
      [`60 * sum by (reason) (${rate('nbos_cells_total')})`, '{{reason}}'],
    ).span(16),
    tablePanel(
      {
        title: 'GPU-hours by user',
        description: 'Used by cells in the selected time range',
        unit: 'h',
      },
      'sort_desc(sum by (user) (increase(nbos_user_gpu_seconds_total[$__range])) / 3600)',
      'GPU-hours',
    ),
    graphPanel(
      {
        title: 'Notebooks and jobs',
        description: 'Open notebooks, and unfinished jobs and terminals',
      },
      ['nbos_kernels', 'kernels'],
      ['nbos_kernels_asleep', 'hibernated'],
      ['count(nbos_user_kernels)', 'users'],
      ['nbos_jobs', 'jobs: {{state}}'],
    ),
    graphPanel({ title: 'Rented machines', description: 'Machines that the site pays for' }, [
      'nbos_rented_machines',
      '{{state}}',
    ]),
    graphPanel(
      {
        title: 'Hourly cost of rented machines',
        description:
          'By the prices of hostTypes or hostPricePerHour. Servers of your own are not priced.',
      },
      ['nbos_rented_price_per_hour', 'cost'],
    ),
  ],
};

const HEALTH: DashboardDefinition = {
  name: 'health',
  title: 'health and logs',
  description: 'For operators: what to look at when the system is slow or an alert fires.',
  texts: [{ name: 'kernel', label: 'Kernel' }],
  panels: [
    graphPanel(
      { title: 'Hosts', description: 'Registered hosts include released and drained ones.' },
      ['nbos_hosts', 'registered'],
      ['nbos_hosts_up', 'in service'],
      ['nbos_hosts_wanted', 'wanted'],
      ['sum(nbos_host_lost)', 'lost'],
      ['sum(nbos_host_absent) or vector(0)', 'absent since the start'],
      ['sum(nbos_host_reaches_standby) or vector(0)', 'reach a standby gateway'],
    ),
    graphPanel(
      { title: 'Whole GPUs', description: 'A GPU counts as bound while any cell runs on it.' },
      ['nbos_gpus', 'in service'],
      ['nbos_gpus_committed', 'bound to cells'],
      ['sum(nbos_host_gpus_unfit)', 'failed, or used by another program'],
      ['sum(nbos_host_driver_unreadable)', 'hosts that cannot read their driver'],
    ),
    graphPanel(
      {
        title: 'Replicas',
        description: 'Moves and losses in the last hour, and kernels that cannot run a cell now',
      },
      ['increase(nbos_migrations_total[1h])', 'replicas moved'],
      ['increase(nbos_hosts_lost_total[1h])', 'hosts lost'],
      ['nbos_kernels_without_majority', 'kernels without quorum'],
    ),
    graphPanel(
      {
        title: 'Gateway: CPU',
        description: 'At 100 % of a core the gateway responds slowly.',
        unit: 'percentunit',
      },
      [rate('process_cpu_seconds_total{job="nbos"}'), 'of a core'],
    ),
    graphPanel(
      { title: 'Gateway: memory', description: 'Resident memory of the process', unit: 'bytes' },
      ['process_resident_memory_bytes{job="nbos"}', 'memory'],
    ),
    graphPanel(
      {
        title: 'Gateway: event loop',
        description: 'Since the start: duration of iterations, and timer delay',
        unit: 's',
      },
      ['nbos_loop_turn_seconds{percentile="99.9"}', 'iteration, p99.9'],
      ['nbos_loop_late_seconds{percentile="99.9"}', 'timer delay, p99.9'],
    ),
    graphPanel({ title: 'Requests', description: 'Per second, by HTTP status', unit: 'reqps' }, [
      `sum by (status) (${rate('nbos_http_requests_total')})`,
      '{{status}}',
    ]),
    graphPanel(
      { title: 'Client messages', description: 'Per second, through WebSockets', unit: 'cps' },
      [`sum by (direction) (${rate('nbos_websocket_messages_total')})`, '{{direction}}'],
      ['nbos_websocket_connections', 'open connections'],
    ),
    graphPanel(
      {
        title: 'Refused',
        description: 'Per hour: requests without a valid token, hosts without a valid key',
      },
      ['sum(increase(nbos_http_refused_total[1h])) or vector(0)', 'requests'],
      ['increase(nbos_links_refused_total[1h])', 'agent connections'],
    ),
    graphPanel(
      {
        title: 'Agents: event loop delay',
        description: 'Timer delay; beyond 1 s a host seems lost',
        unit: 's',
      },
      ['nbos_host_loop_late_seconds', '{{host}}'],
    ),
    graphPanel(
      {
        title: 'Agents: disk sync',
        description: 'Longest sync of the logs; cells wait for it',
        unit: 's',
      },
      ['nbos_host_sync_seconds', '{{host}}'],
    ),
    graphPanel(
      {
        title: 'Agents: memory',
        description: "Of the agent's process, without kernels",
        unit: 'bytes',
      },
      ['nbos_host_agent_memory_bytes', '{{host}}'],
    ),
    graphPanel(
      { title: 'Free disk', description: 'A full disk stops replicas.', unit: 'bytes' },
      ['nbos_host_disk_free_bytes', '{{host}}'],
      ['nbos_disk_free_bytes', '{{disk}}'],
    ),
    graphPanel(
      { title: 'Stopped replicas', description: 'For example, because of a full disk' },
      ['nbos_host_replicas_stopped', '{{host}}'],
      ['nbos_host_failing', '{{host}}: 1 if it cannot start kernels'],
    ),
    graphPanel(
      {
        title: 'Store: lag',
        description: 'How long state has been waiting for upload. Until then it is on hosts only.',
        unit: 's',
      },
      ['nbos_store_lag_seconds', 'longest'],
    ),
    graphPanel(
      {
        title: 'Store: pending bytes',
        description: 'State that the store does not have yet',
        unit: 'bytes',
      },
      ['nbos_store_unsaved_bytes', 'bytes'],
    ),
    graphPanel({ title: 'Store: pending kernels', description: 'Kernels with pending uploads' }, [
      'nbos_store_unsaved_kernels',
      'kernels',
    ]),
    graphPanel({ title: 'Store: losses', description: 'Times that lost state was saved again' }, [
      'nbos_host_store_losses',
      '{{host}}',
    ]),
    graphPanel({ title: 'Variables', description: 'Awake kernels, by save status' }, [
      'nbos_kernels_saving',
      '{{state}}',
    ]),
    graphPanel({ title: 'Outcomes', description: 'Cells per minute, by outcome', unit: 'cpm' }, [
      `60 * sum by (status) (${rate('nbos_cells_total')})`,
      '{{status}}',
    ]),
    graphPanel(
      { title: 'Completion time', description: 'From submission until the reply', unit: 's' },
      [percentile(0.5, 'nbos_cell_completion_seconds'), 'median'],
      [percentile(0.95, 'nbos_cell_completion_seconds'), 'p95'],
    ),
    logsPanel(
      { title: 'Warnings and errors', description: 'From the gateway and the agents' },
      `${LINES} | json | level=~"warn|error" | line_format "{{.part}} {{.level}} {{.msg}} {{.err_message}}"`,
    ),
    logTablePanel(
      {
        title: 'Notebooks that ran cells',
        description: 'Click a row to show the log of that notebook below.',
      },
      `sum by (notebook, user, kernel) (count_over_time(${LINES} |= "a cell ended" | json [$__range]))`,
      'cells',
      'kernel',
    ).span(24),
    logsPanel(
      {
        title: 'Kernel log',
        description:
          'From the gateway and the hosts. Choose a notebook above, or enter a kernel id at the top.',
      },
      `${LINES} |= "$kernel" | json | kernel=~"$kernel.*" | line_format "{{.part}} {{.level}} {{.msg}} {{.err_message}}"`,
    ),
  ],
};

/** All Grafana dashboards. `npm run dashboards` writes one JSON file for each. */
export const GRAFANA_DASHBOARDS: readonly DashboardDefinition[] = [CLUSTER, HEALTH];
