import { NbosError } from '../../../core/errors.ts';
import type { NoteList } from '../../native/notes.ts';
import { columnIn, type Header } from '../../tables/header.ts';
import type { TableRow } from '../../tables/table-row.ts';
import { type GpuRemark, migShare, noteGpuName } from '../gpu-names.ts';
import { isMissing } from './times.ts';

/** Quirks of Slurm's accounting data: unquoted fields, job steps and resource (TRES) lists. */

/** Columns that hold what a user typed, which may include the separator. */
const FREE_TEXT = /^(JobName|SubmitLine|(Admin|System)?Comment|WorkDir|Constraints|Extra|Std\w+)$/i;
/**
 * Patterns of valid values for sacct's fixed-format columns. They show whether a row with an extra
 * separator inside a free-text field was put together again correctly.
 */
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
 * Whether `id`, such as 17.batch or 17.0, names a Slurm job step rather than a job. `before` is the
 * previous job's id. If that id also ends in .0 and differs, both are jobs whose ids pandas has
 * written as floats.
 */
export function isSlurmStep(id: string, before: string): boolean {
  if (!id.endsWith('.0')) return /\.\w+$/.test(id);
  return id === before || (before !== '' && !before.endsWith('.0'));
}

/** Old Slurm versions print this hash instead of the word "gpu" in the AllocGRES column. */
const GPU_HASH = '7696487';
/** The first id that Slurm's database gives to site-defined resources. */
const FIRST_SITE_ID = 1001;
const GPU_ENTRY = new RegExp(
  `^(?:PER_\\w+:)?(?:gres[/:])?(?:gpu|${GPU_HASH})(:(?!\\d+(?:\\(|$))[^=:(]+)?(?:[=:](\\d+))?(?:\\(.*)?$`,
);
/**
 * Matches the entries of a Slurm resource list that request no device, such as cpu, mem or any
 * count of 0. This includes gpumem and gpuutil, which Slurm derives from a job's GPUs.
 */
const OTHER_ENTRY =
  /^((cpu|mem|node|billing|energy|vmem|pages|fs|ic|bb|license|gres\/gpu(mem|util))([/=:]|$))|[=:]0$/;

export interface TresContext {
  /** the numeric resource (TRES) ids that mean GPUs in Slurm's database, from --gpu-tres */
  readonly ids: readonly string[];
  readonly notes: NoteList;
}

/**
 * Counts the GPUs in a resource list: `cpu=8,gres/gpu=2,gres/gpu:a100=2`, `gpu:v100:2`, a bare
 * `gpu`, `1=8,1002=2` with the GPUs' `ids`, or the list of `sacct --json`. Typed entries repeat the
 * untyped total, so they are not added to it. NaN for a list of numeric ids if `ids` is empty.
 * `remarks` receives the names of MIG slices and of entries that are not understood.
 */
function tresGpus(text: string, ids: readonly string[], remarks: Map<string, GpuRemark>): number {
  let total: number | undefined;
  let [typed, typedGpus] = [0, 0];
  for (const raw of text.startsWith('[')
    ? entriesOfJson(text)
    : text.replace(/\([^()]*\)/g, '').split(',')) {
    const entry = raw.trim();
    const [, id, amount] = /^(\d+)=(\d+)$/.exec(entry) ?? [];
    if (id !== undefined) {
      if (ids.includes(id)) total = (total ?? 0) + Number(amount);
      else if (Number(id) < FIRST_SITE_ID) continue;
      else if (ids.length === 0) return Number.NaN;
      else if (Number(amount) > 0) remarks.set(`TRES ${id}`, 'resource-ignored');
      continue;
    }
    const [isGpu, type, count = 1] = GPU_ENTRY.exec(entry) ?? [];
    if (isGpu === undefined) {
      if (!OTHER_ENTRY.test(entry) && !isMissing(entry))
        remarks.set(entry.replace(/[=:][\d.]+[KMGT]?$/, ''), 'resource-ignored');
    } else if (type === undefined) total ??= Number(count);
    else {
      const slice = migShare(type);
      if (slice !== undefined) remarks.set(`gpu${type}`, 'gpu-mig');
      typed += Number(count);
      typedGpus += Number(count) * (slice ?? 1);
    }
  }
  // The total (`gres/gpu=N`) includes the entries with a GPU type, but counts each MIG slice as a
  // whole GPU. So add only the part of the total that the typed entries do not cover.
  return typedGpus + Math.max(0, (total ?? 0) - typed);
}

/**
 * Patterns that extract the CPU and memory amounts from a Slurm resource list. An entry is keyed by
 * name (`cpu=8`) or, in Slurm's database, by number: 1 for CPUs and 2 for memory.
 */
const AMOUNT_ENTRIES = {
  cpus: /(?:^|,)\s*(?:cpu(?:\/\w*)?|1)=([^,]*)/,
  memory: /(?:^|,)\s*(?:mem(?:\/\w*)?|2)=([^,]*)/,
  gpuMemory: /(?:^|,)\s*gres\/gpumem=([^,]*)/,
  gpuLoad: /(?:^|,)\s*gres\/gpuutil=([^,]*)/,
};

/**
 * Reads the CPU cores, a memory in MB or the GPUs' load from a Slurm resource list such as `cpu=8,mem=16G`.
 * Undefined if the list has no such entry; NaN if the entry is malformed.
 */
export function tresAmount(text: string, field: keyof typeof AMOUNT_ENTRIES): number | undefined {
  const list = text.startsWith('[') ? entriesOfJson(text).join() : text;
  const amount = AMOUNT_ENTRIES[field].exec(list)?.[1]?.trim();
  if (amount === undefined) return undefined;
  if (field === 'cpus' || field === 'gpuLoad') return Number(amount);
  // Slurm's units are powers of 1024. Without a unit, requests are in MiB, and usage is in bytes.
  const plain = field === 'memory' ? 'M' : 'B';
  const [, number, unit = plain] = /^([\d.]+)([KMGTP])?$/.exec(amount) ?? [];
  return (Number(number) * 1024 ** 'BKMGTP'.indexOf(unit)) / 1e6;
}

function entriesOfJson(text: string): string[] {
  try {
    const list = JSON.parse(text) as { type: string; name: string; count: number }[];
    return list.map(({ type, name, count }) => `${type}/${name}=${count}`);
  } catch {
    return [text];
  }
}

/**
 * Counts the GPUs in the Slurm resource list in column `c`. `noted` collects the resource names
 * already warned about for this row, to avoid counting a warning twice.
 * @throws NbosError usage if the GPU's numeric resource id is unknown
 */
export function rowTresGpus(
  row: TableRow,
  c: number,
  { ids, notes }: TresContext,
  noted: string[] = [],
): number {
  const text = row.text(c);
  const remarks = new Map<string, GpuRemark>();
  const gpus = tresGpus(text, ids, remarks);
  for (const [name, remark] of remarks) {
    if (!noted.includes(name)) noteGpuName(notes, remark, name, row.where(c));
    noted.push(name);
  }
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

/**
 * Returns a function that reads a job's GPU count from a row of Slurm's sacct output. It uses the
 * first column of SACCT_GPU_COLUMNS that lists any GPUs.
 */
export function sacctGpus(
  { names }: Header,
  positionOf: (column: string) => number,
  context: TresContext,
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
    const noted: string[] = [];
    for (const { c, isPerNode } of sources) {
      const gpus = rowTresGpus(row, c, context, noted);
      if (gpus === 0) continue;
      const isTotal = !isPerNode || nodes === undefined || row.text(c).startsWith('PER_JOB');
      return isTotal ? gpus : gpus * Math.max(1, row.integer(nodes));
    }
    return 0;
  };
}
