import { MAX_GPU_MEMORY_MB } from '../../native/gpu-memory.ts';
import type { NameInterner } from '../../native/interning.ts';
import type { TableRow } from '../../tables/table-row.ts';
import { MAX_GPUS } from '../gpu-and-time-fields.ts';
import { type ColumnWithUnit, JOB_FIELDS, type JobField } from './columns.ts';
import { parseNodeCount, rowTresGpus, type TresContext, tresAmount } from './slurm.ts';
import { isMissing } from './time-column-parser.ts';

const MAX_AMOUNT = 1e12;
const MAX_AMOUNTS: Partial<Record<JobField, number>> = {
  gpus: MAX_GPUS,
  gpu_memory: MAX_GPU_MEMORY_MB,
  gpu_load: 100,
};
const TRES = 'tres';

/** Whether a table field is blank, or has a placeholder such as nvidia-smi's `[N/A]`. */
function isUnmeasured(text: string): boolean {
  return isMissing(text) || ['[N/A]', '[Not Supported]'].includes(text.trim());
}

/** Collects the distinct columns that a reader needs, and assigns their TableRow indexes. */
export class RequestedColumns {
  readonly names: string[] = [];

  positionOf({ column }: Pick<ColumnWithUnit, 'column'>): number {
    const known = this.names.indexOf(column);
    return known >= 0 ? known : this.names.push(column) - 1;
  }
}

/** Reads a job's GPUs, nodes, cores or memory from one column, or as the product of several columns. */
export class JobAmountReader {
  readonly #factors: readonly { readonly c: number; readonly scale: number }[];
  readonly #mayLack: boolean;
  readonly #field: JobField;
  readonly #max: number;
  readonly #tres: TresContext;

  constructor(
    columns: RequestedColumns,
    field: JobField,
    factors: readonly ColumnWithUnit[],
    mayLack: boolean,
    tres: TresContext,
  ) {
    const units: Readonly<Record<string, number>> = JOB_FIELDS[field].units;
    this.#factors = factors.map((factor) => ({
      c: columns.positionOf(factor),
      scale: factor.unit === TRES ? 0 : (units[factor.unit] ?? 1),
    }));
    this.#mayLack = mayLack;
    this.#field = field;
    this.#max = MAX_AMOUNTS[field] ?? MAX_AMOUNT;
    this.#tres = tres;
  }

  /**
   * The row's amount of the resource; NaN if the field is empty and empty fields are allowed.
   * @throws RowError trace-bad-value
   */
  read(row: TableRow): number {
    let product = 1;
    for (const { c, scale } of this.#factors) {
      let value = scale === 0 ? this.#fromTres(row, c) : row.numberOrNaN(c) * scale;
      if (value === undefined) return Number.NaN;
      if (Number.isNaN(value)) value = this.#withSuffix(row.text(c).trim());
      if (!(value >= 0 && value <= this.#max)) {
        // kubectl prints <none> for a resource that a pod does not ask for.
        if (row.text(c) === '<none>' || (this.#mayLack && isUnmeasured(row.text(c))))
          return Number.NaN;
        const isMeasurement = this.#field === 'gpu_load' || this.#field === 'gpu_memory';
        row.fail(
          c,
          `a number from 0 to ${isMeasurement ? Math.floor(this.#max / scale) : this.#max}`,
        );
      }
      product *= value;
    }
    if (product > this.#max) row.fail(this.#factors[0]!.c, `a product of at most ${this.#max}`);
    return product;
  }

  #fromTres(row: TableRow, c: number): number | undefined {
    const field = this.#field;
    if (field === 'cpus' || field === 'memory' || field === 'nodes')
      return tresAmount(row.text(c), field);
    return rowTresGpus(row, [c], this.#tres).gpus;
  }

  /**
   * Parses an amount that names its unit, as nvidia-smi writes it (`20000 MiB`, `51 %`) or as
   * Kubernetes does (`500m` of cores, `16Gi` or `16G` of memory). NaN for anything else.
   */
  #withSuffix(text: string): number {
    if (this.#field === 'nodes') return parseNodeCount(text);
    if (this.#field === 'gpu_load')
      // A percentage has no thousands, so its comma is a decimal one.
      return text.endsWith('%')
        ? parseKubernetesQuantity(text.slice(0, -1).replace(',', '.'))
        : Number.NaN;
    if (this.#field === 'memory' || this.#field === 'gpu_memory') {
      const match = /^([\d.e]+)\s*(?:([kKMGTP]i?)B?|B)$/.exec(text);
      return match === null
        ? Number.NaN
        : parseKubernetesQuantity(match[1]! + (match[2] ?? '')) / 1e6;
    }
    return text.endsWith('m') ? parseKubernetesQuantity(text) : Number.NaN;
  }

  where(row: TableRow): string {
    return row.where(this.#factors.at(-1)!.c);
  }
}

/** Reads a text field of a job, such as its id, from one column or from several joined by "/". */
export class JobTextReader {
  readonly c: number;
  readonly #others: readonly number[];

  constructor(columns: RequestedColumns, factors: readonly ColumnWithUnit[]) {
    const [first, ...others] = factors.map((factor) => columns.positionOf(factor));
    this.c = first!;
    this.#others = others;
  }

  read(row: TableRow): string {
    let text = row.text(this.c).trim();
    for (const c of this.#others) text += `/${row.text(c).trim()}`;
    return text;
  }

  /** Returns the index of this row's text in the name list `list`, adding the text if it is new. */
  numberIn(row: TableRow, list: NameInterner): number {
    return this.#others.length === 0 ? row.numberIn(this.c, list) : list.numberOf(this.read(row));
  }
}

const SUFFIXES = ['m', '', 'k', 'M', 'G', 'T', 'P'];

/** An amount as Kubernetes writes it: `500m`, `16Gi`, `2`. NaN for anything else. */
export function parseKubernetesQuantity(text: string): number {
  const match = /^(\d+(?:\.\d+)?(?:e\d+)?)(?:([mkKMGTP])(i)?)?$/.exec(text.trim());
  if (match === null) return Number.NaN;
  const power = SUFFIXES.indexOf((match[2] ?? '').replace('K', 'k')) - 1;
  return Number(match[1]) * (match[3] === undefined ? 1_000 : 1_024) ** power;
}
