import { MAX_GPU_MEMORY_MB } from '../../native/gpu-memory.ts';
import type { ImportNoteList } from '../../native/import-notes.ts';
import { findColumnIndex, type Header } from '../../tables/header.ts';
import type { TableRow } from '../../tables/table-row.ts';
import type { FieldColumns } from './columns.ts';
import type { RequestedColumns } from './field-readers.ts';
import type { JobRows } from './job-rows.ts';
import { tresAmount } from './slurm.ts';

/** Only the sum over a step's tasks says what each GPU of a job with several has held. */
const TOTAL = 'TRESUsageInTot';
const COLUMNS = [TOTAL, 'TRESUsageInMax', 'TRESUsageInAve'];
const MAX_LOAD_PERCENT = 100;
const ABSURD = `jobs with a gres/gpumem above ${MAX_GPU_MEMORY_MB / 1e6} TB for each GPU get an assumed size`;

/** What the steps of one job have used of each of its GPUs. */
interface Usage {
  readonly job: number;
  readonly id: string;
  readonly gpus: number;
  memoryMb: number;
  loadPercent: number | undefined;
  /** where the input has an impossibly large `gres/gpumem`, which Slurm reports for some GPUs */
  absurdAt?: string;
}

/** Collects the `gres/gpumem` and `gres/gpuutil` that Slurm records for the steps of jobs. */
export class SlurmGpuUsageCollector {
  readonly #c: number;
  readonly #isTotal: boolean;
  readonly #usages: Usage[] = [];
  /** the job to which the following steps may belong */
  #latest: Usage | undefined;

  /** Undefined if the table has none of sacct's columns of usage. */
  static of({ names }: Header, columns: RequestedColumns): SlurmGpuUsageCollector | undefined {
    const name = COLUMNS.find((each) => findColumnIndex(names, each) >= 0);
    if (name === undefined) return undefined;
    const column = names[findColumnIndex(names, name)]!;
    return new SlurmGpuUsageCollector(columns.positionOf({ column }), name === TOTAL);
  }

  private constructor(c: number, isTotal: boolean) {
    this.#c = c;
    this.#isTotal = isTotal;
  }

  /** Call for each job's row, with undefined if that job is left out. */
  begin(job: Pick<Usage, 'job' | 'id' | 'gpus'> | undefined): void {
    this.#latest = job?.gpus ? { ...job, memoryMb: 0, loadPercent: undefined } : undefined;
    if (this.#latest !== undefined) this.#usages.push(this.#latest);
  }

  /** Reads the row of a step. A job gets the highest values of its steps. */
  read(row: TableRow, id: string): void {
    const usage = this.#latest;
    if (usage === undefined || id.split('.')[0] !== usage.id.split('.')[0]) return;
    if (usage.gpus > 1 && !this.#isTotal) return;
    const gpus = Math.max(1, usage.gpus);
    const memoryMb = (tresAmount(row.text(this.#c), 'gpuMemory') ?? 0) / gpus;
    const load = tresAmount(row.text(this.#c), 'gpuLoad');
    if (Number.isNaN(memoryMb) || Number.isNaN(load))
      row.fail(this.#c, 'amounts such as gres/gpumem=1300M,gres/gpuutil=9');
    // Slurm prints zeros for a step that has not used a GPU, or ended before the first sample.
    if (memoryMb === 0) return;
    if (memoryMb > MAX_GPU_MEMORY_MB) usage.absurdAt ??= row.where(this.#c);
    else usage.memoryMb = Math.max(usage.memoryMb, memoryMb);
    if (load !== undefined) usage.loadPercent = Math.max(usage.loadPercent ?? 0, load / gpus);
  }

  /** Gives the jobs their measurements, except for a field that --columns has mapped. */
  fill(jobs: JobRows, found: FieldColumns, notes: ImportNoteList, path: string): void {
    const measured = this.#usages.filter(({ memoryMb, absurdAt }) => memoryMb > 0 || absurdAt);
    if (measured.length > 0)
      for (const column of [jobs.gpuMemoryMb, jobs.utilizationPct])
        while (column.length < jobs.count) column.push(undefined);
    for (const { job, memoryMb, loadPercent, absurdAt } of measured) {
      if (found.gpu_memory === undefined) {
        if (absurdAt === undefined) jobs.gpuMemoryMb[job] = Math.ceil(memoryMb);
        else notes.add('gpu-memory-absurd', ABSURD, absurdAt);
      }
      if (found.gpu_load === undefined && loadPercent !== undefined)
        jobs.utilizationPct[job] = Math.min(MAX_LOAD_PERCENT, Math.round(loadPercent));
    }
    const missing = this.#usages.length - measured.length;
    const message = `GPU jobs without gres/gpumem get an assumed size; for several GPUs, export ${TOTAL}`;
    if (missing > 0 && found.gpu_memory === undefined)
      notes.add('gpu-memory-missing', message, path, missing);
  }
}
