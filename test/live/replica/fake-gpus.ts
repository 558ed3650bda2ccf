import { setTimeout as sleep } from 'node:timers/promises';
import type { GpuAccess, GpuUser } from '../../../live/agent/gpu/access.ts';
import {
  type CudaFacts,
  type GpuNeed,
  type KernelCuda,
  NO_CUDA,
  NO_NEED,
  type ParkAnswer,
} from '../../../live/agent/kernel/cuda.ts';
import type { CellRun } from '../../../live/agent/kernel/runtime.ts';
import type { FakePython } from './fake-python.ts';

export const GPUS = [0, 1];
const PROCESS_MB = 1_000;
const JOB_MS = 8_000;
const JOB_PIN = { pinned: ['a background job'], pinKinds: ['activity'] };
const DONE: ParkAnswer = { state: 'done', reason: '' };

/** A host's GPUs behind a devices cgroup. It knows what is on them, and records violations. */
export class FakeGpus implements GpuAccess {
  readonly count = GPUS.length;
  readonly memoryMb = GPUS.map(() => 8_000);
  readonly numbers = GPUS;
  readonly enforced = 'cgroup-v2';
  readonly reason = '';
  /** The processes that have not exited yet, by pid. */
  readonly processes = new Map<number, GpuProcess>();
  readonly violations: string[] = [];
  readonly seen: Set<string>;
  readonly random: () => number;

  constructor(random: () => number, seen: Set<string>) {
    this.random = random;
    this.seen = seen;
  }

  /** The duration of a driver call. One in ten is slow. */
  delay(): Promise<void> {
    return sleep(this.random() * (this.random() < 0.1 ? 3_000 : 40));
  }

  occupants(gpu: number): GpuProcess[] {
    return [...this.processes.values()].filter(({ occupied }) => occupied.includes(gpu));
  }

  creation() {
    return { devices: [], deviceRequests: [], env: {} };
  }

  async started({ pid }: GpuUser): Promise<void> {
    this.processes.get(pid)?.allowed.clear();
  }

  async lease({ pid }: GpuUser, gpus: readonly number[]): Promise<void> {
    for (const gpu of gpus) this.processes.get(pid)?.allowed.add(gpu);
  }

  async end({ pid }: GpuUser, gpus: readonly number[]): Promise<void> {
    for (const gpu of gpus) this.processes.get(pid)?.allowed.delete(gpu);
  }

  usedBy(users: readonly GpuUser[]) {
    return this.#late(users.map(({ pid }) => this.processes.get(pid)?.occupied ?? []));
  }

  usedMb() {
    return this.#late(GPUS.map((gpu) => this.occupants(gpu).length * PROCESS_MB));
  }

  heldMb({ pid }: GpuUser) {
    return this.#late((this.processes.get(pid)?.occupied.length ?? 0) * PROCESS_MB);
  }

  /** An answer of nvidia-smi is already old when it arrives. */
  async #late<Answer>(answer: Answer): Promise<Answer> {
    await this.delay();
    return answer;
  }
}

/**
 * Adds CUDA to a FakePython. More words for cells: `cuda` starts CUDA, `script` runs a child
 * on the cell's GPUs, `job` leaves such a child running, `managed` makes the process unparkable,
 * and `assert` is a fatal CUDA error.
 */
export class GpuProcess implements KernelCuda {
  facts: CudaFacts = NO_CUDA;
  readonly allowed = new Set(GPUS);
  readonly #machine: FakeGpus;
  readonly #python: FakePython;
  #contexts: number[] = [];
  #childContexts: number[] = [];
  #jobContexts: number[] = [];
  #isParked = false;
  #canPark = true;
  #callsCuda = false;

  constructor(machine: FakeGpus, python: FakePython) {
    this.#machine = machine;
    this.#python = python;
    machine.processes.set(python.pid, this);
    const [run, stop] = [python.run.bind(python), python.stop.bind(python)];
    const delta = python.delta.bind(python);
    Object.assign(python, {
      cards: this,
      delta: () => ({ ...delta(), ...(this.#jobContexts.length > 0 && JOB_PIN) }),
      collect: async () => python.delta(),
      run: async (cell: CellRun) => {
        const state = this.#begin(cell);
        const result = await run(cell);
        this.#childContexts = [];
        this.facts = { ...this.facts, state, usedMb: PROCESS_MB / 2, canPark: this.#canPark };
        return result;
      },
      stop: async () => {
        await stop();
        await machine.delay();
        machine.processes.delete(python.pid);
      },
    });
  }

  get occupied(): number[] {
    return this.#isParked ? [] : this.#allContexts;
  }

  get #allContexts(): number[] {
    return [...new Set([...this.#contexts, ...this.#childContexts, ...this.#jobContexts])].sort();
  }

  startJob(gpus: readonly number[]): void {
    this.#jobContexts = [...gpus];
    setTimeout(() => this.#jobContexts.splice(0), JOB_MS);
  }

  /** Returns the state of CUDA that the helper will report after the cell. */
  #begin({ request, devices }: CellRun): CudaFacts['state'] {
    const words: string[] = JSON.parse(request.content).code.split(';');
    const { state } = this.facts;
    this.#callsCuda = words.includes('cuda');
    if (devices.length === 0) return state === 'off' && words.includes('cuda') ? 'doubtful' : state;
    const leased = devices.map((number) => [...this.allowed].sort()[number]!);
    this.#enter(leased, 'runs a cell');
    if (this.#isParked) this.#violate('runs a GPU cell while it is parked');
    if (words.includes('script')) this.#childContexts = leased;
    if (words.includes('job') && this.#jobContexts.length === 0) this.startJob(leased);
    if (!words.includes('cuda') || state === 'doubtful') return state;
    if (this.#contexts.length === 0) this.#contexts = leased;
    if (!leased.every((gpu) => this.#contexts.includes(gpu)))
      this.#violate(`is bound to GPUs ${this.#contexts}, but has leased ${leased}`);
    this.#canPark &&= !words.includes('managed');
    return words.includes('assert') ? 'broken' : 'on';
  }

  #enter(gpus: readonly number[], what: string): void {
    for (const gpu of gpus) {
      if (!this.allowed.has(gpu)) this.#violate(`${what} without access to GPU ${gpu}`);
      for (const other of this.#machine.occupants(gpu))
        if (other !== this) this.#violate(`${what} while ${other.#python.pid} is on GPU ${gpu}`);
    }
  }

  #violate(what: string): void {
    if (this.#python.state !== 'dead') this.#machine.violations.push(`${this.#python.pid} ${what}`);
  }

  async #call(): Promise<void> {
    await this.#machine.delay();
    if (this.#python.state === 'dead') throw new Error('the process is dead');
  }

  async needs(): Promise<GpuNeed> {
    return NO_NEED;
  }

  async isBlocked(): Promise<boolean> {
    await this.#call();
    return this.#isParked && this.#callsCuda;
  }

  async finds(): Promise<boolean> {
    this.#machine.seen.add('replaced under a lease');
    return false;
  }

  copy(): Promise<void> {
    return this.#call();
  }

  async park(): Promise<ParkAnswer> {
    await this.#call();
    this.#machine.seen.add('parked');
    if (this.#jobContexts.length > 0) this.#machine.seen.add('parked with a job');
    this.#isParked = this.#allContexts.length > 0;
    return { ...DONE, isEmpty: !this.#isParked };
  }

  async restore(): Promise<ParkAnswer> {
    await this.#call();
    if (this.#isParked) this.#enter(this.#allContexts, 'is restored');
    this.#machine.seen.add('restored');
    this.#isParked = false;
    return DONE;
  }

  async measure() {
    await this.#call();
    const canPark = this.#canPark;
    this.facts = { ...this.facts, usedMb: PROCESS_MB / 2, canPark };
    return { usedMb: PROCESS_MB / 2, reason: canPark ? '' : 'it cannot be parked' };
  }
}
