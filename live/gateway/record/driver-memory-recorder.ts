import type { DriverGpuReading } from '../../../core/gpus/driver-memory.ts';
import type { PickDependencies } from '../control/dependencies.ts';
import { driverReadingsOf } from '../control/hosts/gpu-usage.ts';
import type { HostRegistry } from '../control/hosts/host-registry.ts';
import type { JournalRecorder } from './journal.ts';

/** The pages show tenths of a GB, so a smaller change is not worth a line. */
const MIN_CHANGE_MB = 50;
const SAMPLE_MS = 500;

interface DriverMemoryRecorderOptions extends PickDependencies<'loop' | 'table'> {
  hosts: Pick<HostRegistry, 'all'>;
  journal: Pick<JournalRecorder, 'driverMemory'>;
}

/** Writes to the journal who holds how much GPU memory, as the hosts' drivers report it. */
export class DriverMemoryRecorder {
  readonly #options: DriverMemoryRecorderOptions;
  /** by host number: the readings of its last line */
  #written = new Map<number, readonly DriverGpuReading[]>();
  #sampledAt = 0;

  constructor(options: DriverMemoryRecorderOptions) {
    this.#options = options;
  }

  /** Call several times a second. */
  tick(): void {
    const { loop, table, hosts, journal } = this.#options;
    if (loop.now() - this.#sampledAt < SAMPLE_MS) return;
    this.#sampledAt = loop.now();
    const written = new Map<number, readonly DriverGpuReading[]>();
    for (const { number, gpuReport } of hosts.all()) {
      const state = loop.core.state.hosts[number]?.state;
      if (gpuReport === undefined || (state !== 'up' && state !== 'draining')) continue;
      const before = this.#written.get(number) ?? [];
      const readings = driverReadingsOf(gpuReport, table);
      const isSame =
        before.length === readings.length &&
        readings.every((reading, gpu) => isClose(reading, before[gpu]!));
      if (!isSame) journal.driverMemory(loop.now(), number, readings);
      written.set(number, isSame ? before : readings);
    }
    this.#written = written;
  }
}

function isClose(a: DriverGpuReading, b: DriverGpuReading): boolean {
  const [mine, other] = [figuresOf(a), figuresOf(b)];
  return (
    mine.size === other.size &&
    [...mine].every(([key, mb]) => Math.abs(mb - (other.get(key) ?? Infinity)) < MIN_CHANGE_MB)
  );
}

function figuresOf({ totalMb, outsideMb, held }: DriverGpuReading): Map<number | string, number> {
  const figures = new Map<number | string, number>(
    typeof held === 'number' ? [['kernels', held]] : held,
  );
  return figures.set('total', totalMb).set('outside', outsideMb);
}
