import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { streamJsonArray } from '../tables/json-stream.ts';
import { RowError } from '../tables/row-errors.ts';
import { parseInstant } from '../tables/times.ts';
import { throwInvalidField } from './gpu-and-time-fields.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { type FileHead, readFileHead } from './jobs/headers.ts';
import { jobImporter } from './jobs/importer.ts';
import { JOB_FORMATS } from './jobs/known-formats.ts';

type Json = Record<string, unknown>;

const table = jobImporter('philly', JOB_FORMATS.philly);

/**
 * Imports Microsoft's Philly trace, one session per batch job. The CSV has one run per job, and its
 * virtual cluster becomes the user. The original JSON log has users, and each attempt is a cell.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  if (!isJobLog(await readFileHead(context.path))) return table.read(context);
  const builder = new TraceBuilder();
  await readJobLog(context, builder);
  context.notes.assume('times-assumed', 'all times are taken as UTC (without a time zone)');
  context.notes.assume('sessions', 'each job is a session of its own, each of its attempts a cell');
  context.notes.concerns('attempt-without-times', 'dropped', 'unknown');
  const { name, source, licence } = context;
  return { trace: builder.build({ name, source, licence, rebase: true }) };
}

async function readJobLog(context: ImportContext, builder: TraceBuilder): Promise<void> {
  await streamJsonArray(
    context.path,
    null,
    (job, position) =>
      context.faults.attempt(() => addJob(context, builder, job, `${context.path}: [${position}]`)),
    context.onProgress,
  );
}

interface Attempt {
  readonly startMs: number;
  readonly endMs: number;
  readonly gpus: number;
}

function addJob(context: ImportContext, builder: TraceBuilder, job: Json, where: string): void {
  const { notes } = context;
  const id = job['jobid'];
  if (typeof id !== 'string' || id === '') throwInvalidField(`${where}.jobid`, id, 'a name');
  if (builder.sessionOf(id) !== undefined)
    throw new RowError('trace-duplicate', where, `job "${id}" exists twice`, 'exists twice');
  const submitted = parseInstant(String(job['submitted_time']));
  if (!(submitted >= 0))
    throwInvalidField(
      `${where}.submitted_time`,
      job['submitted_time'],
      'a time such as 2017-10-09 07:01:55',
    );
  const listed = job['attempts'] ?? [];
  if (!Array.isArray(listed)) throwInvalidField(`${where}.attempts`, listed, 'a list');
  const attempts: Attempt[] = [];
  listed.forEach((attempt: Json, i) => {
    const read = attemptOf(context, attempt ?? {}, `${where}.attempts[${i}]`);
    if (read !== undefined) attempts.push(read);
  });
  const first = attempts[0];
  if (first === undefined) {
    notes.add('job-never-ran', 'dropped: jobs without an attempt that started and ended', where);
    return;
  }
  const user = typeof job['user'] === 'string' ? job['user'] : '';
  // Remove the original cluster's queueing delay: a replay produces its own.
  const moved = first.startMs - submitted;
  if (moved < 0)
    throwInvalidField(
      `${where}.attempts[0].start_time`,
      listed[0],
      'a time not before submitted_time',
    );
  const endMs = Math.max(...attempts.map((attempt) => attempt.endMs)) - moved;
  const disorder = attempts.some(({ startMs }, i) => i > 0 && startMs < attempts[i - 1]!.startMs);
  if (disorder)
    throw new RowError(
      'trace-order',
      `${where}.attempts`,
      'an attempt starts before the one ahead of it',
    );
  const partition = context.options.partitions ? job['vc'] : '';
  if (typeof partition !== 'string') throwInvalidField(`${where}.vc`, partition, 'a name');
  const session = builder.addSession({ id, startMs: submitted, endMs, user, partition });
  for (const { startMs, endMs: end, gpus } of attempts) {
    builder.addCell({
      session,
      submitMs: startMs - moved,
      durationMs: end - startMs,
      shape: defaultResourcesForGpus(gpus * 1_000),
    });
  }
}

function attemptOf(context: ImportContext, attempt: Json, where: string): Attempt | undefined {
  const times = (['start_time', 'end_time'] as const).map((name) => {
    const value = attempt[name];
    // The log has "None" or no value for the time of an attempt that never started or ended.
    if (value === null || value === undefined || value === 'None' || value === '') return undefined;
    const ms = parseInstant(String(value));
    if (!(ms >= 0))
      throwInvalidField(`${where}.${name}`, value, 'a time such as 2017-10-09 07:01:55');
    return ms;
  });
  const [startMs, endMs] = times;
  if (startMs === undefined || endMs === undefined) {
    context.notes.add('attempt-without-times', 'attempts without a start or an end', where);
    return undefined;
  }
  if (endMs < startMs)
    throwInvalidField(`${where}.end_time`, attempt['end_time'], 'a time after its start');
  const detail = attempt['detail'] ?? [];
  if (!Array.isArray(detail)) throwInvalidField(`${where}.detail`, detail, 'a list of hosts');
  let gpus = 0;
  detail.forEach((host: Json, i) => {
    const list = host?.['gpus'];
    if (!Array.isArray(list)) throwInvalidField(`${where}.detail[${i}].gpus`, list, 'a list');
    gpus += list.length;
  });
  if (detail.length > 1)
    context.notes.add(
      'multi-host-job',
      'attempts that ran on several hosts: taken as one cell with all their GPUs',
      where,
    );
  return { startMs, endMs, gpus };
}

function isJobLog({ headers }: FileHead): boolean {
  return (
    headers[0]?.json === 'array' &&
    headers[0].list === undefined &&
    headers[0].names.includes('attempts')
  );
}

/** The importer for Microsoft's Philly trace, as CSV or as the original JSON job log. */
export const phillyImporter: Importer = {
  ...table,
  recognizes: (head) => isJobLog(head) || table.recognizes!(head),
  read,
};
