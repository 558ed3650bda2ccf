import { NbosError } from '../../../core/errors.ts';
import { columnIn, type Header } from '../../tables/header.ts';
import type { TableRow } from '../../tables/table-row.ts';

/** Quirks of Slurm's accounting data: unquoted fields, job steps and resource (TRES) lists. */

/** Columns that hold what a user typed, which may include the separator. */
const FREE_TEXT = /^(JobName|SubmitLine|(Admin|System)?Comment|WorkDir|Constraints|Extra|Std\w+)$/i;
/** What the fields of some other columns look like. */
const FORMS: readonly (readonly [column: RegExp, field: RegExp])[] = [
  [/^(Submit|Eligible|Start|End)$/i, /^(\d.*|None|Unknown)$/],
  [/^(Elapsed|ElapsedRaw|NNodes|NCPUS|AllocCPUS|ReqCPUS)$/i, /^\d[\d:K-]*$/],
  [/^(Alloc|Req)TRES$/i, /^(\S+=\S+)?$/],
  [/^State$/i, /^[A-Z_]+( by \d+)?$/],
];

/**
 * Adapts a header to sacct's output, which never quotes a field, even one that contains a quote or
 * the separator. Other headers, and files that a program has rewritten with quotes, are unchanged.
 */
export function asSacctPrints(header: Header, line: string): Header {
  const { names, separator } = header;
  const hasIds = columnIn(names, 'JobID') >= 0 || columnIn(names, 'JobIDRaw') >= 0;
  if (separator !== '|' || !hasIds || line.includes('"')) return header;
  const forms = names.map((name) => FORMS.find(([column]) => column.test(name))?.[1]);
  const free = names.flatMap((name, at) => (FREE_TEXT.test(name) ? [at] : []));
  const rejoin = (fields: readonly string[]): readonly string[] => {
    const surplus = fields.length - names.length;
    const joined = (at: number): string[] => [
      ...fields.slice(0, at),
      fields.slice(at, at + surplus + 1).join('|'),
      ...fields.slice(at + surplus + 1),
    ];
    const fits = (row: readonly string[]): boolean =>
      row.every((field, at) => forms[at]?.test(field) ?? true);
    return free.map(joined).find(fits) ?? fields;
  };
  return { ...header, rejoin };
}

/**
 * Whether an id such as 17.batch or 17.0 is a step of the job `before`. pandas also writes job 17
 * as 17.0, but then every id ends in .0.
 */
export function isSlurmStep(id: string, before: string): boolean {
  if (!id.endsWith('.0')) return /\.\w+$/.test(id);
  return id === before || (before !== '' && !before.endsWith('.0'));
}

/** Old versions print this hash of the word "gpu" in AllocGRES. */
const GPU_HASH = '7696487';
/** The first id that Slurm's database gives to site-defined resources. */
const FIRST_SITE_ID = 1001;
const GPU_ENTRY = new RegExp(
  `^(?:PER_\\w+:)?(?:gres[/:])?(?:gpu|${GPU_HASH})(:(?!\\d+(?:\\(|$))[^=:(]+)?(?:[=:](\\d+))?(?:\\(.*)?$`,
);

/**
 * Counts the GPUs in a resource list: `cpu=8,gres/gpu=2,gres/gpu:a100=2`, `gpu:v100:2`, a bare
 * `gpu`, `1=8,1002=2` with the GPUs' `ids`, or the list of `sacct --json`. Typed entries repeat the
 * untyped total, so they count only without it. NaN for a list of numeric ids if `ids` is empty.
 */
export function tresGpus(text: string, ids: readonly string[] = []): number {
  let typed = 0;
  for (const entry of text.startsWith('[') ? entriesOfJson(text) : text.split(',')) {
    const numbered = /^\s*(\d+)=(\d+)\s*$/.exec(entry);
    if (numbered !== null) {
      if (ids.length === 0 && Number(numbered[1]) >= FIRST_SITE_ID) return Number.NaN;
      if (ids.includes(numbered[1]!)) typed += Number(numbered[2]);
      continue;
    }
    const match = GPU_ENTRY.exec(entry.trim());
    if (match === null) continue;
    if (match[1] === undefined) return Number(match[2] ?? 1);
    typed += Number(match[2] ?? 1);
  }
  return typed;
}

function entriesOfJson(text: string): string[] {
  try {
    const list = JSON.parse(text) as { type: string; name: string; count: number }[];
    return list.map(({ type, name, count }) => `${type}/${name}=${count}`);
  } catch {
    return [];
  }
}

/**
 * `tresGpus` for a table field.
 * @throws NbosError usage if the GPU's numeric resource id is unknown
 */
export function rowTresGpus(row: TableRow, c: number, ids: readonly string[]): number {
  const text = row.text(c);
  const gpus = tresGpus(text, ids);
  if (!Number.isNaN(gpus)) return gpus;
  const seen = [...text.matchAll(/(\d{4,})=/g)].map(([, id]) => `--gpu-tres ${id}`);
  throw new NbosError(
    'usage',
    `${row.where(c)}: found "${text.slice(0, 80)}", whose resources have numbers for names`,
    `"sacctmgr show tres" says which is gres/gpu. Then add it: ${seen.join(' or ')}`,
  );
}

/** The columns that may hold a job's GPUs, in order of preference. */
export const SACCT_GPU_COLUMNS = ['AllocTRES', 'ReqTRES', 'AllocGRES', 'ReqGRES'] as const;

/** Reads a job's GPUs from the first of sacct's columns that has any. */
export function sacctGpus(
  { names }: Header,
  positionOf: (column: string) => number,
  ids: readonly string[],
): (row: TableRow) => number {
  const there = (...wanted: readonly string[]): string[] =>
    wanted.flatMap((name) => names[columnIn(names, name)] ?? []);
  const sources = there(...SACCT_GPU_COLUMNS).map((name) => ({
    c: positionOf(name),
    isPerNode: columnIn([name], 'ReqGRES') === 0,
  }));
  const [nodes] = sources.some(({ isPerNode }) => isPerNode)
    ? there('NNodes', 'AllocNodes', 'ReqNodes').map(positionOf)
    : [];
  return (row) => {
    for (const { c, isPerNode } of sources) {
      const gpus = rowTresGpus(row, c, ids);
      if (gpus === 0) continue;
      const isTotal = !isPerNode || nodes === undefined || row.text(c).startsWith('PER_JOB');
      return isTotal ? gpus : gpus * Math.max(1, row.integer(nodes));
    }
    return 0;
  };
}
