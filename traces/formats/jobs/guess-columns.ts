import { type Header, splitLine } from '../../tables/header.ts';
import { ambiguousDateParts, parseInstant } from '../../tables/times.ts';
import { formatColumnsFlag, type JobField } from './columns.ts';

/**
 * Patterns of common column names for each job property, in order of preference. Column names are
 * lowercased and stripped of punctuation before matching.
 */
const USUAL_NAMES: readonly (readonly [JobField, RegExp])[] = [
  ['submit', /^(time)?(submit|submitted|submission|queued|enqueued|arriv|eligible)/],
  ['submit', /(submit|arrival|created|creation)/],
  ['start', /^(time)?(start|began|begin|launch|schedul)/],
  ['end', /^(time)?(end|finish|complet|stop|deletion|deleted|terminated)(?!.*(state|status))/],
  ['duration', /^(job)?(duration|runtime|elapsed|walltime|runseconds|exectime|executiontime)/],
  ['duration', /(duration|runtime|elapsed|walltime|length)/],
  [
    'gpus',
    /^(n|num|numof|number|numberof|req|requested|alloc|allocated|total)?gpus?(s|num|count|request|requested|alloc|allocated|cnt)?$/,
  ],
  ['gpus', /^(alloctres|reqtres|numgpu|gpunum|gpucount|ngpu|accelerators|devices|numreplicas)/],
  ['user', /^(user|username|userid|uid|owner|account|submitter|researcher)/],
  ['user', /^(group|team|project|organization|namespace|vc|cluster|tenant|queue)/],
  ['id', /^(jobid|id|jobname|job|taskid|name|uuid|runid|pod)$/],
  ['id', /(jobid|jobname|taskid)/],
  ['gpu_memory', /^(peak|max)?(gpumem|gpumemory|vram)(peak|max|used)?([mg]i?b|bytes)$/],
  ['gpu_load', /^(avg|mean)?gpu(util|utili[sz]ation|load)(avg|mean)?(pct|percent)?$/],
  ['submit', /^(timestamp|time|date|datetime|ts)$/],
];

const SAMPLED_ROWS = 200;

/**
 * Guesses from their names which columns hold a job's fields. Given sample rows, it also requires
 * ids to be unique, and accepts a column of dates under any name.
 */
export function guessColumns(
  { names }: Header,
  rows: readonly (readonly string[])[] = [],
): Partial<Record<JobField, string>> {
  const guessed: Partial<Record<JobField, string>> = {};
  const taken = new Set<string>();
  const valuesOf = (name: string): string[] => rows.map((row) => row[names.indexOf(name)] ?? '');
  const take = (field: JobField, fits: (name: string) => boolean): void => {
    const name = names.find((each) => each !== '' && !taken.has(each) && fits(each));
    if (name === undefined) return;
    guessed[field] = name;
    taken.add(name);
  };
  const isUnique = (name: string): boolean => new Set(valuesOf(name)).size === rows.length;
  for (const [field, usual] of USUAL_NAMES)
    if (guessed[field] === undefined)
      take(field, (name) => {
        // For a nested JSON field such as `job.user`, try both the full path and just `user`.
        const words = [name, name.slice(name.lastIndexOf('.') + 1)].map((each) =>
          each.toLowerCase().replaceAll(/[^a-z0-9]/g, ''),
        );
        return words.some((word) => usual.test(word)) && (field !== 'id' || isUnique(name));
      });
  if (guessed.submit === undefined && guessed.start === undefined && rows.length > 0)
    take('submit', (name) => valuesOf(name).every(isDate));
  return guessed;
}

/** Whether a header is that of Slurm's sacct, exported without any column that counts GPUs. */
export function isSacctWithoutGpus(header: Header): boolean {
  const has = (pattern: RegExp): boolean => header.names.some((name) => pattern.test(name));
  const isSacct = has(/^JobID(Raw)?$/) && has(/^(Submit|Eligible|Start|Elapsed(Raw)?)$/);
  return isSacct && !has(/TRES$|GRES$/) && guessColumns(header).gpus === undefined;
}

export const EXPORT_GPUS_HINT = 'Export AllocTRES from Slurm: add it to the --format of sacct.';

function isDate(text: string): boolean {
  return parseInstant(text) >= 0 || ambiguousDateParts(text) !== undefined;
}

/** Whether a line that should name columns holds numbers or dates instead. */
export function looksLikeDataRow({ names }: Header): boolean {
  return names.some((name) => name !== '' && (Number(name) >= 0 || isDate(name)));
}

/**
 * Suggests a `--columns …` flag for a table, with a question mark where no column fits. `text` is
 * the start of the file, or '' if unavailable.
 */
export function suggestColumnsFlag(header: Header, text: string): string {
  const whole = text.slice(0, text.lastIndexOf('\n'));
  const lines = whole.split('\n').slice(header.line, header.line + SAMPLED_ROWS);
  const rows = lines
    .filter((line) => line.trim() !== '')
    .map((line) => splitLine(line, header.separator));
  const guessed = guessColumns(header, rows);
  const { submit, start, duration, end, gpus, user, id } = guessed;
  const run = duration === undefined && end !== undefined;
  const fields: readonly (readonly [JobField, string | undefined])[] = [
    submit === undefined && start !== undefined ? ['start', start] : ['submit', submit ?? '?'],
    ...(run && submit !== undefined ? ([['start', start]] as const) : []),
    run ? ['end', end] : ['duration', duration ?? '?'],
    ['gpus', gpus],
    ['user', user],
    ['id', id],
    ['gpu_memory', guessed.gpu_memory],
    ['gpu_load', guessed.gpu_load],
  ];
  const flag = formatColumnsFlag(
    fields.flatMap(([field, column]) => (column ? [[field, column] as const] : [])),
  );
  const isWhole = !fields.some(([, column]) => column === '?');
  return `If each row is a job, ${isWhole ? '' : "replace each ? with a column's name and "}add: ${flag}`;
}
