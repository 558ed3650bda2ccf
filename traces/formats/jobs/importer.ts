import { NbosError } from '../../../core/errors.ts';
import type { Header } from '../../tables/header.ts';
import type { TraceFormat } from '../import-options.ts';
import type { ImportContext, Importer, ImportResult } from '../importer.ts';
import { type ColumnMapping, checkColumns, findColumns, parseColumns } from './columns.ts';
import { convertJobTimesToMs } from './convert-times.ts';
import {
  buildSessions,
  isGroupedBySession,
  SESSION_RULE_DESCRIPTIONS,
  type SessionGroupingRule,
} from './group-into-sessions.ts';
import { EXPORT_GPUS_HINT, guessColumns, isSacctWithoutGpus } from './guess-columns.ts';
import {
  findHeaderForFormat,
  findHeaderWithColumns,
  missingColumns,
  readFileHead,
  widestHeader,
} from './headers.ts';
import type { JobRows } from './job-rows.ts';
import { JOB_FORMATS, type JobFormat, type JobFormatName } from './known-formats.ts';
import { eligibleColumnOf, readJobs } from './read.ts';

const MINUTE_MS = 60_000;

/** Creates the importer for a known format of job table. */
export function jobImporter<F extends TraceFormat>(format: F, known: JobFormat): Importer<F> {
  const read = async (context: ImportContext): Promise<ImportResult> => {
    const head = await readFileHead(context.path, { list: context.options.jsonList });
    const header = findHeaderForFormat(known, head) ?? widestHeader(head.headers);
    if (context.options.columns === '') return importJobs(context, known, header);
    const added = parseColumns(context.options.columns);
    const found = Object.keys(findColumns(added, header?.names ?? []));
    if (header !== undefined && found.length < Object.keys(added).length)
      checkColumns(added, header.names, context.path);
    return importJobs(context, { ...known, columns: { ...known.columns, ...added } }, header);
  };
  return {
    format,
    title: known.title,
    recognizes: (head) => findHeaderForFormat(known, head) !== undefined,
    read,
  };
}

/** The importers of all known job table formats. */
export const JOB_IMPORTERS = Object.fromEntries(
  Object.entries(JOB_FORMATS).map(([name, known]) => [
    name,
    jobImporter(name as JobFormatName, known),
  ]),
) as Record<JobFormatName, Importer>;

/** The importer for any job table, with the columns that the user names in --columns. */
export const columnsImporter: Importer<'columns'> = {
  format: 'columns',
  title: 'any table of jobs, with --columns',
  async read(context) {
    const named = parseColumns(context.options.columns);
    const { gpus, ...others } = named;
    // In a table without a header, whose columns have numbers for names, gpus=1 names a column.
    const isOneEach = gpus === '1' && !/^\d+(:|$)/.test(String(named.submit ?? named.start));
    const given = isOneEach ? others : named;
    const search = { list: context.options.jsonList };
    let header = findHeaderWithColumns(given, await readFileHead(context.path, search));
    const lacks = (found: Header): boolean =>
      Object.keys(findColumns(given, found.names)).length < Object.keys(given).length;
    // Only the first JSON objects were sampled for column names. If a requested column is missing
    // from them, search all objects.
    if (header?.json !== undefined && lacks(header))
      header = findHeaderWithColumns(
        given,
        await readFileHead(context.path, { ...search, isThorough: true }),
      );
    const where = `${context.path}:${header?.line}`;
    if (header !== undefined) checkColumns(given, header.names, where);
    if (header !== undefined && gpus === undefined) refuseUnusedGpuColumn(header, given, where);
    const format = {
      title: 'the columns given',
      columns: given,
      isPart: isStep,
      mayRepeat: header?.rejoin !== undefined,
    };
    return importJobs(context, format, header);
  },
};

/** Without gpus= each job gets one GPU, which is wrong for a table that counts them, or Slurm's log. */
function refuseUnusedGpuColumn(header: Header, given: ColumnMapping, where: string): void {
  if (isSacctWithoutGpus(header))
    throw new NbosError(
      'usage',
      `--columns: gpus is not given, and ${where} has no column of GPUs`,
      `${EXPORT_GPUS_HINT} Or add gpus=1 to --columns for one GPU each.`,
    );
  const used = Object.values(findColumns(given, header.names)).flat();
  const names = header.names.filter((name) => !used.some(({ column }) => column === name));
  const column = guessColumns({ ...header, names }).gpus;
  if (column === undefined) return;
  const source = /tres$/i.test(column) ? `${column}:tres` : column;
  throw new NbosError(
    'usage',
    `--columns: gpus is not given, but ${where} has the column "${column}"`,
    `Add gpus=${source} to --columns, or gpus=1 for one GPU each.`,
  );
}

/** Whether `id` is a Slurm step of the job `before`, as 17.batch and 17.0 are steps of job 17. */
function isStep(id: string, before: string): boolean {
  return id.startsWith(`${before}.`) && /\.(batch|extern|interactive|\d+)$/.test(id);
}

/**
 * Reads a job table into a trace. Missing information is inferred from the values, and notes record
 * the assumptions.
 * @throws NbosError as `readTable`
 */
export async function importJobs(
  context: ImportContext,
  format: JobFormat,
  header: Header | undefined,
): Promise<ImportResult> {
  const { path, notes, options } = context;
  if (header === undefined)
    throw new NbosError('trace-empty', `${path} is empty`, 'Get the file again.');
  const found = findColumns(format.columns, header.names);
  const missing = missingColumns(format, found);
  if (missing.length > 0)
    throw new NbosError(
      'trace-bad-header',
      `${path}:${header.line}: no column ${missing.join(', ')}; found ${header.names.join(', ')}`,
      `Expected ${format.title}.`,
    );
  const table = await readJobs(context, format, found, header);
  if (header.list !== undefined && options.jsonList === '' && options.columns !== '')
    notes.assume(
      'list-assumed',
      `the jobs are the list "${header.list}" (--json-list names another)`,
    );
  if (format.eligible !== undefined && eligibleColumnOf(format, header) === undefined)
    notes.assume(
      'eligible-missing',
      'the log has no column Eligible, so jobs that waited for another job or a start time arrive too early, and wait too long',
    );
  if (found.partition !== undefined && !options.partitions && table.partitionCount > 1)
    notes.assume(
      'partitions-ignored',
      `the log has ${table.partitionCount} partitions, but any job may run on any host (--partitions keeps it in its own)`,
    );
  if (format.assumed !== undefined) notes.assume('format-assumed', format.assumed);
  if (found.end !== undefined && found.start === undefined && found.duration === undefined)
    notes.assume(
      'waiting-included',
      'run times reach from submission to end, with the time in the queue: no column says when jobs started',
    );
  if (found.gpus === undefined)
    notes.assume('gpus-assumed', 'no column says how many GPUs a job needs: taken as 1 each');
  if (format.gpuHours !== undefined)
    notes.assume('durations-assumed', 'run times are not given: estimated from the application');
  for (const code of ['waiting-included', 'gpus-assumed', 'durations-assumed', 'format-assumed'])
    notes.concerns(code, 'estimated', 'all');
  const reading = await convertJobTimesToMs(context, format, { ...table, header, found });
  table.openEnds.report(notes, table.jobs, reading);
  const inMinutes = table.submit.isOpen && reading.submitMs === MINUTE_MS;
  const rule = ruleFor(context, format, table.jobs);
  const builder = buildSessions(table.jobs, rule, options, inMinutes);
  notes.assume('sessions', SESSION_RULE_DESCRIPTIONS[rule]);
  const { name, source, licence } = context;
  return { trace: builder.build({ name, source, licence, rebase: true }) };
}

function ruleFor(
  { options }: ImportContext,
  format: JobFormat,
  jobs: JobRows,
): SessionGroupingRule {
  const { sessions: asked } = options;
  if (asked === 'users' && jobs.users.of.length === 0)
    throw new NbosError('usage', '--sessions users: no column says whose the jobs are');
  if (asked !== 'auto') return asked;
  if (jobs.sessions.of.length > 0) return 'given';
  return format.mayBeGrouped && isGroupedBySession(jobs) ? 'gaps' : 'jobs';
}
