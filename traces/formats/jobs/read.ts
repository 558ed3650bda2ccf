import { defaultResourcesForGpus } from '../../../core/state/resources.ts';
import { ImportNoteList } from '../../native/import-notes.ts';
import { DuplicateIdDetector } from '../../native/interning.ts';
import { findColumnIndex, type Header } from '../../tables/header.ts';
import { RowError, RowErrorList } from '../../tables/row-errors.ts';
import { readTable, type TableRow } from '../../tables/table.ts';
import { ambiguousDateParts, type DateOrder, mayBeRepeatedHour } from '../../tables/times.ts';
import { gpuMillisOf, MAX_GPUS, MS_PER_S, warnOfGuessedEncoding } from '../gpu-and-time-fields.ts';
import { GpusPerResourceUnit } from '../gpu-resources.ts';
import type { ImportContext } from '../importer.ts';
import { type ColumnWithUnit, type FieldColumns, findColumns, type JobField } from './columns.ts';
import { JobAmountReader, JobTextReader, RequestedColumns } from './field-readers.ts';
import { type InternedTextColumn, JobRows } from './job-rows.ts';
import type { JobFormat } from './known-formats.ts';
import { OpenEndedJobs } from './open-ended-jobs.ts';
import { SlurmGpuUsageCollector } from './slurm-usage.ts';
import { isMissing, TimeColumnParser } from './time-column-parser.ts';
import { TimeLimitReader } from './time-limits.ts';
import { inferTimestampUnitMs } from './time-unit-guesses.ts';
import { hasTotalLabel, TotalsRowDetector } from './totals-row.ts';

const MILLIS = 1_000;
const HOUR_MS = 3_600_000;
/**
 * Submit times of at least this value are taken as Unix timestamps. For such a job, a start or end
 * time of 0 means that the time is missing, not 1 January 1970.
 */
const SURELY_A_DATE = 1e9;
/** A column of GPU memory whose values never exceed this number is probably in GB, not MB. */
const MAX_LIKELY_GB = 200;
const MOMENTS = ['submit', 'start', 'end', 'deadline'] as const;

/** The jobs read from a table, with the facts needed to infer the units of their times. */
export interface TableOfJobs {
  readonly jobs: JobRows;
  readonly submit: TimeColumnParser;
  /**
   * The run time column; undefined if run times are end minus start, or estimated from `gpuHours`.
   */
  readonly duration: TimeColumnParser | undefined;
  /**
   * True if the columns listed in `JobFormat.minutesWhenZero` are 0 in every row, which means that
   * the table's times are in minutes.
   */
  readonly allZero: boolean;
  readonly openEnds: OpenEndedJobs;
  /** the number of different partitions in the table, also without --partitions */
  readonly partitionCount: number;
}

/** Reads a table whose rows are jobs. @throws NbosError as `readTable` */
export async function readJobs(
  context: ImportContext,
  format: JobFormat,
  found: FieldColumns,
  header: Header,
): Promise<TableOfJobs> {
  const { path, notes, onProgress } = context;
  const order = await dateOrderOf(path, (found.submit ?? found.start)![0]!.column, header);
  const pass = async (
    faults: RowErrorList,
    isDated: boolean,
  ): Promise<[TableOfJobs, ImportNoteList]> => {
    const own = new ImportNoteList();
    const reader = new JobReader({ ...context, notes: own }, format, found, header, {
      order,
      isDated,
    });
    const columns = { required: reader.columns.names, header };
    const table = await readTable(path, columns, (row) => reader.read(row), { onProgress, faults });
    warnOfGuessedEncoding(table, own);
    const read = reader.table();
    reader.usage?.fill(read.jobs, found, own, path);
    return [read, own];
  };
  let [read, noted] = await pass(context.faults, false);
  // If submit times of 0 appear among real dates, 0 means "missing": read the table again with that
  // rule. Use a throwaway fault list, because the first pass has already counted the bad rows.
  if (hasZeroAmongDates(read, format)) [read, noted] = await pass(new RowErrorList(true), true);
  notes.addAll(noted);
  const free = read.jobs.gpuTypes.clear((name) => name.includes('|'));
  const message = 'placed on any type of GPU: jobs that name several types to choose from';
  if (free > 0) notes.add('gpu-type-alternatives', message, path, free);
  for (const [field, values, max, unit, other] of [
    ['gpu_load', read.jobs.utilizationPct, 1, '%', 'share'],
    ['gpu_memory', read.jobs.gpuMemoryMb, MAX_LIKELY_GB, 'MB', 'GB'],
  ] as const)
    if (found[field]?.[0]?.unit === '' && values.every((value = 0) => value <= max))
      notes.add(
        `${field.replace('_', '-')}-unit`,
        `${field} is read in ${unit}, and never exceeds ${max}; its column may need :${other}`,
        path,
      );
  return read;
}

export function eligibleColumnOf(
  { eligible = [] }: JobFormat,
  { names }: Header,
): ColumnWithUnit | undefined {
  return findColumns({ submit: eligible }, names).submit?.[0];
}

function roundedIfGiven(value: number): number | undefined {
  return Number.isNaN(value) ? undefined : Math.round(value);
}

/** Whether some jobs were submitted at time 0, and all others decades after 1970. */
function hasZeroAmongDates({ jobs, submit }: TableOfJobs, format: JobFormat): boolean {
  let [first, last, zeroes] = [Number.POSITIVE_INFINITY, 0, 0];
  for (let job = 0; job < jobs.count; job++) {
    const at = jobs.submit.data[job]!;
    if (at === 0) zeroes++;
    else if (at < first) first = at;
    if (at > last) last = at;
  }
  const unitMs = inferTimestampUnitMs(first);
  if (zeroes === 0 || unitMs === undefined) return false;
  if (!submit.isOpen) return unitMs === 1;
  // Large submit times may be Unix timestamps, or offsets from the log's start in a unit such as
  // ns. Take them as Unix timestamps if the format normally uses seconds, or if they span less than
  // a quarter of the earliest value, which offsets would hardly do.
  return format.prefersSeconds === true || (jobs.count - zeroes > 1 && last - first < first / 4);
}

/** Infers from a column's values whether dates such as 01/02/2024 have the day first. */
async function dateOrderOf(
  path: string,
  column: string,
  header: Header,
): Promise<DateOrder | undefined> {
  let order: DateOrder | undefined;
  const enough = new Error('seen enough');
  const sample = (row: TableRow): void => {
    const date = ambiguousDateParts(row.text(0).trim());
    if (date !== undefined) order = date[0] > 12 ? 'dmy' : date[1] > 12 ? 'mdy' : undefined;
    if (date === undefined || order !== undefined) throw enough;
  };
  try {
    await readTable(path, { required: [column], header }, sample);
  } catch (error) {
    if (error !== enough) throw error;
  }
  return order;
}

/** Converts the rows of a job table into the columns of `JobRows`. */
class JobReader {
  readonly columns = new RequestedColumns();
  readonly usage: SlurmGpuUsageCollector | undefined;
  readonly #jobs = new JobRows();
  readonly #context: ImportContext;
  readonly #format: JobFormat;
  readonly #submit: TimeColumnParser | undefined;
  readonly #eligible: TimeColumnParser | undefined;
  readonly #start: TimeColumnParser | undefined;
  readonly #end: TimeColumnParser | undefined;
  readonly #duration: TimeColumnParser | undefined;
  /**
   * Index of the end time column, in a table that also has a run time column. It is read only to
   * detect unfinished jobs, whose end time is empty.
   */
  readonly #endGiven: number | undefined;
  /**
   * The end time column, if the table also has start and run time columns. A row with an empty run
   * time uses end minus start instead.
   */
  readonly #spareEnd: TimeColumnParser | undefined;
  readonly #timeLimit: TimeLimitReader | undefined;
  /** index of the column `JobFormat.wait` */
  readonly #wait: number | undefined;
  /** true if the table has separate columns for submission and start */
  readonly #hasStarts: boolean;
  readonly #nodes: JobAmountReader | undefined;
  readonly #partition: JobTextReader | undefined;
  /** true if the table's times are Unix timestamps, so that a time of 0 means "missing" */
  readonly #isDated: boolean;
  readonly #deadline: TimeColumnParser | undefined;
  readonly #priority: number | undefined;
  readonly #gpus: Pick<JobAmountReader, 'read' | 'where'> | undefined;
  readonly #cpus: JobAmountReader | undefined;
  readonly #memory: JobAmountReader | undefined;
  readonly #gpuMemory: JobAmountReader | undefined;
  readonly #gpuLoad: JobAmountReader | undefined;
  readonly #id: JobTextReader | undefined;
  readonly #model: JobTextReader | undefined;
  readonly #texts: readonly (readonly [InternedTextColumn, JobTextReader])[];
  readonly #zeroes: readonly number[];
  #allZero: boolean;
  readonly #seen = new DuplicateIdDetector();
  readonly #seenStarts = new DuplicateIdDetector();
  /** how often each requeued job has appeared in the table so far, by job id */
  readonly #attempts = new Map<string, number>();
  readonly #openEnds = new OpenEndedJobs();
  readonly #sums = new TotalsRowDetector();
  #lastId = '';
  #gpuMillis = -1;
  /**
   * Caches the default resource request (CPU, memory, GPUs) for each GPU count. The key is the
   * count in thousandths of a GPU; the value is the request's index in `JobRows.shapes`.
   */
  readonly #usualShapes = new Map<number, number>();

  constructor(
    context: ImportContext,
    format: JobFormat,
    found: FieldColumns,
    header: Header,
    { order, isDated }: { readonly order: DateOrder | undefined; readonly isDated: boolean },
  ) {
    this.#isDated = isDated;
    const { columns } = this;
    this.#context = context;
    this.#format = format;
    // A table's timestamps are compared with each other, so a unit given for one applies to all.
    const shared = MOMENTS.map((field) => found[field]?.[0]?.unit).find(Boolean) ?? order ?? '';
    const time = (field: (typeof MOMENTS)[number] | 'duration'): TimeColumnParser | undefined => {
      const [factor] = found[field] ?? [];
      if (factor === undefined) return undefined;
      const unit = factor.unit || (field === 'duration' ? '' : shared);
      const isNeeded = field === 'duration' || field === (found.submit ? 'submit' : 'start');
      const kind = {
        isLength: field === 'duration',
        mayLack: format.mayLack === true || !isNeeded,
      };
      return new TimeColumnParser(columns.positionOf(factor), { ...factor, unit }, kind);
    };
    const tres = {
      resources: new GpusPerResourceUnit(context.options.gpuTres),
      notes: context.notes,
    };
    const amount = (field: JobField, mayLack: boolean): JobAmountReader | undefined =>
      found[field] && new JobAmountReader(columns, field, found[field], mayLack, tres);
    this.#submit = time('submit');
    const eligible = eligibleColumnOf(format, header);
    this.#eligible =
      eligible &&
      new TimeColumnParser(
        columns.positionOf(eligible),
        { ...eligible, unit: eligible.unit || shared },
        { isLength: false, mayLack: true },
      );
    this.#start = time('start');
    this.#duration = time('duration');
    this.#end = this.#duration === undefined ? time('end') : undefined;
    const [end] = found.end ?? [];
    if (this.#duration !== undefined && format.mayLack === true && end !== undefined)
      this.#endGiven = columns.positionOf(end);
    this.#spareEnd = this.#duration && this.#start && time('end');
    this.#timeLimit = found.time_limit && new TimeLimitReader(columns, found.time_limit[0]!);
    if (format.wait !== undefined && findColumnIndex(header.names, format.wait) >= 0)
      this.#wait = columns.positionOf({ column: format.wait });
    this.#hasStarts = Boolean(this.#submit && this.#start && this.#submit.c !== this.#start.c);
    this.#partition = found.partition && new JobTextReader(columns, found.partition);
    this.#deadline = time('deadline');
    this.#priority = found.priority && columns.positionOf(found.priority[0]!);
    const gpus = amount('gpus', format.blankMeansNoGpu === true);
    const own = format.gpusOf?.(header, (column) => columns.positionOf({ column }), tres);
    this.#gpus = own === undefined ? gpus : { read: own, where: (row) => gpus!.where(row) };
    this.#nodes = amount('nodes', true);
    this.#cpus = amount('cpus', true);
    this.#memory = amount('memory', true);
    this.#gpuMemory = amount('gpu_memory', true);
    this.#gpuLoad = amount('gpu_load', true);
    this.usage = SlurmGpuUsageCollector.of(header, columns);
    this.#id = found.id && new JobTextReader(columns, found.id);
    this.#model = found.model && new JobTextReader(columns, found.model);
    const { users, sessions, gpuTypes, models } = this.#jobs;
    const texts = { user: users, session: sessions, gpu_type: gpuTypes, model: models } as const;
    this.#texts = (Object.keys(texts) as (keyof typeof texts)[]).flatMap((field) =>
      found[field] ? [[texts[field], new JobTextReader(columns, found[field])] as const] : [],
    );
    const telling = format.minutesWhenZero ?? [];
    const there = telling.filter((name) => findColumnIndex(header.names, name) >= 0);
    this.#allZero = telling.length > 0 && there.length === telling.length;
    this.#zeroes = there.map((column) => columns.positionOf({ column }));
  }

  read(row: TableRow): void {
    try {
      this.#readJob(row);
    } catch (error) {
      if (!(error instanceof RowError && hasTotalLabel(row))) throw error;
      this.#noteTotal(row);
    }
  }

  #noteTotal(row: TableRow): void {
    this.#note(row, 'totals-row', 'left out: rows of totals');
  }

  /** Adds the job in one table row. Validates first, so that a bad row adds no partial job. */
  #readJob(row: TableRow): void {
    const format = this.#format;
    const name = this.#id?.read(row) ?? '';
    if (format.isPart?.(name, this.#lastId)) {
      this.usage?.read(row, name);
      this.#note(row, 'job-parts', 'left out: parts of other jobs');
      return;
    }
    this.#lastId = name;
    this.usage?.begin(undefined);
    let start = this.#start?.read(row);
    let submit = this.#submit?.read(row) ?? start!;
    const hasSubmit = this.#isDated ? submit > 0 : submit >= 0;
    if (this.#isDated && !submit) {
      submit = start = start || Number.NaN;
      if (submit > 0)
        this.#note(row, 'submit-assumed', 'jobs without a submit time: their start is taken');
    }
    const isOlder = format.hasOpenEnds === true && !this.#isDated && Number.isNaN(submit);
    if (isOlder) submit = start = start || 0;
    else if (start === 0 && submit >= SURELY_A_DATE) start = Number.NaN;
    if (start! < submit) this.#expectClockChange(row, this.#start!, this.#submit!, start!, submit);
    // A job that was started again can have the time at which its next attempt became eligible.
    const eligible = this.#eligible?.read(row) ?? Number.NaN;
    if (eligible > submit && !(eligible > start!)) submit = eligible;
    const shape = this.#shapeOf(row);
    const began = start ?? submit;
    const isTimedByEnds = this.#hasOnlyEnd(row);
    const duration = isTimedByEnds
      ? this.#timeUntil(this.#spareEnd!, row, began)
      : this.#durationOf(row, began);
    const numbers = { submit, duration, gpuMillis: this.#gpuMillis };
    if (Number.isNaN(began + duration) ? hasTotalLabel(row) : this.#sums.isTotal(row, numbers)) {
      this.#noteTotal(row);
      return;
    }
    const priority = this.#priority === undefined ? 0 : this.#priorityOf(row, this.#priority);
    const deadline = this.#deadline?.read(row);
    const gpuMemoryMb = this.#gpuMemory?.read(row);
    const gpuLoad = this.#gpuLoad?.read(row);
    const openEnds = this.#openEnds;
    const last = (this.#end === undefined ? 0 : duration || 0) + (began || submit);
    if (last > openEnds.latest) openEnds.latest = last;
    const never = format.mayLack === true && start === undefined && duration === 0;
    const outlives = format.hasOpenEnds === true && began >= 0 && Number.isNaN(duration);
    if (never || !(outlives || submit + duration + began >= 0)) {
      this.#note(row, 'jobs-without-times', 'jobs that never started or never ended');
      this.#leaveOut(row, began, duration);
      return;
    }
    const { options, notes } = this.#context;
    const nodes = this.#nodes?.read(row);
    const estimateMs =
      options.estimates === 'limits' ? this.#timeLimit?.estimateMs(row, notes) : undefined;
    const id = this.#id === undefined ? '' : this.#distinctId(row, name, began);
    if (id === undefined) return;
    this.#sums.add(numbers);
    const jobs = this.#jobs;
    if (outlives || isOlder || this.#isRunning(row, submit)) {
      this.#note(
        row,
        'jobs-unfinished',
        'jobs that began before the trace or had not ended, cut at its ends',
      );
      if (outlives) openEnds.keepToEnd(jobs.count);
      else openEnds.keep(jobs.count);
    }
    if (isTimedByEnds) {
      this.#note(row, 'durations-from-ends', 'jobs without a run time: taken from start to end');
      jobs.timedByEnds.add(jobs.count);
    }
    this.usage?.begin({ job: jobs.count, id: name, gpus: this.#gpuMillis / MILLIS });
    if (this.#id !== undefined) jobs.ids.push(id);
    jobs.submit.push(submit);
    jobs.duration.push(outlives ? began : duration);
    jobs.shape.push(shape);
    if (nodes !== undefined) jobs.hostCount.push(this.#hostCountOf(row, nodes));
    if (estimateMs !== undefined) jobs.estimateMs.push(estimateMs);
    if (this.#wait !== undefined) {
      const seconds = row.numberOrNaN(this.#wait);
      jobs.waited.push(seconds >= 0 ? seconds * MS_PER_S : -1);
    } else if (this.#hasStarts) {
      // The start can read earlier than the submission only in the hour that repeats.
      jobs.waited.push(hasSubmit ? began - submit + (began < submit ? HOUR_MS : 0) : -1);
    }
    const partition = this.#partition?.numberIn(row, jobs.partitions.list);
    if (partition !== undefined && options.partitions) {
      jobs.partitions.of.push(partition);
      if (partition === 0)
        this.#note(row, 'partition-missing', 'jobs without a partition may run on any host');
    }
    if (gpuMemoryMb !== undefined) jobs.gpuMemoryMb.push(roundedIfGiven(gpuMemoryMb));
    if (gpuLoad !== undefined) jobs.utilizationPct.push(roundedIfGiven(gpuLoad));
    if (Number.isNaN(gpuMemoryMb))
      this.#note(
        row,
        'gpu-memory-missing',
        "jobs without gpu_memory get their session's peak, or else an assumed model size",
      );
    if (Number.isNaN(gpuLoad))
      this.#note(row, 'gpu-load-missing', 'jobs without gpu_load get a drawn load on a shared GPU');
    if (this.#priority !== undefined) jobs.priority.push(priority);
    if (deadline !== undefined) jobs.dueIn.push(deadline >= submit ? deadline - submit : -1);
    if (deadline! < submit) this.#note(row, 'deadline-ignored', 'deadlines before the submission');
    for (const c of this.#zeroes) if (row.numberOrNaN(c) !== 0) this.#allZero = false;
    const madeUp = this.#allZero ? jobs.models : undefined;
    for (const [names, column] of this.#texts)
      names.of.push(names === madeUp ? 0 : column.numberIn(row, names.list));
  }

  #note(row: TableRow, code: string, message: string): void {
    this.#context.notes.at(code, message, row, this.#id?.c ?? 0);
  }

  /** Each host of a job over several hosts must get at least one whole GPU. */
  #hostCountOf(row: TableRow, nodes: number): number {
    if (!(nodes > 1)) return 1;
    const gpus = Math.floor(this.#gpuMillis / MILLIS);
    if (gpus < nodes && this.#gpuMillis > 0)
      this.#note(
        row,
        'nodes-without-gpus',
        'jobs with more nodes than GPUs run on one host for each GPU',
      );
    return Math.max(1, Math.min(Math.floor(nodes), gpus));
  }

  #hasOnlyEnd(row: TableRow): boolean {
    const end = this.#spareEnd;
    return (
      end !== undefined && isMissing(row.text(this.#duration!.c)) && !isMissing(row.text(end.c))
    );
  }

  /**
   * Records the GPU time of a skipped job. A job with an empty end time counts as running until the
   * log ends. If the table has no end column, an empty run time counts as unknown instead.
   */
  #leaveOut(row: TableRow, began: number, duration: number): void {
    const hasEnds = this.#end !== undefined || this.#endGiven !== undefined;
    if (hasEnds || !Number.isNaN(duration)) {
      this.#openEnds.leaveOut(this.#gpuMillis, began, duration);
      return;
    }
    this.#openEnds.leaveOutUntimed(this.#gpuMillis, this.#timeLimit?.read(row) ?? Number.NaN);
  }

  #isRunning(row: TableRow, submit: number): boolean {
    if (this.#endGiven === undefined) return false;
    const end = row.text(this.#endGiven);
    return isMissing(end) || (end === '0' && submit >= SURELY_A_DATE);
  }

  #priorityOf(row: TableRow, c: number): number {
    return row.numberOrNaN(c) || (isMissing(row.text(c)) ? 0 : row.number(c));
  }

  /**
   * Returns a unique id for the row's job: later attempts of a requeued job become `id#2`, `id#3`
   * and so on. Undefined for a duplicate row, which has the same id and start time as an earlier
   * row.
   */
  #distinctId(row: TableRow, id: string, began: number): string | undefined {
    const c = this.#id!.c;
    if (id === '') row.fail(c, 'an id');
    const mayRepeat = this.#format.mayRepeat === true;
    if (mayRepeat && this.#seenStarts.seen(`${id}@${began}`)) {
      this.#note(row, 'jobs-repeated', 'counted once: jobs listed again with the same start');
      return undefined;
    }
    if (!this.#seen.seen(id)) return id;
    if (!mayRepeat) {
      const isNamed = this.#context.options.columns !== '';
      const advice = isNamed ? '; if such names repeat, leave id= out of --columns' : '';
      row.refuse(
        'trace-duplicate',
        c,
        `job "${id}" exists twice${advice}`,
        'jobs that exist twice',
      );
    }
    this.#note(
      row,
      'jobs-requeued',
      'jobs that were started again: each attempt is a job, ID#2 and so on',
    );
    const attempt = (this.#attempts.get(id) ?? 1) + 1;
    this.#attempts.set(id, attempt);
    return this.#distinctId(row, `${id}#${attempt}`, began);
  }

  #durationOf(row: TableRow, start: number): number {
    const { gpuHours } = this.#format;
    if (gpuHours !== undefined) {
      const model = this.#model!.read(row);
      const hours = Object.hasOwn(gpuHours, model) ? gpuHours[model] : undefined;
      if (hours === undefined)
        row.fail(this.#model!.c, `one of ${Object.keys(gpuHours).join(', ')}`);
      return (hours * HOUR_MS * MILLIS) / Math.max(MILLIS, this.#gpuMillis);
    }
    if (this.#duration !== undefined) return this.#duration.read(row);
    return this.#timeUntil(this.#end!, row, start);
  }

  #timeUntil(column: TimeColumnParser, row: TableRow, start: number): number {
    const end = column.read(row);
    if (end === 0 && (start >= SURELY_A_DATE || Number.isNaN(start))) return Number.NaN;
    if (!(end < start)) return end - start;
    this.#expectClockChange(row, column, (this.#start ?? this.#submit)!, end, start);
    return end + HOUR_MS - start;
  }

  /** Rejects a row whose `later` time reads earlier, unless the clock went back in between. */
  #expectClockChange(
    row: TableRow,
    later: TimeColumnParser,
    earlier: TimeColumnParser,
    laterMs: number,
    earlierMs: number,
  ): void {
    if (!later.isLocalTime || !mayBeRepeatedHour(earlierMs, laterMs))
      row.fail(later.c, `a time not before ${earlier.name}`);
    this.#note(
      row,
      'clock-change',
      'times taken to lie in the hour that repeats after summer time',
    );
  }

  /**
   * The index in `JobRows.shapes` of the job's resource request. If the row has no CPU or memory
   * value, the default for the job's GPU count is used.
   */
  #shapeOf(row: TableRow): number {
    const gpus = this.#gpus === undefined ? 1 : this.#gpus.read(row) || 0;
    if (gpus > MAX_GPUS)
      row.refuse(
        'trace-bad-value',
        0,
        `found ${gpus} GPUs; expected at most ${MAX_GPUS}`,
        'too many GPUs',
      );
    const isWhole = gpus === Math.floor(gpus);
    const { notes } = this.#context;
    const gpuMillis = isWhole
      ? gpus * MILLIS
      : gpuMillisOf(gpus, notes, () => this.#gpus!.where(row));
    this.#gpuMillis = gpuMillis;
    const isUsual = this.#cpus === undefined && this.#memory === undefined;
    const usual = isUsual ? this.#usualShapes.get(gpuMillis) : undefined;
    if (usual !== undefined) return usual;
    const need = defaultResourcesForGpus(gpuMillis);
    const cores = this.#cpus?.read(row) ?? Number.NaN;
    const memoryMb = this.#memory?.read(row) ?? Number.NaN;
    if (!Number.isNaN(cores)) need.cpuMillis = Math.round(cores * MILLIS);
    if (!Number.isNaN(memoryMb)) need.memoryMb = Math.round(memoryMb);
    const shape = this.#jobs.shapes.numberOf(need);
    if (isUsual) this.#usualShapes.set(gpuMillis, shape);
    return shape;
  }

  table(): TableOfJobs {
    const { submit: all } = this.#jobs;
    const submit = (this.#submit ?? this.#start)!;
    this.#openEnds.close(this.#jobs);
    return {
      jobs: this.#jobs,
      openEnds: this.#openEnds,
      submit,
      duration: this.#duration,
      allZero: this.#allZero && all.length > 0,
      partitionCount: this.#jobs.partitions.list.names.length - 1,
    };
  }
}
