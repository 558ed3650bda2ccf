import { assert, NbosError } from '../../core/errors.ts';
import type { RecordedJob } from '../../core/jobs/recorded-job.ts';
import { defaultResourcesForGpus, maxOf, type ResourceVector } from '../../core/state/resources.ts';
import {
  growableFloat64,
  growableUint8,
  growableUint16,
  growableUint32,
  LazyOptionalColumn,
} from '../../util/growable-array.ts';
import { traceHash } from './columns-file-format.ts';
import { DuplicateIdDetector, NameInterner, Renumbering, ResourceInterner } from './interning.ts';
import { type Trace, UNKNOWN_MB } from './trace.ts';
import { validateTrace } from './validate.ts';

/** One notebook session, as passed to `TraceBuilder.addSession`. */
export interface SessionInput {
  readonly id: string;
  readonly startMs: number;
  readonly endMs: number;
  /**
   * The session's resource request; the builder raises it to the maximum over the session's cells.
   */
  readonly shape?: Readonly<ResourceVector>;
  readonly gpuType?: string;
  readonly user?: string;
  /** the most memory that the session uses on one GPU, in whole MB */
  readonly gpuMemoryMb?: number | undefined;
  readonly partition?: string | undefined;
  readonly recordedJob?: RecordedJob | null | undefined;
}

/** One execution of a notebook cell, as passed to `TraceBuilder.addCell`. */
export interface CellInput {
  /** handle of the cell's session, as returned by `TraceBuilder.addSession` */
  readonly session: number;
  readonly submitMs: number;
  readonly durationMs: number;
  readonly shape: Readonly<ResourceVector>;
  /** mean utilisation of the cell's GPUs in percent, 0 … 100 */
  readonly utilizationPct?: number | undefined;
  readonly model?: string;
  readonly dataset?: string;
  readonly stateBytes?: number;
  /**
   * The cell's position within its session; set it for all cells or for none. If it is set, cells
   * are ordered by it and their submit times must not decrease. Otherwise they are ordered by
   * submit time.
   */
  readonly index?: number;
  /** the job's name in the source file, if it differs from the session id */
  readonly job?: string;
  readonly priority?: number | undefined;
  /** time from the cell's submission to its deadline */
  readonly dueInMs?: number | undefined;
  /** the number of hosts on which the job ran in its log; default 1 */
  readonly hostCount?: number | undefined;
  /** the run time that the scheduler expects; default `durationMs` */
  readonly estimateMs?: number | undefined;
  /** how long the job waited in its log */
  readonly recordedWaitMs?: number | undefined;
}

/**
 * Jobs as parallel arrays; each job becomes a session with one cell. Names and resource requests
 * (shapes) are given as indexes into lists of distinct values.
 */
export interface JobColumns {
  readonly count: number;
  /** each job's id, which becomes its session id and must be unique */
  readonly ids: readonly string[];
  readonly submitMs: Float64Array;
  readonly durationMs: Float64Array;
  readonly shape: DictionaryColumn<Readonly<ResourceVector>>;
  readonly user: DictionaryColumn<string>;
  readonly gpuType: DictionaryColumn<string>;
  readonly model: DictionaryColumn<string>;
  /** each job's priority; empty if the jobs have no priorities */
  readonly priority?: readonly number[];
  readonly dueInMs?: readonly number[];
  readonly partition?: readonly string[];
  readonly hostCount?: readonly number[];
  readonly estimateMs?: readonly number[];
  readonly recordedWaitMs?: readonly number[];
  readonly gpuMemoryMb?: readonly (number | undefined)[];
  readonly utilizationPct?: readonly (number | undefined)[];
}

/** A dictionary-encoded column: its distinct values, and for each row the index of its value. */
export interface DictionaryColumn<V> {
  readonly values: readonly V[];
  /** for each row, the index of its value in `values`; rows beyond this array's end use index 0 */
  readonly numbers: Uint32Array;
}

/** The name, origin and time span of a trace, as passed to `TraceBuilder.build`. */
export interface TraceMeta {
  readonly name: string;
  readonly source: string;
  readonly licence?: string;
  /** end of the trace; default the last session's end */
  readonly endMs?: number;
  /** ms that the caller has already subtracted from the source file's timestamps; default 0 */
  readonly originMs?: number;
  /** shift all times so that the first session opens at 0 */
  readonly rebase?: boolean;
}

const NO_UTILIZATION = 255;
const NO_STATE = -1;
const UNKNOWN_SHAPE = 0xffffffff;
const MAX_SHORT = 0xffff;
const MAX_WORD = 0xffffffff;

/**
 * Builds a `Trace` from sessions and cells that are added in any order. It sorts sessions by start
 * time and id, and groups cells by session, so equal content always gives the same trace and hash.
 * A builder can build only one trace.
 */
export class TraceBuilder {
  readonly #ids: string[] = [];
  /** maps each session id to the number that `addSession` returned; built on the first lookup */
  #handles: Map<string, number> | undefined;
  readonly #seen = new DuplicateIdDetector();
  readonly #start = growableFloat64();
  readonly #end = growableFloat64();
  readonly #sessionShape = growableUint32();
  readonly #gpuType = growableUint16();
  readonly #user = growableUint32();
  readonly #gpuMemory = new LazyOptionalColumn<number>(UNKNOWN_MB);
  readonly #partition = new LazyOptionalColumn<string>('');
  readonly #recordedJobs = new LazyOptionalColumn<RecordedJob | null>(null);

  readonly #session = growableUint32();
  readonly #submit = growableFloat64();
  readonly #duration = growableFloat64();
  readonly #shape = growableUint32();
  readonly #utilization = growableUint8();
  readonly #model = growableUint16();
  readonly #dataset = growableUint16();
  /** size in bytes of the session's state after each cell; empty until some cell gives a size */
  readonly #state = growableFloat64();
  readonly #index = growableUint32();
  readonly #jobs = new LazyOptionalColumn<string>('');
  readonly #priority = new LazyOptionalColumn<number>(0);
  readonly #dueIn = new LazyOptionalColumn<number>(-1);
  readonly #hostCount = new LazyOptionalColumn<number>(1);
  readonly #estimate = new LazyOptionalColumn<number>(-1);
  readonly #recordedWait = new LazyOptionalColumn<number>(-1);

  readonly #shapes = new ResourceInterner();
  readonly #gpuTypes = new NameInterner('GPU types', MAX_SHORT);
  readonly #users = new NameInterner('users', MAX_WORD);
  readonly #models = new NameInterner('models', MAX_SHORT);
  readonly #datasets = new NameInterner('data sets', MAX_SHORT);

  get sessionCount(): number {
    return this.#ids.length;
  }

  get cellCount(): number {
    return this.#submit.length;
  }

  /**
   * Adds a notebook session.
   * @returns the number (handle) by which `addCell` refers to the session
   * @throws NbosError trace-duplicate for an id seen before
   */
  addSession(s: SessionInput): number {
    if (this.#seen.seen(s.id))
      throw new NbosError('trace-duplicate', `session "${s.id}" exists twice`, 'Keep one of them.');
    const handle = this.#ids.length;
    this.#handles?.set(s.id, handle);
    this.#ids.push(s.id);
    this.#start.push(s.startMs);
    this.#end.push(s.endMs);
    this.#sessionShape.push(s.shape ? this.#shapes.numberOf(s.shape) : UNKNOWN_SHAPE);
    this.#gpuType.push(this.#gpuTypes.numberOf(s.gpuType ?? ''));
    this.#user.push(this.#users.numberOf(s.user ?? ''));
    this.#gpuMemory.set(handle, s.gpuMemoryMb);
    this.#partition.set(handle, s.partition);
    this.#recordedJobs.set(handle, s.recordedJob);
    return handle;
  }

  /** Looks up the number that `addSession` returned for this session id; undefined if unknown. */
  sessionOf(id: string): number | undefined {
    this.#handles ??= new Map(this.#ids.map((each, handle) => [each, handle]));
    return this.#handles.get(id);
  }

  /** Updates a session's end, for sources that reveal it only later. */
  setSessionEnd(session: number, endMs: number): void {
    this.#end.data[session] = endMs;
  }

  setSessionGpuMemory(session: number, mb: number): void {
    this.#gpuMemory.set(session, mb);
  }

  /** Updates a session's start time, for sources that reveal it only later. */
  setSessionStart(session: number, startMs: number): void {
    this.#start.data[session] = startMs;
  }

  sessionStart(session: number): number {
    return this.#start.data[session]!;
  }

  addCell(c: CellInput): void {
    this.#session.push(c.session);
    this.#submit.push(c.submitMs);
    this.#duration.push(c.durationMs);
    this.#shape.push(this.#shapes.numberOf(c.shape));
    this.#utilization.push(c.utilizationPct ?? NO_UTILIZATION);
    this.#model.push(c.model ? this.#models.numberOf(c.model) : 0);
    this.#dataset.push(c.dataset ? this.#datasets.numberOf(c.dataset) : 0);
    const stateBytes = c.stateBytes ?? NO_STATE;
    if (stateBytes !== NO_STATE || this.#state.length > 0) {
      this.#fillState(this.#submit.length - 1);
      this.#state.push(stateBytes);
    }
    if (c.index !== undefined) this.#index.push(c.index);
    const cell = this.#submit.length - 1;
    this.#jobs.set(cell, c.job);
    this.#priority.set(cell, c.priority);
    this.#dueIn.set(cell, c.dueInMs);
    this.#hostCount.set(cell, c.hostCount);
    this.#estimate.set(cell, c.estimateMs);
    this.#recordedWait.set(cell, c.recordedWaitMs);
  }

  /**
   * Adds sessions of one cell each: the same as `addSession` and `addCell` for every job, several
   * times faster. Only for a builder without any session.
   */
  addJobs(jobs: JobColumns): void {
    const { count, ids, submitMs, durationMs, shape, user, gpuType, model } = jobs;
    for (const [job, value] of jobs.priority?.entries() ?? []) this.#priority.set(job, value);
    for (const [job, value] of jobs.dueInMs?.entries() ?? []) this.#dueIn.set(job, value);
    for (const [job, mb] of jobs.gpuMemoryMb?.entries() ?? []) this.#gpuMemory.set(job, mb);
    for (const [job, name] of jobs.partition?.entries() ?? []) this.#partition.set(job, name);
    for (const [job, hosts] of jobs.hostCount?.entries() ?? []) this.#hostCount.set(job, hosts);
    for (const [job, ms] of jobs.estimateMs?.entries() ?? []) this.#estimate.set(job, ms);
    for (const [job, ms] of jobs.recordedWaitMs?.entries() ?? []) this.#recordedWait.set(job, ms);
    assert(this.#ids.length === 0, 'jobs are added to a builder that has sessions');
    const own = new Uint32Array(count);
    const ends = new Float64Array(count);
    for (let job = 0; job < count; job++) {
      this.#ids.push(ids[job]!);
      own[job] = job;
      ends[job] = submitMs[job]! + durationMs[job]!;
    }
    const shapes = renumbered(shape, count, (each) => this.#shapes.numberOf(each));
    this.#start.append(submitMs, count);
    this.#end.append(ends, count);
    this.#sessionShape.append(shapes, count);
    this.#gpuType.append(
      renumbered(gpuType, count, (each) => this.#gpuTypes.numberOf(each)),
      count,
    );
    this.#user.append(
      renumbered(user, count, (each) => this.#users.numberOf(each)),
      count,
    );
    this.#session.append(own, count);
    this.#submit.append(submitMs, count);
    this.#duration.append(durationMs, count);
    this.#shape.append(shapes, count);
    const percents = new Uint8Array(count).fill(NO_UTILIZATION);
    percents.set(jobs.utilizationPct?.map((percent) => percent ?? NO_UTILIZATION) ?? []);
    this.#utilization.append(percents, count);
    this.#model.append(
      renumbered(model, count, (each) => this.#models.numberOf(each)),
      count,
    );
    this.#dataset.append(new Uint16Array(count), count);
  }

  /**
   * Sorts and validates the added sessions and cells, and returns the finished trace.
   * @throws NbosError trace-empty without any session; trace-bad-value for a time that is not a
   * whole number of ms from 0 on; trace-order for a session that closes before it opens, a cell
   * outside its session, and time running backwards; trace-duplicate for equal cell indexes
   */
  build(meta: TraceMeta): Trace {
    if (this.#ids.length === 0)
      throw new NbosError(
        'trace-empty',
        `trace "${meta.name}" has no session`,
        'Check that the right file was named and that options did not drop everything.',
      );
    const order = this.#sessionOrder();
    const firstCell = new Uint32Array(this.#ids.length + 1);
    const cellOrder = this.#cellOrder(order, firstCell);
    const recordedJobs = this.#recordedJobs.take(this.#ids.length, order);
    const sessions = {
      count: this.#ids.length,
      ids: order === undefined ? this.#ids : Array.from(order, (handle) => this.#ids[handle]!),
      startMs: this.#start.take(order),
      endMs: this.#end.take(order),
      shape: this.#sessionShape.take(order),
      gpuType: this.#gpuType.take(order),
      user: this.#user.take(order),
      firstCell,
      gpuMemoryMb: this.#gpuMemory.take(this.#ids.length, order),
      partition: this.#partition.take(this.#ids.length, order),
      ...(recordedJobs && { recordedJobs }),
    };
    const count = this.#submit.length;
    if (this.#state.length > 0) this.#fillState(count);
    const cells = {
      count,
      submitMs: this.#submit.take(cellOrder),
      durationMs: this.#duration.take(cellOrder),
      shape: this.#shape.take(cellOrder),
      utilizationPct: this.#utilization.take(cellOrder),
      model: this.#model.take(cellOrder),
      dataset: this.#dataset.take(cellOrder),
      stateBytes:
        this.#state.length > 0
          ? this.#state.take(cellOrder)
          : new Float64Array(count).fill(NO_STATE),
      jobs: this.#jobs.take(count, cellOrder),
      priority: this.#priority.take(count, cellOrder),
      dueInMs: this.#dueIn.take(count, cellOrder),
      hostCount: this.#hostCount.take(count, cellOrder),
      estimateMs: this.#estimate.take(count, cellOrder),
      recordedWaitMs: this.#recordedWait.take(count, cellOrder),
    };
    const shiftMs = meta.rebase ? rebase(sessions, cells) : 0;
    const originMs = (meta.originMs ?? 0) + shiftMs;
    const names = this.#number(sessions, cells);
    const endMs = Math.max(meta.endMs ?? 0, lastOf(sessions.endMs));
    const { name, source, licence = 'not stated' } = meta;
    const trace = { name, source, licence, hash: '', endMs, originMs, ...names, sessions, cells };
    validateTrace(trace);
    trace.hash = traceHash(trace);
    return trace;
  }

  #fillState(length: number): void {
    while (this.#state.length < length) this.#state.push(NO_STATE);
  }

  /** The permutation that sorts the sessions, or undefined if they are already sorted. */
  #sessionOrder(): Uint32Array | undefined {
    const start = this.#start.data;
    const ids = this.#ids;
    const compare = (a: number, b: number): number =>
      start[a]! - start[b]! || (ids[a]! < ids[b]! ? -1 : 1);
    let sorted = 1;
    while (sorted < ids.length && compare(sorted - 1, sorted) < 0) sorted++;
    return sorted >= ids.length ? undefined : Uint32Array.from(ids.keys()).sort(compare);
  }

  /**
   * Returns the permutation that sorts the cells by session and then within each session, or
   * undefined if they are already sorted. Writes the index of each session's first cell to
   * `firstCell`.
   */
  #cellOrder(ofSessions: Uint32Array | undefined, firstCell: Uint32Array): Uint32Array | undefined {
    const count = this.#submit.length;
    const session = this.#session.data;
    const sessions = this.#ids.length;
    if (ofSessions === undefined && count === sessions && isCounted(session, count)) {
      for (let s = 0; s <= sessions; s++) firstCell[s] = s;
      return undefined;
    }
    const sessionOrder = ofSessions ?? Uint32Array.from({ length: sessions }, (_, s) => s);
    const rank = new Uint32Array(sessions);
    for (let r = 0; r < sessions; r++) rank[sessionOrder[r]!] = r;
    for (let i = 0; i < count; i++) firstCell[rank[session[i]!]! + 1]!++;
    for (let r = 0; r < sessions; r++) firstCell[r + 1]! += firstCell[r]!;
    const next = firstCell.slice(0, sessions);
    const order = new Uint32Array(count);
    for (let i = 0; i < count; i++) order[next[rank[session[i]!]!]!++] = i;
    const indexed = this.#index.length > 0;
    assert(!indexed || this.#index.length === count, 'cells with and without an index are mixed');
    const key = indexed ? this.#index.data : this.#submit.data;
    for (let r = 0; r < sessions; r++) {
      if (firstCell[r + 1]! - firstCell[r]! < 2) continue;
      const cells = order.subarray(firstCell[r]!, firstCell[r + 1]!);
      if (!isSorted(cells, key)) cells.sort((a, b) => key[a]! - key[b]! || a - b);
      if (indexed) this.#refuseEqualIndexes(cells, this.#ids[sessionOrder[r]!]!);
    }
    return order.every((cell, i) => cell === i) ? undefined : order;
  }

  #refuseEqualIndexes(cells: Uint32Array, id: string): void {
    const index = this.#index.data;
    for (let i = 1; i < cells.length; i++) {
      if (index[cells[i]!] === index[cells[i - 1]!])
        throw new NbosError(
          'trace-duplicate',
          `session "${id}" has cell ${index[cells[i]!]} twice`,
          'Keep one of the two rows.',
        );
    }
  }

  /**
   * Raises each session's resource request (shape) to the maximum over its cells. Then renumbers
   * the shapes, users, GPU types, models and data sets in order of first use.
   */
  #number(sessions: Trace['sessions'], cells: Trace['cells']) {
    for (let s = 0; s < sessions.count; s++) {
      const given = sessions.shape[s]!;
      let shape = given === UNKNOWN_SHAPE ? undefined : this.#shapes.shapes[given]!;
      let last = -1;
      for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
        const number = cells.shape[c]!;
        if (number === last) continue;
        last = number;
        const own = this.#shapes.shapes[number]!;
        shape = shape === undefined ? own : maxOf(shape, own);
      }
      sessions.shape[s] = this.#shapes.numberOf(shape ?? defaultResourcesForGpus(0));
    }
    const shapes = new Renumbering(this.#shapes.shapes.length);
    shapes.apply(sessions.shape);
    shapes.apply(cells.shape);
    return {
      shapes: shapes.used.map((old) => this.#shapes.shapes[old]!),
      gpuTypes: renumber(this.#gpuTypes, sessions.gpuType),
      users: renumber(this.#users, sessions.user),
      models: renumber(this.#models, cells.model),
      datasets: renumber(this.#datasets, cells.dataset),
    };
  }
}

/**
 * Re-indexes a column: replaces each index into `values` by the index that `numberOf` returns for
 * the same value.
 */
function renumbered<V>(
  { values, numbers }: DictionaryColumn<V>,
  count: number,
  numberOf: (value: V) => number,
): Uint32Array {
  const to = Uint32Array.from(values, numberOf);
  if (to.every((number, at) => number === at) && numbers.length >= count) return numbers;
  return new Uint32Array(count).map((_, i) => to[numbers[i] ?? 0]!);
}

function renumber(list: NameInterner, column: Uint32Array | Uint16Array): string[] {
  const numbering = new Renumbering(list.names.length, 1);
  numbering.apply(column);
  return numbering.used.map((old) => list.names[old]!);
}

/** Whether the first `count` numbers are 0, 1, 2 and so on. */
function isCounted(numbers: Uint32Array, count: number): boolean {
  for (let i = 0; i < count; i++) if (numbers[i] !== i) return false;
  return true;
}

function isSorted(cells: Uint32Array, key: Float64Array | Uint32Array): boolean {
  for (let i = 1; i < cells.length; i++) {
    if (key[cells[i]!]! < key[cells[i - 1]!]!) return false;
  }
  return true;
}

function lastOf(times: Float64Array): number {
  let last = 0;
  for (const time of times) if (time > last) last = time;
  return last;
}

/** Shifts all times so that the first session opens at 0, and returns the offset subtracted. */
function rebase(sessions: Trace['sessions'], cells: Trace['cells']): number {
  const first = sessions.startMs[0]!;
  for (const times of [sessions.startMs, sessions.endMs, cells.submitMs]) {
    for (let i = 0; i < times.length; i++) times[i]! -= first;
  }
  return first;
}
