import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { hostTypesOf, resolveRecordedConfig } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { type ReportName, SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import {
  anyCellWasSuspended,
  type ClusterCountsSample,
  type PastCell,
  type PastHost,
  type PastSession,
  type RecordedRunHistory,
  SUSPENSION_ORDER_UNKNOWN_TEXT,
} from '../../core/record/recorded-run-history.ts';
import { CELL_STEPS } from '../../core/state/execution.ts';
import type { ResourceVector } from '../../core/state/resources.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import {
  type ReportTable,
  type RunMetadata,
  readReport,
  readRun,
} from '../../traces/runs/run-folder.ts';

const FIRST_DATE_MS = Date.UTC(1980);

/** The hosts, sessions and cells of a finished run, as read from its CSV reports. */
export interface HistoryFromReports extends RecordedRunHistory {
  /** false for a run without cells.csv, which experiments omit for most seeds */
  readonly hasCells: boolean;
  /** the row of summary.csv; undefined when the run has none */
  readonly summary: RunSummary | undefined;
}

/**
 * Reconstructs a run's history from the reports in its folder, in any format version. Needs neither
 * the run's trace nor its policy.
 * @throws NbosError as `readRun` and `readReport`
 */
export async function readHistoryFromReports(folder: string): Promise<HistoryFromReports> {
  const run = readRun(folder);
  const config = resolveRecordedConfig(run['config'] as PartialConfig);
  const cellTable = await readReportIfPresent(folder, 'cells.csv');
  const sessions = sessionsOf(await readReportIfPresent(folder, 'sessions.csv'), cellTable);
  const cells = { [Symbol.iterator]: () => cellsOf(cellTable, sessions) };
  const hosts = hostsOf(await readReportIfPresent(folder, 'hosts.csv'), config);
  const hasCells = cellTable !== undefined;
  const isWhole = hasCells && hosts.length > 0;
  const levels = isWhole ? [] : levelsOf(await readReportIfPresent(folder, 'timeline.csv'));
  const summary = await readSummary(folder);
  let untilMs = Math.max(levels.at(-1)?.at ?? 0, Number(summary?.['done_ms'] ?? 0));
  for (const { openedAt, closedAt } of sessions) untilMs = Math.max(untilMs, openedAt, closedAt);
  for (const { submittedAt, steps } of cells)
    untilMs = Math.max(untilMs, submittedAt + steps.reduce((sum, ms) => sum + ms));
  return {
    policy: String(run['policy']),
    config,
    epochMs: epochOf(run),
    fromMs: 0,
    untilMs,
    hosts,
    sessions,
    cells,
    levels,
    missing:
      isWhole && anyCellWasSuspended(cells)
        ? SUSPENSION_ORDER_UNKNOWN_TEXT
        : missingText(hasCells, isWhole),
    isSimulated: run['live'] !== true,
    hasCells,
    summary,
  };
}

function missingText(hasCells: boolean, isWhole: boolean): string {
  if (isWhole)
    return 'The run does not say where standby replicas were, or why a host was refused.';
  return hasCells
    ? 'The run kept no hosts.csv, so it has cells and totals over time, but no single hosts.'
    : 'The run kept no cells.csv, so it has totals over time and no single cells.';
}

/** Loads one CSV report from a run's folder; undefined if the folder lacks that file. */
export async function readReportIfPresent(
  folder: string,
  name: ReportName,
): Promise<ReportTable | undefined> {
  const isKept = ['', '.gz'].some((end) => existsSync(join(folder, `${name}${end}`)));
  return isKept ? readReport(folder, name) : undefined;
}

async function readSummary(folder: string): Promise<RunSummary | undefined> {
  const table = await readReportIfPresent(folder, 'summary.csv');
  if (table === undefined || table.rows === 0) return undefined;
  const values = SUMMARY_COLUMNS.map(({ name, kind }) => {
    const value = kind === 'text' ? table.texts(name)[0]! : table.numbers(name)[0]!;
    return [name, Number.isNaN(value) ? '' : value] as const;
  });
  return Object.fromEntries(values);
}

/** A trace's start in ms since 1970, if `originMs` is large enough to be a date; otherwise 0. */
export function epochOfOrigin(originMs: number): number {
  return originMs > FIRST_DATE_MS ? Math.round(originMs) : 0;
}

/**
 * The run's start time, which a gateway, `nbos replay` and the simulator store in different fields.
 */
function epochOf(run: RunMetadata): number {
  const { epochMs, live, trace } = run as {
    epochMs?: number;
    live?: { startedAt?: string };
    trace?: { originMs?: number };
  };
  if (live?.startedAt !== undefined) return Date.parse(live.startedAt);
  return epochMs ?? epochOfOrigin(trace?.originMs ?? 0);
}

function orNever(ms: number): number {
  return Number.isNaN(ms) ? -1 : ms;
}

function hostsOf(table: ReportTable | undefined, config: Config): PastHost[] {
  if (table === undefined) return [];
  const types = hostTypesOf(config);
  return Array.from(table.numbers('host'), (host, row) => {
    const type = types.find(({ name }) => name === table.texts('host_type')[row]);
    return {
      host,
      name: `host ${host}`,
      gpuMillis: table.numbers('gpus')[row]! * 1000,
      gpuType: type?.gpuType ?? '',
      pricePerHour: type?.pricePerHour ?? 0,
      requestedAt: table.numbers('requested_ms')[row]!,
      upAt: orNever(table.numbers('up_ms')[row]!),
      endAt: orNever(table.numbers('end_ms')[row]!),
      end: table.texts('end')[row]!,
    };
  });
}

/**
 * Reconstructs a run's sessions from sessions.csv (`table`) and cells.csv. A session's resource
 * request is at least that of its largest cell. A session missing from sessions.csv is taken to be
 * open from its first cell's submission to the end of its last cell.
 */
function sessionsOf(table: ReportTable | undefined, cells: ReportTable | undefined): PastSession[] {
  const sessions = new Map<string, PastSession & { need: ResourceVector }>();
  const add = (id: string, user: string, openedAt: number, closedAt: number, gpus: number) => {
    const need = { cpuMillis: 0, memoryMb: 0, gpuMillis: Math.round(gpus * 1000), vramMb: 0 };
    const session = sessions.size;
    return { session, id, path: id, user, isKnown: true, openedAt, closedAt, need, gpuType: '' };
  };
  for (const [row, id] of table?.texts('session_id').entries() ?? []) {
    const value = (column: string): number => table!.numbers(column)[row]!;
    const user = table!.texts('user_id')[row]!;
    if (id !== '' && !sessions.has(id))
      sessions.set(id, add(id, user, value('start_ms'), orNever(value('end_ms')), value('gpus')));
  }
  const listed = sessions.size;
  for (const [row, id] of cells?.texts('session_id').entries() ?? []) {
    const value = (column: string): number => cells!.numbers(column)[row]!;
    if (!sessions.has(id)) sessions.set(id, add(id, '', value('submit_ms'), 0, 0));
    const session = sessions.get(id)!;
    const { need } = session;
    need.cpuMillis = Math.max(need.cpuMillis, value('cpu_millis'));
    need.memoryMb = Math.max(need.memoryMb, value('memory_mb'));
    need.gpuMillis = Math.max(need.gpuMillis, Math.round(value('gpus') * 1000));
    need.vramMb = Math.max(need.vramMb, value('vram_mb'));
    if (session.session >= listed) session.closedAt = value('submit_ms') + value('tct_ms');
  }
  return [...sessions.values()];
}

function* cellsOf(
  table: ReportTable | undefined,
  sessions: readonly PastSession[],
): Generator<PastCell> {
  if (table === undefined) return;
  const numbers = new Map(sessions.map(({ id, session }) => [id, session]));
  const steps = CELL_STEPS.map((step) => table.numbers(`${step}_ms`));
  for (let row = 0; row < table.rows; row++) {
    const value = (column: string): number => table.numbers(column)[row]!;
    const status = table.texts('status')[row] as PastCell['status'];
    yield {
      session: numbers.get(table.texts('session_id')[row]!)!,
      cell: value('cell_index'),
      submittedAt: value('submit_ms'),
      need: {
        cpuMillis: value('cpu_millis'),
        memoryMb: value('memory_mb'),
        gpuMillis: Math.round(value('gpus') * 1000),
        vramMb: value('vram_mb'),
      },
      status,
      endedAt: status === 'unfinished' ? -1 : value('submit_ms') + value('tct_ms'),
      durationMs: value('duration_ms'),
      reason: table.texts('reason')[row]!,
      immediate: value('immediate') === 1,
      reused: value('reused') === 1,
      attempt: value('attempts'),
      migrations: value('migrations'),
      ranOn: value('host'),
      replica: value('replica'),
      steps: steps.map((column) => column[row]!),
    };
  }
}

function levelsOf(table: ReportTable | undefined): ClusterCountsSample[] {
  if (table === undefined) return [];
  return Array.from(table.numbers('time_ms'), (at, row) => {
    const value = (column: string): number => table.numbers(column)[row]!;
    return {
      at,
      hosts: value('hosts'),
      gpus: value('provisioned_gpus'),
      allocatedGpus: value('allocated_gpus'),
      boundGpus: value('bound_gpus'),
      demandedGpus: value('demanded_gpus'),
      oracleGpus: value('oracle_gpus'),
      notebooks: value('sessions_open'),
      running: value('executions_running'),
      waiting: value('executions_waiting'),
    };
  });
}
