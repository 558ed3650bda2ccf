import type { IdleGpuState } from '../../../../core/state/idle-gpu-state.ts';
import type { HostGpuMemoryReport } from '../../../../live/protocol/wire/gpu-memory.ts';

const RESERVED_MB = 256;

export interface FakeMachine {
  /** the sizes of each host's GPUs */
  readonly sizesMb: Readonly<Record<string, readonly number[]>>;
  /** the name of the GPUs of each size */
  readonly models?: Readonly<Record<number, string>>;
  /** the RAM of a host that parked processes may fill; 0 for a driver that cannot park */
  readonly parkableMb: number;
  /** the memory that the next cell leaves on each of its GPUs */
  drawModelMb(): number;
}

/**
 * The GPU memory of agents in memory. Idle processes give way to a cell by parking or ending, and
 * a cell takes no more than is free.
 */
export class FakeGpus {
  readonly #machine: FakeMachine;
  /** `FakeAgents.kept` */
  readonly #kept: Map<string, IdleGpuState>;
  readonly #isRunning: (kernel: string) => boolean;

  constructor(
    machine: FakeMachine,
    kept: Map<string, IdleGpuState>,
    isRunning: (kernel: string) => boolean,
  ) {
    this.#machine = machine;
    this.#kept = kept;
    this.#isRunning = isRunning;
  }

  list(host: string): { model: string; memoryMb: number }[] {
    const { sizesMb, models } = this.#machine;
    return sizesMb[host]!.map((memoryMb) => ({ model: models?.[memoryMb] ?? 'Fake', memoryMb }));
  }

  /** A cell starts or resumes on these GPUs. */
  use(host: string, kernel: string, cards: readonly number[], isResumed = false): void {
    if (cards.length === 0) return;
    const before = this.#kept.get(`${host} ${kernel}`);
    this.#kept.delete(`${host} ${kernel}`);
    let mb = isResumed && before ? eachMb(before) : this.#machine.drawModelMb();
    for (const gpu of cards) {
      for (const [other] of this.#residents(host, gpu))
        if (this.#freeMb(host, gpu) < mb && !this.#isRunning(other) && !this.park(host, other))
          this.#kept.delete(`${host} ${other}`);
      mb = Math.max(1, Math.min(mb, this.#freeMb(host, gpu)));
    }
    this.#kept.set(`${host} ${kernel}`, {
      state: 'resident',
      cards,
      keptMb: mb * cards.length,
      peakMb: mb,
      canPark: this.#machine.parkableMb > 0,
      canRestart: true,
    });
  }

  /** False if the host's RAM has no room for the process. */
  park(host: string, kernel: string): boolean {
    const kept = this.#kept.get(`${host} ${kernel}`);
    if (kept === undefined || kept.state === 'parked') return true;
    const parked = this.#on(host).filter(([, { state }]) => state === 'parked');
    const neededMb = parked.reduce((sum, [, { keptMb }]) => sum + keptMb, kept.keptMb);
    if (neededMb > this.#machine.parkableMb) return false;
    this.#kept.set(`${host} ${kernel}`, { ...kept, state: 'parked' });
    return true;
  }

  /** Forgets the processes of all other kernels, and reports the host's GPUs. */
  report(host: string, withProcess: readonly string[]): HostGpuMemoryReport {
    for (const [kernel] of this.#on(host))
      if (!withProcess.includes(kernel)) this.#kept.delete(`${host} ${kernel}`);
    const gpus = this.#machine.sizesMb[host]!.map((totalMb, gpu) => {
      const use = { totalMb, runningMb: 0, idleMb: 0, outsideMb: RESERVED_MB };
      for (const [kernel, kept] of this.#residents(host, gpu))
        use[this.#isRunning(kernel) ? 'runningMb' : 'idleMb'] += eachMb(kept);
      return use;
    });
    return { gpus, isStale: false, parkableMb: this.#machine.parkableMb };
  }

  #on(host: string): [kernel: string, kept: IdleGpuState][] {
    const here = [...this.#kept].filter(([key]) => key.startsWith(`${host} `));
    return here.map(([key, kept]) => [key.slice(host.length + 1), kept]);
  }

  #residents(host: string, gpu: number): [kernel: string, kept: IdleGpuState][] {
    return this.#on(host).filter(([, each]) => each.state !== 'parked' && each.cards.includes(gpu));
  }

  #freeMb(host: string, gpu: number): number {
    const usableMb = this.#machine.sizesMb[host]![gpu]! - RESERVED_MB;
    return this.#residents(host, gpu).reduce((mb, [, kept]) => mb - eachMb(kept), usableMb);
  }
}

function eachMb({ keptMb, cards }: IdleGpuState): number {
  return keptMb / cards.length;
}
