import type { JsonObject } from '../tables/json.ts';
import { RowError } from '../tables/row-errors.ts';
import { GpusPerResourceUnit, roundToThousandths, unknownResourceError } from './gpu-resources.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { importJobs } from './jobs/importer.ts';
import type { JobFormat } from './jobs/known-formats.ts';

/** A line of the log: its time, the type of record, the job's id, and attributes. */
const RECORD = /^\d\d\/\d\d\/\d{4} \d\d:\d\d:\d\d(?:\.\d+)?;(\w);([^;]*);(.*)/;
const ATTRIBUTE = /(?:^| )([\w.]+)=("[^"]*"|'[^']*'|\S*)/g;
/** A site's own resource whose name suggests GPUs, such as ngpus_a100 or nmig. */
const SITE_GPU = /^Resource_List\.(?!n?gpus$|.*(?:mem|type|model|cap))(.*(?:gpu|mig|shard).*)/i;
const IMPLIED =
  'jobs without exec_gpus are taken to have Resource_List.gpus for each of their Resource_List.procs';

/**
 * Sums the GPUs of requests such as 2:ncpus=4:ngpus=1+1:ncpus=8, or Torque's 2:ppn=4:gpus=1. A part
 * without a leading count is one chunk or one named host.
 */
function gpusIn(request: unknown): number {
  return String(request ?? '')
    .split('+')
    .reduce((sum, part) => {
      const gpus = Number(/(?:^|:)n?gpus=(\d+)/.exec(part)?.[1] ?? 0);
      return sum + gpus * Number(/^(\d+):/.exec(part)?.[1] ?? 1);
    }, 0);
}

/** Counts the distinct GPUs in Torque's list of assigned GPUs, such as n1-gpu/0+n2-gpu/0-1,3. */
function assignedGpus(list: unknown): number {
  const parts = new Set(String(list ?? '').match(/[^+]+-gpu\/[\d,-]+/g));
  const ranges = [...parts].flatMap((part) => part.slice(part.lastIndexOf('/') + 1).split(','));
  return ranges.reduce((sum, range) => {
    const [first = 0, last = first] = range.split('-').map(Number);
    return sum + last - first + 1;
  }, 0);
}

/** The GPUs that the record states in full: PBS's total, Torque's assignment, or a sum of chunks. */
function statedGpus(job: JsonObject): unknown {
  const chunks = job['Resource_List.select'] ?? job['Resource_List.nodes'];
  return job['Resource_List.ngpus'] ?? (assignedGpus(job['exec_gpus']) || gpusIn(chunks));
}

/**
 * Torque's request -l procs=8,gpus=1:shared asks for a GPU for each processor. Returns the request
 * as text if it is no number, for the table reader to refuse.
 */
function impliedGpus(job: JsonObject): number | string {
  const each = String(job['Resource_List.gpus'] ?? 0).split(':')[0]!;
  const procs = String(job['Resource_List.procs'] ?? 1);
  const gpus = Number(each) === 0 ? 0 : Number(each) * Number(procs);
  return Number.isNaN(gpus) ? `procs=${procs},gpus=${each}` : gpus;
}

/**
 * The GPUs of a job that has none under the standard names, from the site's own resources.
 * @throws RowError for a resource that --gpu-tres does not name
 */
function siteGpus(job: JsonObject, resources: GpusPerResourceUnit, where: string): number {
  let gpus = 0;
  for (const [attribute, count] of Object.entries(job)) {
    if (!attribute.startsWith('Resource_List.') || !(Number(count) > 0)) continue;
    const name = attribute.slice('Resource_List.'.length);
    const gpusPerUnit = resources.gpusPerUnit(name);
    if (gpusPerUnit === undefined && SITE_GPU.test(attribute))
      throw unknownResourceError(name, where);
    gpus += Number(count) * (gpusPerUnit ?? 0);
  }
  return roundToThousandths(gpus);
}

const COLUMNS: Readonly<Record<string, (job: JsonObject) => unknown>> = {
  id: (job) => job['id'],
  user: (job) => job['user'],
  ctime: (job) => job['ctime'],
  start: (job) => job['start'],
  end: (job) => job['end'],
  ncpus: (job) => job['Resource_List.ncpus'],
  ngpus: (job) => job['gpus'],
};

const JOBS: JobFormat = {
  title: "PBS's or Torque's accounting log, from server_priv/accounting",
  columns: {
    id: 'id',
    user: 'user',
    submit: 'ctime:s',
    start: 'start:s',
    end: 'end:s',
    gpus: 'ngpus',
    cpus: 'ncpus',
  },
  mayLack: true,
  mayRepeat: true,
};

/** Each record of an end (E) or of a run that was requeued (R) is a job. */
async function read(context: ImportContext): Promise<ImportResult> {
  const { path, notes, faults } = context;
  const resources = new GpusPerResourceUnit(context.options.gpuTres);
  const running = new Map<string, { readonly where: string; readonly hasGpus: boolean }>();
  const parseLine = (line: string, number: number): JsonObject | undefined => {
    const where = `${path}:${number}`;
    const [, type, id = '', text = ''] = RECORD.exec(line) ?? [];
    if (type === undefined)
      faults.take(new RowError('trace-bad-value', where, 'expected a PBS record: TIME;TYPE;ID;…'));
    // The record of a whole array repeats the work of its subjobs.
    if (id.includes('[]')) return undefined;
    if (type !== 'S' && type !== 'E' && type !== 'R') return undefined;
    running.delete(id);
    const pairs = Array.from(text.matchAll(ATTRIBUTE), ([, name, value]) => [name, value]);
    const job: JsonObject = { ...Object.fromEntries(pairs), id };
    const stated = statedGpus(job);
    const implied = stated ? 0 : impliedGpus(job);
    const standard = implied || stated;
    let gpus: unknown;
    faults.attempt(() => {
      gpus = Number(standard) === 0 ? siteGpus(job, resources, where) : standard;
    });
    if (gpus === undefined) return undefined;
    if (type === 'S') {
      running.set(id, { where, hasGpus: gpus !== 0 });
      return undefined;
    }
    if (implied !== 0) notes.add('gpus-implied', IMPLIED, where);
    return { ...job, gpus };
  };
  const members = Object.values(COLUMNS);
  const imported = await importJobs(context, JOBS, {
    line: 0,
    separator: ',',
    mark: '.',
    json: 'lines',
    names: Object.keys(COLUMNS),
    parseLine,
    member: (job, column) => members[column]!(job),
  });
  for (const { where, hasGpus } of running.values())
    if (hasGpus)
      notes.add('jobs-unfinished', 'jobs that start in the log but do not end there', where);
    else notes.add('cpu-jobs-unfinished', 'left out: jobs without GPUs that have not ended', where);
  notes.concerns('jobs-unfinished', 'dropped', 'unknown');
  return imported;
}

/** The importer for the accounting logs of PBS Professional, OpenPBS and Torque. */
export const pbsImporter: Importer = {
  format: 'pbs',
  title: JOBS.title,
  recognizes: ({ text }) => RECORD.test(text.trimStart()),
  read,
};
