import { createHistogram, type Histogram as NodeHistogram } from 'node:perf_hooks';
import { Counter, Histogram, type Registry } from 'prom-client';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import { hasRepeatedStartFailures } from '../../../core/hosts/start-failures.ts';
import { taskCompletionMs } from '../../../core/record/cells-csv-row.ts';
import { existingGpuMillis } from '../../../core/state/cluster-totals.ts';
import { startDelayMs } from '../../../core/state/execution.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { SAVING_LABELS } from '../../protocol/api/saving-status.ts';
import { loopIterationHistogram } from '../../protocol/wire/event-loop-timing.ts';
import type { HostVitals } from '../../protocol/wire/messages.ts';
import type { HostRegistry, LiveHost } from '../control/hosts/host-registry.ts';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import type { KernelTable } from '../control/kernels/kernel-table.ts';
import { storeLagMetrics } from '../control/kernels/save-status.ts';
import type { SchedulerLoop } from '../control/scheduler-loop.ts';
import { BYTES_PER_MB, gpuMetrics } from './gpu-metrics.ts';
import { registerLabelledMetric, registerScrapedMetrics } from './scraped-metrics.ts';
import { registerUsageMetrics } from './usage-metrics.ts';
import { registerPendingCellMetrics } from './wait-metrics.ts';

export interface MetricsOptions {
  registry: Registry;
  loop: SchedulerLoop;
  table: KernelTable;
  hosts: HostRegistry;
  /** number of agent connections refused */
  refused: () => number;
}

const SECONDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300];
/**
 * Interval for sampling event loop delay, the same as the default heartbeat interval. A shorter one
 * would wake an idle gateway just to measure it.
 */
const LOOP_RESOLUTION_MS = 250;

/**
 * Registers the Prometheus metrics for kernels, cells, hosts and the event loop. The returned
 * `observe` must be called after every event of the scheduler.
 */
export function registerGatewayMetrics(options: MetricsOptions) {
  const { registry, table } = options;
  const registers = [registry];
  const cells = new Counter({
    name: 'nbos_cells_total',
    help: 'Finished cells, by outcome and reason for waiting',
    labelNames: ['status', 'reason'],
    registers,
  });
  const delay = new Histogram({
    name: 'nbos_cell_delay_seconds',
    help: 'From submission until user code starts',
    buckets: SECONDS,
    registers,
  });
  const tct = new Histogram({
    name: 'nbos_cell_completion_seconds',
    help: 'From submission until the reply',
    buckets: SECONDS,
    registers,
  });
  const elections = new Counter({
    name: 'nbos_elections_total',
    help: 'Executor elections',
    registers,
  });
  const observeGpus = gpuMetrics(registry, options);
  const observe = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    observeGpus(event, effects);
    for (const effect of effects) {
      if (effect.kind === 'execute') elections.inc();
      if (effect.kind !== 'reply') continue;
      cells.inc({ status: effect.status, reason: effect.execution.reason });
      if (effect.status !== 'completed') continue;
      delay.observe(startDelayMs(effect.execution) / 1000);
      tct.observe(taskCompletionMs(effect.execution) / 1000);
    }
  };
  gauges(options);
  hostGauges(options);
  registerScrapedMetrics(registry, storeLagMetrics(table));
  registerUsageMetrics(registry, options.loop, table);
  registerPendingCellMetrics(registry, table);
  return { observe, end: watchLoop(registry) };
}

function gauges({ registry, loop, table, hosts, refused }: MetricsOptions): void {
  const { state } = loop.core;
  const { totals } = state;
  const count = (is: (kernel: LiveKernel) => boolean): number => [...table].filter(is).length;
  registerScrapedMetrics(registry, [
    ['nbos_kernels', 'Kernels', () => count(({ isRetained }) => !isRetained)],
    [
      'nbos_kernels_asleep',
      'Kernels without a process',
      () => count((each) => each.isHibernatedOrArchived && !each.isRetained),
    ],
    [
      'nbos_kernels_without_majority',
      'Kernels without a quorum of replicas',
      () => count((each) => each.lacksMajority((host) => hosts.isUp(host))),
    ],
    ['nbos_hosts_up', 'Hosts in service', () => state.up.length],
    ['nbos_hosts', 'Registered hosts', () => hosts.all().length],
    ['nbos_cells_running', 'Cells that hold their GPUs', () => totals.running],
    ['nbos_cells_waiting', 'Cells that wait for GPUs', () => state.queue.size],
    ['nbos_gpus_committed', 'GPUs bound to cells', () => totals.allocatedGpuMillis / 1000],
    ['nbos_gpus', 'GPUs of hosts in service', () => existingGpuMillis(totals) / 1000],
    ['process_resident_memory_bytes', 'Memory of the gateway', () => process.memoryUsage.rss()],
    ['nbos_migrations_total', 'Replicas moved for a cell', () => totals.migrations],
    ['nbos_suspensions_total', 'Running cells suspended for others', () => totals.suspensions],
    ['nbos_hosts_lost_total', 'Hosts lost', () => totals.hostsLost],
    ['nbos_links_refused_total', 'Refused agent connections', refused],
    ['process_cpu_seconds_total', 'CPU time of the gateway', cpuSeconds],
  ]);
  const saving = ['nbos_kernels_saving', 'Awake kernels, by save status'] as const;
  registerLabelledMetric(registry, 'state', saving, () => [
    ...Object.keys(SAVING_LABELS).map((state) => [state, 0] as const),
    ...[...table]
      .filter(({ isRetained, isHibernatedOrArchived: isAsleep }) => !isRetained && !isAsleep)
      .map((kernel) => [kernel.saving.state, 1] as const),
  ]);
}

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}

type OfHost = (vitals: HostVitals) => number;

/** Per-host gauges, mostly from heartbeats. Hosts that are down have only the `lost` gauge. */
function hostGauges({ registry, loop, hosts }: MetricsOptions): void {
  const vitals: readonly [name: string, help: string, value: OfHost][] = [
    ['disk_free_bytes', 'Free disk space', ({ diskFreeBytes }) => diskFreeBytes],
    ['sync_seconds', 'Longest recent sync of the Raft logs', ({ syncMs }) => syncMs / 1000],
    ['loop_late_seconds', "Delay of the agent's event loop", ({ loopLateMs }) => loopLateMs / 1000],
    ['agent_memory_bytes', "Memory of the agent's process", ({ memoryBytes }) => memoryBytes],
    ['replicas_stopped', 'Replicas that stopped, as on a full disk', ({ stopped }) => stopped],
    [
      'store_losses',
      'Times since its start that the agent found state missing in the store, and saved it again',
      ({ storeLosses = 0 }) => storeLosses,
    ],
    [
      'reaches_standby',
      '1 if the standby gateway answers this host, else 0; only where there are two gateways',
      ({ reachesStandby }) => Number(reachesStandby ?? -1),
    ],
  ];
  const up = (): LiveHost[] => hosts.all().filter(({ number }) => number !== -1);
  const gauge = (name: string, help: string, value: (host: LiveHost) => number, which = up) =>
    registerLabelledMetric(registry, 'host', [`nbos_host_${name}`, help], () =>
      // Leave out unknown values (NaN or -1): one such sample would distort hours of forecasts that
      // are computed from the metric.
      which().flatMap((host) => (value(host) >= 0 ? [[host.id, value(host)] as const] : [])),
    );
  const lost = ({ isLost }: LiveHost): number => Number(isLost);
  gauge('lost', '1 for a host that was lost and has not reconnected', lost, () => hosts.all());
  for (const [name, help, value] of vitals)
    gauge(name, help, (host) => (host.vitals === undefined ? -1 : value(host.vitals)));
  gauge('failing', '1 for a host on which several kernels in a row failed to start', ({ number }) =>
    Number(hasRepeatedStartFailures(loop.core.state.hosts[number]!)),
  );
  gauge('memory_bytes', 'RAM of the host', ({ memory }) => (memory?.totalMb ?? -1) * BYTES_PER_MB);
  gauge(
    'memory_available_bytes',
    'RAM that is still available',
    ({ memory }) => (memory?.availableMb ?? -1) * BYTES_PER_MB,
  );
  gauge('gpus', 'GPUs', ({ hello }) => hello?.gpus ?? 0);
  gauge('driver_unreadable', '1 for a host whose agent cannot read the GPU driver', (host) =>
    Number(host.driverError !== undefined),
  );
  gauge('gpus_unfit', 'GPUs that failed or that another program uses', ({ unfit }) => unfit.size);
  gauge('gpus_committed', 'GPUs bound to cells', ({ number }) => {
    const allocated = loop.core.state.hosts[number];
    return (allocated?.allocated.gpuMillis ?? 0) / 1000;
  });
}

/**
 * Measures the duration of event loop iterations, and timer delay, which also includes waits for a
 * CPU and garbage collection. Returns the function that stops measuring.
 */
function watchLoop(registry: Registry): () => void {
  const late = createHistogram();
  const sampling = new PeriodicTimer(LOOP_RESOLUTION_MS, (lateMs) =>
    late.record(Math.max(1, Math.round(lateMs * 1e6))),
  ).unref();
  const help = 'Duration of busy event loop iterations, since the start';
  registerLabelledMetric(registry, 'percentile', ['nbos_loop_turn_seconds', help], () =>
    secondsOf(loopIterationHistogram),
  );
  const timer = `How late a timer of ${LOOP_RESOLUTION_MS} ms was, since the start`;
  registerLabelledMetric(registry, 'percentile', ['nbos_loop_late_seconds', timer], () =>
    secondsOf(late),
  );
  return () => sampling.stop();
}

function secondsOf(histogram: NodeHistogram): [string, number][] {
  const seconds = (ns: number): number => ns / 1e9;
  return [
    ['50', seconds(histogram.percentile(50))],
    ['99.9', seconds(histogram.percentile(99.9))],
    ['100', seconds(histogram.max)],
  ];
}
