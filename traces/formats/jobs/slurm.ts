import { NbosError } from '../../../core/errors.ts';
import type { ImportNoteList } from '../../native/import-notes.ts';
import { findColumnIndex, type Header } from '../../tables/header.ts';
import type { TableRow } from '../../tables/table-row.ts';
import { migShare, warnOfGpuName } from '../gpu-names.ts';
import {
  type GpusPerResourceUnit,
  mayBeGpu,
  roundToThousandths,
  unknownResourceError,
} from '../gpu-resources.ts';
import { isMissing } from './time-column-parser.ts';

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
export function adaptHeaderForSacct(header: Header, line: string): Header {
  const { names, separator } = header;
  const hasIds = findColumnIndex(names, 'JobID') >= 0 || findColumnIndex(names, 'JobIDRaw') >= 0;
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
/** An entry of a resource list: its name, the type of GPU if any, and its count. */
const ENTRY =
  /^(?:PER_\w+:)?((?:gres[/:])?[^=:]+)(?::(?![\d.]+[KMGT]?$)([^=:]+))?(?:[=:]([\d.]+)[KMGT]?)?$/;
const GPU_NAME = new RegExp(`^(gres[/:])?(gpu|${GPU_HASH})$`);
/**
 * Matches the entries of a Slurm resource list that request no device, such as cpu, mem or any
 * count of 0. This includes gpumem and gpuutil, which Slurm derives from a job's GPUs.
 */
const OTHER_ENTRY =
  /^((cpu|mem|node|billing|energy|vmem|pages|fs|ic|bb|license|gres\/gpu(mem|util))([/=:]|$))|[=:]0$/;

export interface TresContext {
  readonly resources: GpusPerResourceUnit;
  readonly notes: ImportNoteList;
}

/** The GPUs in a resource list, with the names that need a warning or an error. */
interface ListedGpus {
  /** NaN for a list of numeric ids if --gpu-tres names none */
  readonly gpus: number;
  readonly migSlices: readonly string[];
  readonly unknown: readonly string[];
}

/** The entries of one resource, such as `gres/gpu=3` and `gres/gpu:a100=2`. */
interface Tally {
  readonly gpusPerUnit: number;
  total: number;
  typedUnits: number;
  typedGpus: number;
}

/**
 * Counts the GPUs in a resource list: `cpu=8,gres/gpu=2,gres/gpu:a100=2`, `gpu:v100:2`, a bare
 * `gpu`, `1=8,1002=2` with ids from --gpu-tres, or the list of `sacct --json`.
 */
function tresGpus(text: string, resources: GpusPerResourceUnit): ListedGpus {
  const tallies = new Map<string, Tally>();
  const migSlices: string[] = [];
  const unknown: string[] = [];
  const entries = text.startsWith('[')
    ? entriesOfJson(text)
    : text.replace(/\([^()]*\)/g, '').split(',');
  for (const entry of entries.map((raw) => raw.replace(/\(.*/, '').trim())) {
    if (isMissing(entry) || OTHER_ENTRY.test(entry)) continue;
    const [, name = entry, type, count = 1] = ENTRY.exec(entry) ?? [];
    const isGpu = GPU_NAME.test(name);
    const isId = !isGpu && /^\d+=/.test(entry);
    const gpusPerUnit = isGpu ? 1 : resources.gpusPerUnit(name);
    if (gpusPerUnit === undefined) {
      if (isId && Number(name) < FIRST_SITE_ID) continue;
      if (isId && !resources.hasIds) return { gpus: Number.NaN, migSlices, unknown };
      if (!unknown.includes(name)) unknown.push(name);
      continue;
    }
    const tally = tallies.get(name) ?? { gpusPerUnit, total: 0, typedUnits: 0, typedGpus: 0 };
    tallies.set(name, tally);
    if (type === undefined) {
      tally.total ||= Number(count);
      continue;
    }
    const stated = resources.gpusPerUnit(`${name}:${type}`);
    const slice = stated === undefined && isGpu ? migShare(type) : undefined;
    if (slice !== undefined) migSlices.push(`gpu:${type}`);
    tally.typedUnits += Number(count);
    tally.typedGpus += Number(count) * (stated ?? slice ?? gpusPerUnit);
  }
  // The total (`gres/gpu=N`) includes the entries with a GPU type, but counts each MIG slice as a
  // whole GPU. So add only the part of the total that the typed entries do not cover.
  let gpus = 0;
  for (const { gpusPerUnit, total, typedUnits, typedGpus } of tallies.values())
    gpus += typedGpus + Math.max(0, total - typedUnits) * gpusPerUnit;
  return { gpus: roundToThousandths(gpus), migSlices, unknown };
}

/**
 * Patterns that extract the CPU and memory amounts from a Slurm resource list. An entry is keyed by
 * name (`cpu=8`) or, in Slurm's database, by number: 1 for CPUs, 2 for memory and 4 for nodes.
 */
const AMOUNT_ENTRIES = {
  cpus: /(?:^|,)\s*(?:cpu(?:\/\w*)?|1)=([^,]*)/,
  memory: /(?:^|,)\s*(?:mem(?:\/\w*)?|2)=([^,]*)/,
  nodes: /(?:^|,)\s*(?:node(?:\/\w*)?|4)=([^,]*)/,
  gpuMemory: /(?:^|,)\s*gres\/gpumem=([^,]*)/,
  gpuLoad: /(?:^|,)\s*gres\/gpuutil=([^,]*)/,
};

/**
 * Reads the CPU cores, nodes, a memory in MB or the GPUs' load from a Slurm resource list such as
 * `cpu=8,mem=16G`. Undefined if the list has no such entry; NaN if the entry is malformed.
 */
export function tresAmount(text: string, field: keyof typeof AMOUNT_ENTRIES): number | undefined {
  const list = text.startsWith('[') ? entriesOfJson(text).join() : text;
  const amount = AMOUNT_ENTRIES[field].exec(list)?.[1]?.trim();
  if (amount === undefined) return undefined;
  if (field === 'nodes') return parseNodeCount(amount);
  if (field === 'cpus' || field === 'gpuLoad') return Number(amount);
  // Slurm's units are powers of 1024. Without a unit, requests are in MiB, and usage is in bytes.
  const plain = field === 'memory' ? 'M' : 'B';
  const [, number, unit = plain] = /^([\d.]+)([KMGTP])?$/.exec(amount) ?? [];
  return (Number(number) * 1024 ** 'BKMGTP'.indexOf(unit)) / 1e6;
}

/** Parses a number of nodes, which Slurm shortens from 2048 to 2K. NaN for anything else. */
export function parseNodeCount(text: string): number {
  const [, count, kilo] = /^([\d.]+)(K)?$/.exec(text) ?? [];
  return Math.round(Number(count) * (kilo === undefined ? 1 : 1024));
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
 * Finds the first of the row's `columns` whose resource list has GPUs, and counts them.
 * @throws NbosError usage if the GPU's numeric resource id is unknown; RowError for a resource of
 * unknown size
 */
export function rowTresGpus(
  row: TableRow,
  columns: readonly number[],
  { resources, notes }: TresContext,
): { readonly gpus: number; readonly c: number | undefined } {
  const unknown = new Map<string, number>();
  let found: ReturnType<typeof rowTresGpus> = { gpus: 0, c: undefined };
  for (const c of columns) {
    const listed = tresGpus(row.text(c), resources);
    if (Number.isNaN(listed.gpus)) throw unnamedIds(row, c);
    for (const name of listed.unknown) if (!unknown.has(name)) unknown.set(name, c);
    for (const name of listed.migSlices) warnOfGpuName(notes, 'gpu-mig', name, row.where(c));
    if (listed.gpus === 0) continue;
    found = { gpus: listed.gpus, c };
    break;
  }
  for (const [name, c] of unknown) {
    if (mayBeGpu(name, found.gpus)) throw unknownResourceError(name, row.where(c));
    warnOfGpuName(notes, 'resource-ignored', name, row.where(c));
  }
  return found;
}

function unnamedIds(row: TableRow, c: number): NbosError {
  const text = row.text(c);
  const seen = [...text.matchAll(/(\d{4,})=/g)].map(([, id]) => `--gpu-tres ${id}`);
  return new NbosError(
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
export function createSacctGpuReader(
  { names }: Header,
  positionOf: (column: string) => number,
  context: TresContext,
): (row: TableRow) => number {
  const there = (...wanted: readonly string[]): string[] =>
    wanted.flatMap((name) => names[findColumnIndex(names, name)] ?? []);
  const sources = there(...SACCT_GPU_COLUMNS).map(positionOf);
  const [perNode] = there('ReqGRES').map(positionOf);
  const [nodes] =
    perNode === undefined ? [] : there('NNodes', 'AllocNodes', 'ReqNodes').map(positionOf);
  return (row) => {
    const { gpus, c } = rowTresGpus(row, sources, context);
    const isTotal = nodes === undefined || c !== perNode || row.text(c!).startsWith('PER_JOB');
    return isTotal ? gpus : gpus * Math.max(1, row.integer(nodes));
  };
}
