import { servesPartition } from '../../core/config/config.ts';
import type { HostType } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { pluralize } from '../../core/number-text.ts';
import { fitsIn, type ResourceVector, resourceVector } from '../../core/state/resources.ts';
import { ImportNoteList, percentText, totalCellGpuMillisMs } from './import-notes.ts';
import { partitionOf, type Trace } from './trace.ts';
import { type CellInput, TraceBuilder } from './trace-builder.ts';
import { cellInputOf, sessionInputOf } from './trace-copy.ts';

/** What to do with a cell that needs more resources than any host has; see `fitToHosts`. */
export type OversizePolicy = 'error' | 'drop' | 'clip' | 'spread';

const MILLIS = 1_000;

type Shape = Readonly<ResourceVector>;

/** What a cell or a session asks of the hosts. */
export interface HostRequest {
  readonly need: Shape;
  readonly partition: string | undefined;
  /** the number of hosts on which the job ran in its log */
  readonly hostCount: number;
}

/**
 * Whether a job can run over several hosts. With 'too-few-hosts' it must keep its number of hosts,
 * and so cannot run even if one host is large enough. With 'cluster-too-small' the policy could
 * spread it, but all hosts together are not enough.
 */
export type Spreading = 'possible' | 'impossible' | 'too-few-hosts' | 'cluster-too-small';

/** A request that the hosts cannot serve. */
interface Misfit extends HostRequest {
  /** the largest host of the request's partition; undefined if the partition has no host */
  readonly largest: Shape | undefined;
  readonly spreading: Spreading;
}

/** Finds the cells and sessions of one trace that do not fit, by their indexes in the trace. */
interface MisfitFinder {
  ofCell(session: number, cell: number): Misfit | undefined;
  ofSession(session: number): Misfit | undefined;
}

/**
 * Handles cells and sessions that need more than any host of their partition has. `policy`
 * 'error' throws, 'drop' and 'spread' remove such cells, and 'clip' shrinks their requests to the
 * largest host. Under 'error' and 'spread', a request is kept if it can span several hosts.
 *
 * A session is removed if all its cells are; an oversized session request is reduced to what the
 * remaining cells need. Reports the affected cells and GPU-hours in `notes`. Returns the same trace
 * if everything fits. Under every `policy`, it leaves out work without GPUs in a partition that has
 * no host.
 * @throws NbosError trace-oversize under 'error', and under 'clip' for a partition without hosts
 */
export function fitToHosts(
  whole: Trace,
  hosts: readonly HostType[],
  policy: OversizePolicy,
  notes: ImportNoteList,
  spreadingOf: (request: HostRequest) => Spreading = () => 'impossible',
): Trace {
  const trace = withoutCpuPartitions(whole, hosts, notes);
  const maySpread = policy === 'error' || policy === 'spread';
  const judge = (request: HostRequest): Misfit | undefined => {
    const capacities = hosts
      .filter((type) => servesPartition(type, request.partition))
      .map((h) => resourceVector(h.cpuMillis, h.memoryMb, Math.round(h.gpus * MILLIS), h.vramMb));
    const fitsOne = capacities.some((host) => fitsIn(request.need, host));
    if (fitsOne && request.hostCount === 1) return undefined;
    const spreading = spreadingOf(request);
    if (fitsOne ? spreading !== 'too-few-hosts' : maySpread && spreading === 'possible')
      return undefined;
    const [largest] = capacities.sort((a, b) => b.gpuMillis - a.gpuMillis);
    return { ...request, largest, spreading };
  };
  const finder = misfitFinder(trace, judge);
  const misfits = finder === undefined ? [] : misfitsOf(trace, finder);
  if (misfits.length === 0) return trace;
  const homeless = misfits.filter(({ misfit }) => misfit.largest === undefined);
  if (homeless.length > 0 && (policy === 'error' || policy === 'clip'))
    throw partitionRefusal(trace, homeless);
  if (policy === 'error') throw refusal(trace, misfits);
  return rebuild(trace, finder!, policy === 'clip' ? 'clip' : 'drop', notes);
}

/**
 * Leaves out the work without GPUs whose partition no host type names. A Slurm log usually has such
 * jobs, which ran on servers that are not simulated.
 */
function withoutCpuPartitions(
  trace: Trace,
  hosts: readonly HostType[],
  notes: ImportNoteList,
): Trace {
  if (trace.sessions.partition === undefined) return trace;
  const finder = misfitFinder(trace, (request) =>
    request.need.gpuMillis > 0 || hosts.some((type) => servesPartition(type, request.partition))
      ? undefined
      : { ...request, largest: undefined, spreading: 'impossible' },
  )!;
  const found = misfitsOf(trace, finder);
  // If no work would be left, the host types are wrong, and the caller's refusal says so.
  if (found.length === 0 || found.length === trace.cells.count) return trace;
  const names = [...new Set(found.map(({ misfit }) => misfit.partition))].join(', ');
  notes.add(
    'cpu-jobs-dropped',
    `left out: jobs without a GPU in a partition that no host type names (${names})`,
    `session "${trace.sessions.ids[found[0]!.session]!}"`,
    found.length,
  );
  return rebuild(trace, finder, 'drop', new ImportNoteList());
}

/** Calls `judge` once for each distinct request. Undefined if the shapes alone show that all fit. */
function misfitFinder(
  trace: Trace,
  judge: (request: HostRequest) => Misfit | undefined,
): MisfitFinder | undefined {
  const { sessions, cells, shapes } = trace;
  const usual = shapes.map((need) => judge({ need, partition: undefined, hostCount: 1 }));
  if (!sessions.partition && !cells.hostCount && !usual.some(Boolean)) return undefined;
  const others = new Map<string, Misfit | undefined>();
  const find = (session: number, shape: number, hostCount = 1): Misfit | undefined => {
    const partition = partitionOf(trace, session);
    if (partition === undefined && hostCount === 1) return usual[shape];
    const key = `${shape} ${hostCount} ${partition ?? ''}`;
    if (!others.has(key)) others.set(key, judge({ need: shapes[shape]!, partition, hostCount }));
    return others.get(key);
  };
  return {
    ofCell: (s, c) => find(s, cells.shape[c]!, cells.hostCount?.[c]),
    ofSession(s) {
      // A session that asks for no more than one of its cells may spread as that cell does.
      const from = sessions.firstCell[s]!;
      const like = cells.shape
        .subarray(from, sessions.firstCell[s + 1])
        .indexOf(sessions.shape[s]!);
      return find(s, sessions.shape[s]!, like === -1 ? 1 : cells.hostCount?.[from + like]);
    },
  };
}

/** A cell that does not fit or, without `cell`, a session whose own request does not. */
interface FoundMisfit {
  readonly misfit: Misfit;
  readonly session: number;
  readonly cell?: number;
}

/** The cells that do not fit or, if all cells fit, the sessions that do not. */
function misfitsOf({ sessions }: Trace, finder: MisfitFinder): FoundMisfit[] {
  const ofCells: FoundMisfit[] = [];
  const ofSessions: FoundMisfit[] = [];
  for (let session = 0; session < sessions.count; session++) {
    for (let cell = sessions.firstCell[session]!; cell < sessions.firstCell[session + 1]!; cell++) {
      const misfit = finder.ofCell(session, cell);
      if (misfit !== undefined) ofCells.push({ misfit, session, cell });
    }
    const misfit = ofCells.length === 0 ? finder.ofSession(session) : undefined;
    if (misfit !== undefined) ofSessions.push({ misfit, session });
  }
  return ofCells.length > 0 ? ofCells : ofSessions;
}

function clip({ need: shape, largest }: Misfit): Shape {
  const host = largest!;
  return resourceVector(
    Math.min(shape.cpuMillis, host.cpuMillis),
    Math.min(shape.memoryMb, host.memoryMb),
    Math.min(shape.gpuMillis, host.gpuMillis),
    Math.min(shape.vramMb, host.vramMb),
  );
}

function describe(v: Shape): string {
  return `${v.gpuMillis / MILLIS} GPUs, ${v.cpuMillis / MILLIS} cores, ${v.memoryMb} MB, ${v.vramMb} MB VRAM`;
}

const SPREADING =
  'A kernel stays on one host. Policies with a container for each cell, such as batch-fcfs, ' +
  'spread a job over several if --hosts are enough. Use';
const CLUSTER_TOO_SMALL =
  'This policy can spread a job over several hosts, but there are too few: raise --hosts or the ' +
  'maxHosts of hostTypes. Otherwise, use';

/** The share of the trace's GPU-hours that these cells have. */
function shareText(trace: Trace, found: readonly FoundMisfit[]): string {
  let work = 0;
  for (const { misfit, cell } of found)
    if (cell !== undefined) work += misfit.need.gpuMillis * trace.cells.durationMs[cell]!;
  return `${percentText(work / Math.max(1, totalCellGpuMillisMs(trace)))} of the GPU-hours`;
}

function partitionRefusal(trace: Trace, found: readonly FoundMisfit[]): NbosError {
  const names = [...new Set(found.map(({ misfit }) => misfit.partition!))];
  const example = JSON.stringify({ name: 'a', gpus: 8, maxHosts: 4, partitions: [names[0]] });
  return new NbosError(
    'trace-oversize',
    `${trace.name}: no host type names the ${names.length > 1 ? 'partitions' : 'partition'} ${names.join(', ')} ` +
      `(${pluralize(found.length, 'job')}, ${shareText(trace, found)})`,
    `List your servers in --config, as in {"hostTypes": [${example}]}, or add --oversize spread, which leaves these jobs out and still runs large jobs on several hosts.`,
  );
}

function refusal(trace: Trace, found: readonly FoundMisfit[]): NbosError {
  const { misfit, session, cell } = found[0]!;
  const { need, partition, hostCount, spreading } = misfit;
  const { sessions } = trace;
  const name = `session "${sessions.ids[session]!}"`;
  // Cores and memory are often assumed in proportion to GPUs, so omit them if GPUs are what lacks.
  const lacksGpus = need.gpuMillis > misfit.largest!.gpuMillis;
  const size = (shape: Shape): string =>
    lacksGpus ? pluralize(shape.gpuMillis / MILLIS, 'GPU') : describe(shape);
  const place =
    cell === undefined
      ? `${name} claims ${size(need)}`
      : `cell ${cell - sessions.firstCell[session]!} of ${name} needs ${size(need)}`;
  const others =
    cell !== undefined && found.length > 1
      ? ` (${found.length} such cells, ${shareText(trace, found)})`
      : '';
  const ofPartition = partition === undefined ? '' : ` of the partition ${partition}`;
  if (spreading === 'too-few-hosts')
    return new NbosError(
      'trace-oversize',
      `${trace.name}: ${place} on ${hostCount} hosts; too few hosts${ofPartition} are large enough for a part of it${others}`,
      'Raise --hosts or the maxHosts of hostTypes, or add --oversize drop or --oversize clip.',
    );
  const why = spreading === 'cluster-too-small' ? CLUSTER_TOO_SMALL : SPREADING;
  return new NbosError(
    'trace-oversize',
    `${trace.name}: ${place}; the largest host${ofPartition} has ${size(misfit.largest!)}${others}`,
    `${cell !== undefined && lacksGpus ? why : 'Use'} larger hosts, --oversize drop or --oversize clip.`,
  );
}

function rebuild(
  trace: Trace,
  finder: MisfitFinder,
  policy: 'drop' | 'clip',
  notes: ImportNoteList,
): Trace {
  const { sessions, cells, shapes } = trace;
  const builder = new TraceBuilder();
  let count = 0;
  let lost = 0;
  let first = '';
  let goneSessions = 0;
  for (let s = 0; s < sessions.count; s++) {
    const from = sessions.firstCell[s]!;
    const to = sessions.firstCell[s + 1]!;
    const kept: CellInput[] = [];
    for (let c = from; c < to; c++) {
      const cell = cellInputOf(trace, c, builder.sessionCount);
      const misfit = finder.ofCell(s, c);
      if (misfit === undefined) {
        kept.push(cell);
        continue;
      }
      if (count++ === 0) first = `cell ${c - from} of session "${sessions.ids[s]!}"`;
      const shape = policy === 'clip' ? clip(misfit) : undefined;
      if (shape !== undefined) kept.push({ ...cell, shape, hostCount: 1 });
      lost += (misfit.need.gpuMillis - (shape?.gpuMillis ?? 0)) * cells.durationMs[c]!;
    }
    const misfit = finder.ofSession(s);
    const emptied = kept.length === 0 && (to > from || misfit !== undefined);
    if (emptied && (policy === 'drop' || misfit?.largest === undefined)) {
      goneSessions++;
      continue;
    }
    // Keep the session's resource request if it fits a host; otherwise let the builder derive the
    // request from the remaining cells.
    const own = shapes[sessions.shape[s]!]!;
    const shape = misfit === undefined ? own : kept.length === 0 ? clip(misfit) : undefined;
    builder.addSession({ ...sessionInputOf(trace, s), ...(shape && { shape }) });
    for (const cell of kept) builder.addCell(cell);
  }
  const done = policy === 'clip' ? 'clipped' : 'dropped';
  const anyHost = sessions.partition === undefined ? 'any host' : 'any host of their partition';
  if (count > 0)
    notes.add(`oversize-${done}`, `cells that need more than ${anyHost} has`, first, count);
  notes.concerns(`oversize-${done}`, done, lost);
  if (goneSessions > 0)
    notes.add(
      'oversize-sessions-dropped',
      `dropped: sessions all of whose cells need more than ${anyHost} has`,
      first,
      goneSessions,
    );
  const { name, source, licence, endMs, originMs } = trace;
  const fitted = builder.build({ name, source, licence, endMs, originMs });
  notes.weigh(fitted);
  return fitted;
}
