import type { SchedulerEffect } from '../effects.ts';
import {
  clusterUsageWithoutQueue,
  type GpuHolder,
  memoryByState,
  sumMb,
  waitingCellTotals,
} from '../gpus/usage.ts';
import { deviceIdsInBits } from '../state/gpu.ts';
import { leasedDeviceBits } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import type { CsvField } from './cells-csv-row.ts';

/** Samples get rarer where a run would need many more rows than this. */
const MAX_ROWS = 50_000;
/** Runs on whole GPUs are fast, and timeline.csv says most about them, so they get fewer rows. */
const MAX_ROWS_OF_WHOLE_GPUS = 5_000;

/** Samples the usage of the GPUs for gpus.csv, in a simulated or live run. */
export class GpuUsageSampler {
  readonly #write: (row: CsvField[]) => void;
  readonly #everyMs: number;
  readonly #endMs: number;
  #next = 0;
  #errors = 0;

  /** `endMs` is the expected length of the run, or 0 if it is unknown. */
  constructor(write: (row: CsvField[]) => void, everyMs: number, endMs: number) {
    this.#write = write;
    this.#everyMs = everyMs;
    this.#endMs = endMs;
  }

  /** Takes the samples that are due up to `at`. Call it before the scheduler's step at that time. */
  before(at: number, state: SchedulerState): void {
    const maxRows = state.sharesGpus ? MAX_ROWS : MAX_ROWS_OF_WHOLE_GPUS;
    while (this.#next <= at) {
      const rows = this.take(this.#next, state);
      const minMs = (rows * Math.max(this.#endMs, this.#next)) / maxRows;
      this.#next += this.#everyMs * Math.max(1, Math.ceil(minMs / this.#everyMs));
    }
  }

  /** Takes one sample, and returns the number of its rows. */
  take(at: number, state: SchedulerState): number {
    const { gpus, parked } = clusterUsageWithoutQueue(state, at);
    for (const usage of gpus) {
      const { host, gpu, totalMb, holders } = usage;
      const mb = memoryByState(usage);
      const running = holders.filter((each) => each.state === 'running' && !each.isArriving);
      const parkedMb = sumMb(parked.filter((each) => each.host === host && each.gpu === gpu));
      const memory = [mb.running, mb.idle, mb.waiting, mb.outside, mb.reserved, mb.free, parkedMb];
      const work = [loadOf(state, running), running.length];
      this.#write([at, host, gpu, totalMb, ...memory, 0, ...work, 0, 0]);
    }
    const errors = state.totals.oomErrors - this.#errors;
    this.#errors += errors;
    const { cells, memoryMb } = waitingCellTotals(state);
    this.#write([at, -1, -1, 0, 0, 0, 0, 0, 0, 0, 0, memoryMb, 0, 0, cells, errors]);
    return gpus.length + 1;
  }
}

/** The summed load of running cells; null while that of any is not measured. */
function loadOf({ sessions }: SchedulerState, running: readonly GpuHolder[]): number | null {
  const loads = running.map(({ session }) => sessions[session]!.gpuUse?.load ?? Number.NaN);
  const sum = loads.reduce((all, each) => all + each, 0);
  return Number.isNaN(sum) ? null : sum;
}

/** Remembers the GPUs of each cell for cells.csv, because the scheduler forgets them before the reply. */
export class CellGpuTracker {
  /** by slot: the execution that last started there, and the bit set of its GPUs */
  readonly #ids: number[] = [];
  readonly #devices: number[] = [];

  /** Call it for every effect, before the scheduler's next step. */
  note(effect: SchedulerEffect, { executions }: SchedulerState): void {
    if (effect.kind !== 'execute' && effect.kind !== 'resume-execution') return;
    const cell = executions.slots[effect.execution]!;
    this.#ids[cell.slot] = cell.id;
    this.#devices[cell.slot] = leasedDeviceBits(cell);
  }

  /** The value of the column `gpu_ids`. */
  textOf({ slot, id }: { readonly slot: number; readonly id: number }): string {
    return this.#ids[slot] === id ? deviceIdsInBits(this.#devices[slot]!).join(' ') : '';
  }
}
