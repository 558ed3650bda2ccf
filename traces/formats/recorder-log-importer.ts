import { NbosError } from '../../core/errors.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { MAX_GPU_MEMORY_MB } from '../native/gpu-memory.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { readTable, type TableRow } from '../tables/table.ts';
import { DcgmHardwareCollector } from './dcgm-hardware.ts';
import { MAX_GPUS, MS_PER_S } from './gpu-and-time-fields.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { readFileHead } from './jobs/headers.ts';

const VERSION = 1;
const COLUMNS = 'nbos_cells user kernel cell start end gpu_use gpus gpu_mb'.split(' ');
const MAX_SECONDS = 1e11;

interface Cell {
  readonly startMs: number;
  readonly endMs: number;
  readonly gpus: number;
  readonly isUncertain: boolean;
}

interface Kernel {
  readonly user: string;
  startMs: number;
  endMs: number;
  /** the kernel's cells, by their sequence number in the log */
  readonly cells: Map<number, Cell>;
}

async function readKernels(
  { path, faults, onProgress }: ImportContext,
  survey: DcgmHardwareCollector,
): Promise<Map<string, Kernel>> {
  const [header] = (await readFileHead(path)).headers;
  const kernels = new Map<string, Kernel>();
  const onRow = (row: TableRow): void => {
    if (row.integer(0) !== VERSION) row.fail(0, `version ${VERSION} of the recorder`);
    const [user, id, number, use] = [row.text(1), row.text(2), row.integer(3), row.text(6)];
    const start = row.number(4, 0, MAX_SECONDS);
    const startMs = Math.round(start * MS_PER_S);
    const endMs = Math.round(row.number(5, start, MAX_SECONDS) * MS_PER_S);
    if (!['yes', 'no', 'maybe'].includes(use)) row.fail(6, 'yes, no or maybe');
    const gpus = use === 'no' ? 0 : row.integer(7, 1, MAX_GPUS);
    survey.addMemory(id, row.number(8, 0, MAX_GPU_MEMORY_MB));
    const kernel = kernels.get(id) ?? { user, startMs, endMs, cells: new Map<number, Cell>() };
    kernels.set(id, kernel);
    kernel.startMs = Math.min(kernel.startMs, startMs);
    kernel.endMs = Math.max(kernel.endMs, endMs);
    // Heartbeats repeat a running cell, and cell 0 only says that the kernel is open.
    if (number > 0 && endMs >= (kernel.cells.get(number)?.endMs ?? 0))
      kernel.cells.set(number, { startMs, endMs, gpus, isUncertain: use === 'maybe' });
  };
  await readTable(path, { required: COLUMNS, header }, onRow, { faults, onProgress });
  return kernels;
}

/** Each kernel that used a GPU is a session, with all its cells. */
async function read(context: ImportContext): Promise<ImportResult> {
  const { path, notes, name, source, licence } = context;
  const survey = new DcgmHardwareCollector();
  const builder = new TraceBuilder();
  let uncertainWork = 0;
  for (const [id, { cells, ...span }] of await readKernels(context, survey)) {
    if ([...cells.values()].every(({ gpus }) => gpus === 0)) {
      notes.add('kernels-without-gpus', 'left out: kernels that were seen on no GPU', `"${id}"`);
      continue;
    }
    const session = builder.addSession({ id, ...span, gpuMemoryMb: survey.peakMbOf(id) });
    for (const { startMs, endMs, gpus, isUncertain } of cells.values()) {
      const [durationMs, shape] = [endMs - startMs, defaultResourcesForGpus(gpus * 1_000)];
      builder.addCell({ session, submitMs: startMs, durationMs, shape });
      if (!isUncertain) continue;
      notes.add('gpu-use-assumed', 'cells that held a GPU are taken to have used it', `"${id}"`);
      uncertainWork += shape.gpuMillis * durationMs;
    }
  }
  if (builder.sessionCount === 0)
    throw new NbosError(
      'trace-empty',
      `${path}: no kernel was seen on a GPU`,
      "The recorder sees PyTorch, and other programs if nvidia-smi lists the kernel's processes.",
    );
  notes.concerns('gpu-use-assumed', 'estimated', uncertainWork);
  const trace = builder.build({ name, source, licence, rebase: true });
  const site = { ...survey.facts(), hasUnassigned: true, spanMs: trace.endMs, intervalMs: 0 };
  return { trace, site };
}

/** The importer for the logs of traces/recorder/record_cells.py, concatenated in any order. */
export const recorderImporter: Importer = {
  format: 'recorder',
  title: 'the logs of nbos trace recorder',
  recognizes: ({ headers: [header] }) => header?.names.includes(COLUMNS[0]!) === true,
  read,
};
