import { setTimeout as sleep } from 'node:timers/promises';
import type {
  GpuAccessControl,
  GpuConsumer,
} from '../../../live/agent/gpu/access-control-types.ts';
import { BLOCK_MB, type Day, type MemoryStep } from './day.ts';

export const CONTEXT_MB = 414;
export const BUSY_PERCENT = 30;
const BATCH_MS = 1_000;
/** The pieces of PyTorch's expandable segments. */
const PIECE_MB = 20;
/** As in gpu/tracebacks.py. */
const AMPLE = 8;
/** As in stand-in/driver.c. */
const EXTRA_MB = [0, 128, 512];
const MAX_TRIES = 20;

export class OutOfMemory extends Error {}

type Losses = Pick<Day, 'reserveMb' | 'unusableMb' | 'outsideMb'>;

/** GPUs in virtual time, as the driver shows them. */
export class Machine implements GpuAccessControl {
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

  /** What the driver shows as free while no kernel is on the GPU. */
  shownUsableOn(gpu: number): number {
    return this.usableOn(gpu) + this.#losses.unusableMb;
  }

  shownFreeOn(gpu: number): number {
    const usedMb = [...this.processes.values()].reduce((sum, each) => sum + each.mbOn(gpu), 0);
    const exitingMb = [...this.#exiting].reduce(
      (sum, each) => sum + (each.gpu === gpu ? each.mb : 0),
      0,
    );
    return this.shownUsableOn(gpu) - usedMb - exitingMb;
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

  async usedBy(users: readonly GpuConsumer[]) {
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
  /** what is added to the driver's figure of the free memory */
  idleMb?(): Promise<number>;
  /** whether a traceback is released before a cell that may need its memory */
  readonly releasesTracebacks?: boolean;
  /** see `Person`; a property of the process itself */
  readonly mapsMemory?: boolean | undefined;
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
  #tracebackMb = 0;
  /** An allocation waits for the answer to its request for room. */
  isWaiting = false;
  readonly #machine: Machine;
  readonly #hooks: Hooks;

  constructor(machine: Machine, id: string, hooks: Hooks = {}) {
    this.#machine = machine;
    this.#hooks = hooks;
    machine.processes.set(id, this);
  }

  /** As the helper reports it, with the tensors of a traceback. */
  get cacheMb(): number {
    return this.reservedMb - this.modelMb - this.#batchMb;
  }

  get #unusedMb(): number {
    return this.cacheMb - this.#tracebackMb;
  }

  get sizeMb(): number {
    return CONTEXT_MB + this.reservedMb;
  }

  mbOn(gpu: number): number {
    return gpu === this.gpu && !this.isParked ? this.sizeMb : 0;
  }

  /** As the helper does it. PyTorch itself leaves a traceback alone. */
  emptyCache(): void {
    this.#tracebackMb = 0;
    this.reservedMb -= this.cacheMb;
  }

  /** @throws OutOfMemory */
  async run(gpu: number, steps: readonly MemoryStep[]): Promise<void> {
    if (this.gpu === -1) await this.#awaitFree(gpu, CONTEXT_MB, 0);
    this.gpu = gpu;
    await this.#hooks.awake?.();
    const isScarce = this.#machine.shownFreeOn(gpu) < AMPLE * this.#tracebackMb;
    if (this.#hooks.releasesTracebacks && isScarce) this.emptyCache();
    for (const step of steps) {
      await this.#hooks.awake?.();
      if (step.to === 'empty-cache') this.reservedMb -= this.#unusedMb;
      else if (step.to === 'batch') await this.#batch(step.mb, 'fails');
      else if (step.to === 'take-free')
        await this.#batch(Math.min(step.mb, await this.#freeMb()), 'fails');
      else if (step.to === 'break-off') return this.#batch(step.mb, 'breaks-off').catch(ignoreLack);
      else if (step.to === 'load') {
        this.modelMb = 0;
        await this.#reserve(step.mb);
        this.modelMb = step.mb;
      } else
        await (step.to === 'fill' ? this.#batch(Infinity, 'catches') : this.#reserve(1e6)).catch(
          ignoreLack,
        );
    }
  }

  /** In whole blocks, with one to spare. */
  async #freeMb(): Promise<number> {
    const idleMb = (await this.#hooks.idleMb?.()) ?? 0;
    await this.#hooks.awake?.();
    const freeMb = this.#machine.shownFreeOn(this.gpu) + idleMb;
    return BLOCK_MB * (Math.floor(freeMb / BLOCK_MB) - 1);
  }

  async #batch(mb: number, code: 'fails' | 'catches' | 'breaks-off'): Promise<void> {
    let leavesTraceback = code !== 'catches';
    try {
      for (; this.#batchMb < mb; this.#batchMb += BLOCK_MB) await this.#reserve(BLOCK_MB);
      await sleep(BATCH_MS);
      leavesTraceback = code === 'breaks-off';
    } finally {
      if (leavesTraceback) this.#tracebackMb = this.#batchMb;
      this.#batchMb = 0;
    }
  }

  async #reserve(mb: number): Promise<void> {
    if (this.#unusedMb >= mb) return;
    const { mapsMemory, limitMb } = this.#hooks;
    // An expandable segment grows by what is lacking.
    if (!mapsMemory) this.reservedMb -= this.#unusedMb;
    const before = this.reservedMb;
    const lackingMb = mb - this.#unusedMb;
    if (before + lackingMb > (limitMb?.() ?? Infinity)) throw new OutOfMemory();
    const pieceMb = mapsMemory ? PIECE_MB : lackingMb;
    try {
      for (; this.reservedMb < before + lackingMb; this.reservedMb += pieceMb)
        if (this.#machine.freeOn(this.gpu) < pieceMb) await this.#awaitFree(this.gpu, pieceMb);
    } catch (error) {
      this.reservedMb = before;
      throw error;
    }
  }

  async #awaitFree(gpu: number, mb: number, askedMb = mb): Promise<void> {
    for (let tries = 0; this.#machine.freeOn(gpu) < mb; tries++) {
      const extraMb = EXTRA_MB[Math.min(tries, EXTRA_MB.length - 1)]!;
      this.isWaiting = true;
      const hasRoom = tries < MAX_TRIES && (await this.#hooks.makeRoom?.(askedMb, extraMb));
      this.isWaiting = false;
      if (!hasRoom && (extraMb === 0 || this.#machine.freeOn(gpu) < mb)) this.#refuse(mb);
      await this.#hooks.awake?.();
    }
  }

  #refuse(mb: number): never {
    this.#hooks.refused?.(mb);
    throw new OutOfMemory();
  }
}

function ignoreLack(error: unknown): void {
  if (!(error instanceof OutOfMemory)) throw error;
}
