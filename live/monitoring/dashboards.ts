import { REASONS } from '../../core/reasons.ts';
import { type Board, graph, logs, logTable, number, table } from './panels.ts';

/** This file defines the Grafana dashboards for NotebookOS's metrics and logs. */

const LINES = '{service_name="nbos"}';
const HOURS = '* $__range_s / 3600';
const over = (metric: string): string => `avg_over_time(${metric}[$__range])`;
const rate = (metric: string): string => `rate(${metric}[$__rate_interval])`;
const percentile = (share: number, metric: string): string =>
  `histogram_quantile(${share}, sum by (le) (${rate(`${metric}_bucket`)}))`;

const CLUSTER: Board = {
  name: 'cluster',
  title: 'cluster',
  description: 'Hosts and their GPUs, and what runs on them.',
  panels: [
    number({ title: 'Hosts', description: 'Hosts in service' }, 'nbos_hosts_up'),
    number(
      { title: 'Lost hosts', description: 'Hosts that were lost and have not reconnected' },
      'sum(nbos_host_lost)',
    ),
    number({ title: 'GPUs', description: 'GPUs of hosts in service' }, 'nbos_gpus'),
    number({ title: 'Busy GPUs', description: 'GPUs bound to cells' }, 'nbos_gpus_committed'),
    number({ title: 'Cells running', description: 'Cells that hold GPUs' }, 'nbos_cells_running'),
    number({ title: 'Cells waiting', description: 'Waiting for GPUs' }, 'nbos_cells_waiting'),
    graph(
      {
        title: 'GPUs',
        description:
          'Reserving GPUs would take all that open notebooks request. NotebookOS binds them only while a cell runs.',
      },
      ['nbos_gpus_asked', 'requested by open notebooks'],
      ['nbos_gpus', 'total'],
      ['nbos_gpus_committed', 'bound to cells'],
    ),
    graph(
      {
        title: 'Busy GPUs by host',
        description: 'Share of the GPUs of each host',
        unit: 'percentunit',
      },
      ['nbos_host_gpus_committed / (nbos_host_gpus > 0)', '{{host}}'],
    ),
    graph(
      { title: 'Hosts', description: 'Registered hosts include released and drained ones.' },
      ['nbos_hosts', 'registered'],
      ['nbos_hosts_up', 'in service'],
      ['sum(nbos_host_lost)', 'lost'],
      ['sum(nbos_host_reaches_standby) or vector(0)', 'reach a standby gateway'],
    ),
    graph(
      { title: 'Cells', description: 'Cells that hold GPUs, and cells that wait for some' },
      ['nbos_cells_running', 'running'],
      ['nbos_cells_waiting', 'waiting'],
    ),
    graph(
      { title: 'Moves', description: 'Replicas moved, hosts lost and cells suspended in an hour' },
      ['increase(nbos_migrations_total[1h])', 'replicas moved'],
      ['increase(nbos_hosts_lost_total[1h])', 'hosts lost'],
      ['increase(nbos_suspensions_total[1h])', 'cells suspended'],
    ),
    table(
      { title: 'Free disk', description: 'For the logs and files of kernels', unit: 'bytes' },
      'sum by (host) (nbos_host_disk_free_bytes)',
      'free',
    ),
    table(
      { title: 'Unavailable GPUs', description: 'They failed, or another program uses them.' },
      'sum by (host) (nbos_host_gpus_unfit)',
      'GPUs',
    ),
  ],
};

const NOTEBOOKS: Board = {
  name: 'notebooks',
  title: 'notebooks and users',
  description: 'Who uses the system, and the log of each notebook.',
  texts: [{ name: 'kernel', label: 'Kernel' }],
  panels: [
    number({ title: 'Notebooks', description: 'Kernels of open notebooks' }, 'nbos_kernels'),
    number(
      {
        title: 'Hibernated',
        description: 'Idle kernels, which have no process until their next cell',
      },
      'nbos_kernels_asleep',
    ),
    number(
      {
        title: 'Without quorum',
        description: 'Too few of their replicas answer: no cell can run',
      },
      'nbos_kernels_without_majority',
    ),
    number(
      { title: 'Users', description: 'Users with an open notebook' },
      'count(nbos_user_kernels)',
    ),
    number({ title: 'Connections', description: 'Open WebSockets' }, 'nbos_websocket_connections'),
    number(
      { title: 'Cells in 24 hours', description: 'Finished cells' },
      'sum(increase(nbos_cells_total[24h]))',
    ),
    graph({ title: 'Notebooks by user', description: 'Open notebooks, hibernated or not' }, [
      'nbos_user_kernels',
      '{{user}}',
    ]),
    graph({ title: 'Busy GPUs by user', description: 'GPUs bound to cells' }, [
      'nbos_user_gpus_committed',
      '{{user}}',
    ]),
    table(
      {
        title: 'GPU-hours by user',
        description: 'Used by cells in the selected time range',
        unit: 'h',
      },
      'sort_desc(sum by (user) (increase(nbos_user_gpu_seconds_total[$__range])) / 3600)',
      'GPU-hours',
    ),
    graph(
      { title: 'Requested GPUs by user', description: 'What a reservation would hold for them' },
      ['nbos_user_gpus_asked', '{{user}}'],
    ),
    logTable(
      {
        title: 'Notebooks that ran cells',
        description: 'Click a row to show the log of that notebook below.',
      },
      `sum by (notebook, user, kernel) (count_over_time(${LINES} |= "a cell ended" | json [$__range]))`,
      'cells',
      'kernel',
    ).span(16),
    logs(
      {
        title: 'Kernel log',
        description:
          'From the gateway and the hosts. Choose a notebook above, or enter a kernel id at the top.',
      },
      `${LINES} |= "$kernel" | json | kernel=~"$kernel.*" | line_format "{{.part}} {{.level}} {{.msg}} {{.err_message}}"`,
    ),
  ],
};

const WAITS: Board = {
  name: 'waits',
  title: 'why people wait',
  description: 'How long cells wait until their code runs, and for what.',
  panels: [
    graph(
      { title: 'Delay', description: 'From submission until user code starts', unit: 's' },
      [percentile(0.5, 'nbos_cell_delay_seconds'), 'median'],
      [percentile(0.95, 'nbos_cell_delay_seconds'), 'p95'],
      [percentile(0.99, 'nbos_cell_delay_seconds'), 'p99'],
    ),
    graph(
      {
        title: 'Reasons',
        description: Object.entries(REASONS)
          .map(([reason, meaning]) => `* **${reason}**: ${meaning}`)
          .join('\n'),
        unit: 'cpm',
      },
      [`60 * sum by (reason) (${rate('nbos_cells_total')})`, '{{reason}}'],
    ).span(16),
    graph(
      {
        title: 'Started immediately',
        description: 'Share of the cells that did not wait for a replica, host or GPU',
        unit: 'percentunit',
      },
      [
        `sum(${rate('nbos_cells_total{reason=~"immediate|executor-reused"}')}) / sum(${rate('nbos_cells_total')})`,
        'share',
      ],
    ),
    graph(
      {
        title: 'Waiting now',
        description: 'Cells queued for GPUs, and all waiting cells by reason',
      },
      ['nbos_cells_waiting', 'queued for GPUs'],
      ['nbos_cells_pending', '{{reason}}'],
    ),
    graph(
      { title: 'Longest wait', description: 'Of a cell that still waits for GPUs', unit: 's' },
      ['nbos_cells_longest_wait_seconds', 'longest wait'],
    ),
    graph(
      { title: 'Completion time', description: 'From submission until the reply', unit: 's' },
      [percentile(0.5, 'nbos_cell_completion_seconds'), 'median'],
      [percentile(0.95, 'nbos_cell_completion_seconds'), 'p95'],
    ),
    graph({ title: 'Outcomes', description: 'Cells per minute, by outcome', unit: 'cpm' }, [
      `60 * sum by (status) (${rate('nbos_cells_total')})`,
      '{{status}}',
    ]),
    graph(
      {
        title: 'Executor elections and migrations',
        description: 'Per minute. Many migrations mean that hosts are too heavily oversubscribed.',
        unit: 'cpm',
      },
      [`60 * ${rate('nbos_elections_total')}`, 'elections'],
      [`60 * ${rate('nbos_migrations_total')}`, 'migrations'],
    ),
  ],
};

/** PromQL expression for the price of one GPU-hour, averaged over the hosts in service. */
const GPU_HOUR = '(nbos_price_per_hour / (nbos_gpus > 0))';

const MONEY: Board = {
  name: 'money',
  title: 'money',
  description:
    'What the hosts cost, and what a reservation would. Prices are those of the option hostPricePerHour: set yours with `nbos gateway --set hostPricePerHour=…`.',
  panels: [
    number(
      { title: 'Cost', description: 'Cost of the hosts in service, in the selected time range' },
      `${over('nbos_price_per_hour')} ${HOURS}`,
    ),
    number(
      {
        title: 'Cost of a reservation',
        description: 'Cost of all GPUs that open notebooks request, at the same price',
      },
      `${over('nbos_gpus_asked')} ${HOURS} * ${GPU_HOUR}`,
    ),
    number(
      {
        title: 'Saved',
        description:
          'Cost of a reservation minus cost. Below 0 the cluster is larger than a reservation would need.',
      },
      `(${over('nbos_gpus_asked')} * ${GPU_HOUR} - ${over('nbos_price_per_hour')}) ${HOURS}`,
    ),
    number(
      { title: 'GPU-hours', description: 'Total of the hosts in service', unit: 'h' },
      `${over('nbos_gpus')} ${HOURS}`,
    ),
    number(
      { title: 'Busy GPU-hours', description: 'While a cell had the GPU', unit: 'h' },
      `${over('nbos_gpus_committed')} ${HOURS}`,
    ),
    number(
      {
        title: 'Utilisation',
        description: 'Share of the paid GPU-hours in which cells held the GPU',
        unit: 'percentunit',
      },
      `${over('nbos_gpus_committed')} / (${over('nbos_gpus')} > 0)`,
    ),
    graph(
      { title: 'Hourly cost', description: 'Actual cost, and the cost of reserving GPUs' },
      ['nbos_price_per_hour', 'actual'],
      [`nbos_gpus_asked * ${GPU_HOUR}`, 'reservation'],
    ).span(12),
    graph({ title: 'Hourly cost by user', description: 'Cost of the GPUs that their cells hold' }, [
      `nbos_user_gpus_committed * on () group_left () ${GPU_HOUR}`,
      '{{user}}',
    ]).span(12),
  ],
};

const HEALTH: Board = {
  name: 'health',
  title: 'health of gateway and agents',
  description: 'For operators: what to look at when the system is slow or an alert fires.',
  panels: [
    graph(
      {
        title: 'Gateway: CPU',
        description: 'At 100 % of a core the gateway responds slowly.',
        unit: 'percentunit',
      },
      [rate('process_cpu_seconds_total{job="nbos"}'), 'of a core'],
    ),
    graph(
      { title: 'Gateway: memory', description: 'Resident memory of the process', unit: 'bytes' },
      ['process_resident_memory_bytes{job="nbos"}', 'memory'],
    ),
    graph(
      {
        title: 'Gateway: event loop',
        description: 'Since the start: duration of iterations, and timer delay',
        unit: 's',
      },
      ['nbos_loop_turn_seconds{percentile="99.9"}', 'iteration, p99.9'],
      ['nbos_loop_late_seconds{percentile="99.9"}', 'timer delay, p99.9'],
    ),
    graph({ title: 'Requests', description: 'Per second, by HTTP status', unit: 'reqps' }, [
      `sum by (status) (${rate('nbos_http_requests_total')})`,
      '{{status}}',
    ]),
    graph(
      { title: 'Client messages', description: 'Per second, through WebSockets', unit: 'cps' },
      [`sum by (direction) (${rate('nbos_websocket_messages_total')})`, '{{direction}}'],
    ),
    graph(
      {
        title: 'Refused',
        description: 'Per hour: requests without a valid token, hosts without a valid key',
      },
      ['sum(increase(nbos_http_refused_total[1h])) or vector(0)', 'requests'],
      ['increase(nbos_links_refused_total[1h])', 'agent connections'],
    ),
    graph(
      {
        title: 'Agents: event loop delay',
        description: 'Timer delay; beyond 1 s a host seems lost',
        unit: 's',
      },
      ['nbos_host_loop_late_seconds', '{{host}}'],
    ),
    graph(
      {
        title: 'Agents: disk sync',
        description: 'Longest sync of the logs; cells wait for it',
        unit: 's',
      },
      ['nbos_host_sync_seconds', '{{host}}'],
    ),
    graph(
      {
        title: 'Agents: memory',
        description: "Of the agent's process, without kernels",
        unit: 'bytes',
      },
      ['nbos_host_agent_memory_bytes', '{{host}}'],
    ),
    graph(
      { title: 'Free disk', description: 'A full disk stops replicas.', unit: 'bytes' },
      ['nbos_host_disk_free_bytes', '{{host}}'],
      ['nbos_disk_free_bytes', '{{disk}}'],
    ),
    graph(
      { title: 'Stopped replicas', description: 'For example, because of a full disk' },
      ['nbos_host_replicas_stopped', '{{host}}'],
      ['nbos_host_failing', '{{host}}: 1 if it cannot start kernels'],
    ),
    graph(
      {
        title: 'Store: lag',
        description: 'How long state has been waiting for upload. Until then it is on hosts only.',
        unit: 's',
      },
      ['nbos_store_lag_seconds', 'longest'],
    ),
    graph(
      {
        title: 'Store: pending bytes',
        description: 'State that the store does not have yet',
        unit: 'bytes',
      },
      ['nbos_store_unsaved_bytes', 'bytes'],
    ),
    graph({ title: 'Store: pending kernels', description: 'Kernels with pending uploads' }, [
      'nbos_store_unsaved_kernels',
      'kernels',
    ]),
    graph({ title: 'Store: losses', description: 'Times that lost state was saved again' }, [
      'nbos_host_store_losses',
      '{{host}}',
    ]),
    graph({ title: 'Variables', description: 'Awake kernels, by save status' }, [
      'nbos_kernels_saving',
      '{{state}}',
    ]).span(24),
    logs(
      { title: 'Warnings and errors', description: 'From the gateway and the agents' },
      `${LINES} | json | level=~"warn|error" | line_format "{{.part}} {{.level}} {{.msg}} {{.err_message}}"`,
    ),
  ],
};

/** All Grafana dashboards. `npm run dashboards` writes one JSON file for each. */
export const BOARDS: readonly Board[] = [CLUSTER, NOTEBOOKS, WAITS, MONEY, HEALTH];
