import { setTimeout as sleep } from 'node:timers/promises';
import type { GpuAccess, GpuUser } from '../../live/agent/gpu/access.ts';
import { BLOCK_MB, type Day, type MemoryStep } from './day.ts';

export const CONTEXT_MB = 414;
export const BUSY_PERCENT = 30;
const BATCH_MS = 1_000;
/** As in ask_for_room.c. */
const EXTRA_MB = [0, 128, 512];
const MAX_TRIES = 20;

export class OutOfMemory extends Error {}

type Losses = Pick<Day, 'reserveMb' | 'unusableMb' | 'outsideMb'>;

/** GPUs in virtual time, as the driver shows them. */
export class Machine implements GpuAccess {
  readonly count: number;
  readonly memoryMb: readonly number[];
  readonly numbers = [];
  readonly enforced = 'none';
  readonly reason = '';
  readonly processes = new Map<string, TorchProcess>();
  /** How long the memory of an ended process stays in use. */
  exitMs = 0;
  readonly #exiting = new Set<{ gpu: number; mb: number }>();
  readonly #losses: Losses;

  constructor(memoryMb: readonly number[], losses: Partial<Losses> = {}) {
    this.count = memoryMb.length;
    this.memoryMb = memoryMb;
    this.#losses = { reserveMb: 0, unusableMb: 0, outsideMb: 0, ...losses };
  }

  /** What an allocation can get. */
  freeOn(gpu: number): number {
    return this.shownFreeOn(gpu) - this.#losses.unusableMb;
  }

  /** What a process can get that has the GPU to itself. */
  usableOn(gpu: number): number {
    const { reserveMb, unusableMb } = this.#losses;
    return this.memoryMb[gpu]! - reserveMb - unusableMb - this.#outsideOn(gpu);
  }

  shownFreeOn(gpu: number): number {
    const usedMb = [...this.processes.values()].reduce((sum, each) => sum + each.mbOn(gpu), 0);
    const exitingMb = [...this.#exiting].reduce(
      (sum, each) => sum + (each.gpu === gpu ? each.mb : 0),
      0,
    );
    return this.usableOn(gpu) + this.#losses.unusableMb - usedMb - exitingMb;
  }

  beginExit(id: string): void {
    const proc = this.processes.get(id);
    if (proc === undefined || this.exitMs === 0) return;
    const memory = { gpu: proc.gpu, mb: proc.mbOn(proc.gpu) };
    this.#exiting.add(memory);
    setTimeout(() => this.#exiting.delete(memory), this.exitMs);
  }

  #outsideOn(gpu: number): number {
    return gpu === 0 ? this.#losses.outsideMb : 0;
  }

  creation() {
    return { devices: [], deviceRequests: [], env: {} };
  }

  async started(): Promise<void> {}

  async lease(): Promise<void> {}

  async end(): Promise<void> {}

  async usedBy(users: readonly GpuUser[]) {
    return users.map(({ id }) =>
      [...this.memoryMb.keys()].filter((gpu) => this.processes.get(id)?.mbOn(gpu)),
    );
  }

  async busy() {
    return this.memoryMb.map(() => BUSY_PERCENT);
  }

  async freeMb() {
    return this.memoryMb.map((_, gpu) => this.shownFreeOn(gpu));
  }

  async read() {
    return this.memoryMb.map((_, gpu) => ({
      heldMb: new Map(Array.from(this.processes, ([id, each]) => [id, each.mbOn(gpu)])),
      foreignMb: this.#outsideOn(gpu),
      freeMb: this.shownFreeOn(gpu),
      isExclusive: false,
    }));
  }
}

/** What NotebookOS adds to a process. */
export interface Hooks {
  limitMb?(): number | undefined;
  makeRoom?(mb: number, extraMb: number): Promise<boolean>;
  /** the driver has refused this much for good */
  refused?(mb: number): void;
  /** resolves once the process is not suspended */
  awake?(): Promise<void>;
}

/** A process with a caching allocator. */
export class TorchProcess {
  gpu = -1;
  isParked = false;
  modelMb = 0;
  reservedMb = 0;
  #batchMb = 0;
  readonly #machine: Machine;
  readonly #hooks: Hooks;

  constructor(machine: Machine, id: string, hooks: Hooks = {}) {
    this.#machine = machine;
    this.#hooks = hooks;
    machine.processes.set(id, this);
  }

  get cacheMb(): number {
    return this.reservedMb - this.modelMb - this.#batchMb;
  }

  mbOn(gpu: number): number {
    return gpu === this.gpu && !this.isParked ? CONTEXT_MB + this.reservedMb : 0;
  }

  emptyCache(): void {
    this.reservedMb -= this.cacheMb;
  }

  /** @throws OutOfMemory */
  async run(gpu: number, steps: readonly MemoryStep[]): Promise<void> {
    if (this.gpu === -1) await this.#hooks.makeRoom?.(0, 0);
    if (this.gpu === -1 && this.#machine.freeOn(gpu) < CONTEXT_MB) this.#refuse(CONTEXT_MB);
    this.gpu = gpu;
    for (const step of steps) {
      await this.#hooks.awake?.();
      if (step.to === 'empty-cache') this.emptyCache();
      else if (step.to === 'batch') await this.#batch(step.mb);
      else if (step.to === 'load') {
        this.modelMb = 0;
        await this.#reserve(step.mb);
        this.modelMb = step.mb;
      } else
        await (step.to === 'fill' ? this.#batch(Infinity) : this.#reserve(1e6)).catch((error) => {
          if (!(error instanceof OutOfMemory)) throw error;
        });
    }
  }

  async #batch(mb: number): Promise<void> {
    try {
      for (; this.#batchMb < mb; this.#batchMb += BLOCK_MB) await this.#reserve(BLOCK_MB);
      await sleep(BATCH_MS);
    } finally {
      this.#batchMb = 0;
    }
  }

  async #reserve(mb: number): Promise<void> {
    if (this.cacheMb >= mb) return;
    this.emptyCache();
    if (this.reservedMb + mb > (this.#hooks.limitMb?.() ?? Infinity)) throw new OutOfMemory();
    for (let tries = 0; this.#machine.freeOn(this.gpu) < mb; tries++) {
      const extraMb = EXTRA_MB[Math.min(tries, EXTRA_MB.length - 1)]!;
      if (tries === MAX_TRIES || !(await this.#hooks.makeRoom?.(mb, extraMb))) this.#refuse(mb);
      await this.#hooks.awake?.();
    }
    this.reservedMb += mb;
  }

  #refuse(mb: number): never {
    this.#hooks.refused?.(mb);
    throw new OutOfMemory();
  }
}
