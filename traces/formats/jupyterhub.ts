import { NbosError } from '../../core/errors.ts';
import { hashFourIntegers } from '../../core/hash.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { percentText } from '../native/import-notes.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { PROFILES } from '../synthesize/profiles.ts';
import { quantileFromTable } from '../synthesize/quantile-tables.ts';
import { readTable, type TableRow } from '../tables/table.ts';
import { parseInstant } from '../tables/times.ts';
import {
  type DcgmUtilisation,
  isUnassigned,
  MAX_GAP_INTERVALS,
  ownerFinder,
  readUtilisation,
  warnOfUnmatchedGpuActivity,
} from './dcgm.ts';
import type { RecordedSite } from './dcgm-hardware.ts';
import { importMetricsOnly } from './gpu-metrics-importer.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { type FileHead, readFileHead } from './jobs/headers.ts';
import { addSampledSession } from './sampled-sessions.ts';

const COLUMNS = ['__timestamp__', 'action', 'username'] as const;
const EXPECTED_LABEL = 'a label pod="jupyter-NAME" or username="NAME"';
const MINUTE_MS = 60_000;
/**
 * Hashed with the seed, so that the random lengths of estimated cells and pauses are independent of
 * other random numbers from the same seed.
 */
const CELL_STREAM = 0x68756273;
/**
 * Limit on the total hours of notebook servers in a log imported without GPU metrics. Synthetic
 * cells are generated for those hours, and more would not fit into memory.
 */
const MAX_ESTIMATED_HOURS = 1e7;

interface ServerEvent {
  readonly atMs: number;
  readonly isStart: boolean;
  readonly user: string;
  readonly server: string;
  readonly where: string;
}

/** One run of a user's server, from start to stop. */
interface ServerRun {
  readonly id: string;
  readonly user: string;
  readonly server: string;
  readonly startMs: number;
  endMs: number;
  /** true if the event log lacks the start event or the stop event of this server run */
  isCut: boolean;
}

/**
 * Imports JupyterHub's event log: each run of a server is a session. Its cells are the periods in
 * which --gpu-metrics shows busy GPUs, or are estimated if there are no metrics.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const serverRuns = serverRunsOf(await readEvents(context), context);
  const builder = new TraceBuilder();
  let site: RecordedSite | undefined;
  if (context.options.gpuMetrics === '') addEstimated(context, builder, serverRuns);
  else {
    const use = await readUtilisation(context);
    if (use.owners.every(isUnassigned)) return importMetricsOnly(context, EXPECTED_LABEL);
    site = addMeasured(context, builder, serverRuns, use);
  }
  const { name, source, licence } = context;
  return { trace: builder.build({ name, source, licence, rebase: true }), site };
}

async function readEvents({
  path,
  notes,
  faults,
  onProgress,
}: ImportContext): Promise<ServerEvent[]> {
  const [header] = (await readFileHead(path)).headers;
  const events: ServerEvent[] = [];
  const onRow = (row: TableRow): void => {
    if (row.isEmpty(1) && row.isEmpty(2)) {
      notes.at('events-ignored', 'events that are not about a server', row, 1);
      return;
    }
    const action = row.text(1);
    if (action !== 'start' && action !== 'stop') row.fail(1, 'start or stop');
    // Some JupyterHub versions write the time zone twice, as +00:00Z.
    const atMs = parseInstant(row.text(0).replace(/(\+00:00)Z$/, '$1'));
    if (!(atMs >= 0)) row.fail(0, 'a time such as 2024-03-04T09:00:00Z');
    if (row.isEmpty(2)) row.fail(2, 'a name');
    const [user, server] = [row.text(2), row.text(3)];
    events.push({ atMs, isStart: action === 'start', user, server, where: row.where(1) });
  };
  const columns = { required: COLUMNS, optional: ['servername'], header };
  await readTable(path, columns, onRow, { faults, onProgress });
  return events.sort((a, b) => a.atMs - b.atMs);
}

function serverRunsOf(events: readonly ServerEvent[], { notes }: ImportContext): ServerRun[] {
  const serverRuns: ServerRun[] = [];
  const servers = new Map<string, { count: number; open: ServerRun | undefined }>();
  for (const { atMs, isStart, user, server, where } of events) {
    const name = server === '' ? user : `${user}/${server}`;
    const known = servers.get(name) ?? { count: 0, open: undefined };
    servers.set(name, known);
    if (known.open !== undefined) {
      // Two starts in a row mean that the hub missed the server's stop.
      known.open.endMs = atMs;
      known.open.isCut = isStart;
      known.open = undefined;
      if (!isStart) continue;
    } else if (!isStart && known.count > 0) {
      notes.add('stop-without-start', 'ignored: stops of servers that were not running', where);
      continue;
    }
    const [startMs, endMs] = isStart ? [atMs, events.at(-1)!.atMs] : [events[0]!.atMs, atMs];
    const serverRun = { id: `${name}#${++known.count}`, user, server, startMs, endMs, isCut: true };
    serverRuns.push(serverRun);
    if (isStart) known.open = serverRun;
  }
  const message =
    'servers whose start or stop the log lacks: they last as their GPU samples do, or else to the next start or the end of the log';
  for (const { id, isCut } of serverRuns) if (isCut) notes.add('servers-cut', message, `"${id}"`);
  return serverRuns;
}

/**
 * Generates cells with the durations of a published trace, to fill --busy-share of each session.
 */
function addEstimated(
  context: ImportContext,
  builder: TraceBuilder,
  serverRuns: readonly ServerRun[],
): void {
  const { notes, options, path } = context;
  const { busyShare, serverGpus, seed } = options;
  const { durationMin, thinkMin } = PROFILES['adobe-15s'];
  const shape = defaultResourcesForGpus(serverGpus * 1_000);
  const hours =
    serverRuns.reduce((sum, { startMs, endMs }) => sum + endMs - startMs, 0) / 3_600_000;
  if (hours > MAX_ESTIMATED_HOURS)
    throw new NbosError(
      'trace-bad-value',
      `${path}: its servers ran for ${Math.round(hours)} hours; expected at most ${MAX_ESTIMATED_HOURS}`,
      'Check its times, or take a part of the log.',
    );
  for (const [index, { id, user, startMs, endMs }] of serverRuns.entries()) {
    const session = builder.addSession({ id, user, startMs, endMs, shape });
    const rank = (draw: number): number =>
      hashFourIntegers(seed, CELL_STREAM, index, draw) / 2 ** 32;
    const runs: number[] = [];
    const busyMs = Math.round(busyShare * (endMs - startMs));
    for (let left = busyMs; left > 0; left -= runs.at(-1)!)
      runs.push(
        Math.min(
          left,
          Math.max(1, quantileFromTable(durationMin, rank(2 * runs.length))) * MINUTE_MS,
        ),
      );
    // The idle time is divided among the pauses before, between and after the cells.
    const pauses = Array.from(
      { length: runs.length + 1 },
      (_, at) => 1 + quantileFromTable(thinkMin, rank(2 * at + 1)),
    );
    const stretch = (endMs - startMs - busyMs) / pauses.reduce((sum, pause) => sum + pause);
    let submitMs = startMs;
    for (const [at, durationMs] of runs.entries()) {
      submitMs += Math.floor(pauses[at]! * stretch);
      builder.addCell({ session, submitMs, durationMs, shape });
      submitMs += durationMs;
    }
  }
  notes.assume(
    'cells-assumed',
    `the log has no GPU use, so each server is taken to have ${serverGpus} GPU${serverGpus === 1 ? '' : 's'} (--server-gpus), busy ` +
      `for ${percentText(busyShare)} of its time (--busy-share); --gpu-metrics gives the real use`,
  );
  notes.concerns('cells-assumed', 'estimated', 'all');
}

function addMeasured(
  context: ImportContext,
  builder: TraceBuilder,
  serverRuns: readonly ServerRun[],
  use: DcgmUtilisation,
): RecordedSite {
  const { notes, options } = context;
  const { samples, memory, owners, orders, shares, fromMs, site } = use;
  const { intervalMs } = site;
  const time = samples.timeMs.data.subarray(0, samples.timeMs.length);
  const toMs = fromMs + site.spanMs;
  const ownerOf = ownerFinder(owners);
  const isUsed = new Uint8Array(time.length);
  for (const serverRun of serverRuns) {
    const [startMs, endMs] = [Math.max(fromMs, serverRun.startMs), Math.min(toMs, serverRun.endMs)];
    const place = `"${serverRun.id}"`;
    if (startMs > serverRun.startMs + intervalMs || endMs < serverRun.endMs - intervalMs)
      notes.add(
        'servers-unmeasured',
        'cut or left out: servers outside the time of the metrics',
        place,
      );
    if (startMs >= endMs) continue;
    const owner = ownerOf(serverRun.user, serverRun.server) ?? -1;
    const order = orders[owner] ?? new Uint32Array();
    const own = samples.between(order, startMs, endMs).filter((i) => isUsed[i] === 0);
    for (const i of own) isUsed[i] = 1;
    if (own.length === 0) {
      notes.add('servers-without-gpus', 'left out: servers with no GPU in the metrics', place);
      continue;
    }
    // The period that the server's GPU samples cover. It replaces the logged times if the log lacks
    // the server's start or stop event.
    const seen = {
      startMs: time[own[0]!]!,
      endMs: Math.min(endMs, time[own.at(-1)!]! + intervalMs),
    };
    const span = { ...serverRun, ...(serverRun.isCut ? seen : { startMs, endMs }) };
    const gapMs = MAX_GAP_INTERVALS * intervalMs;
    if (own.some((i, at) => at > 0 && time[i]! - time[own[at - 1]!]! > gapMs))
      notes.add(
        'metrics-gap',
        'servers with a gap in their samples, which is taken as idle',
        place,
      );
    const gpuMemoryMb = memory.peakMb(owners[owner]!, span);
    addSampledSession(
      builder,
      options,
      { samples, own, intervalMs, shares },
      { ...span, gpuMemoryMb },
    );
  }
  if (builder.sessionCount === 0)
    throw new NbosError(
      'trace-empty',
      `${options.gpuMetrics}: no sample belongs to a server of ${context.path}; found GPUs of ` +
        owners.slice(1, 4).join(', '),
      `Expected the same days in both files, and ${EXPECTED_LABEL}.`,
    );
  notes.changesDemand('metrics-gap');
  return warnOfUnmatchedGpuActivity(context, use, isUsed, 'servers');
}

function isEventLog({ headers: [header] }: FileHead): boolean {
  return header?.json !== undefined && COLUMNS.every((name) => header.names.includes(name));
}

/** The importer for JupyterHub's log of server starts and stops. */
export const jupyterhubImporter: Importer = {
  format: 'jupyterhub',
  title: "JupyterHub's event log, alone or with --gpu-metrics",
  recognizes: isEventLog,
  read,
};
