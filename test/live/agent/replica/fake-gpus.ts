import { setTimeout as sleep } from 'node:timers/promises';
import type {
  GpuAccessControl,
  GpuConsumer,
} from '../../../../live/agent/gpu/access-control-types.ts';
import {
  CUDA_OFF_STATUS,
  type CudaStatus,
  type CudaWaiterKind,
  type MinGpusWithReason,
  NO_GPU_NEED,
  type ParkResult,
  type ProcessGpuClient,
} from '../../../../live/agent/kernel/kernel-gpu-operations.ts';
import type { CellRunRequest } from '../../../../live/agent/kernel/runtime.ts';
import type { FakePython } from './fake-python.ts';

export const GPUS = [0, 1];
export const PROCESS_MB = 1_000;
export const GROWTH_MB = 1_500;
const MAX_GROWN_MB = 3 * GROWTH_MB;
const JOB_MS = 8_000;
const JOB_PIN = { pinned: ['a background job'], pinKinds: ['activity'] };
const DONE: ParkResult = { state: 'done', reason: '' };

/** A host's GPUs behind a devices cgroup. It knows what is on them, and records violations. */
export class FakeGpus implements GpuAccessControl {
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
  /** What a program outside NotebookOS holds of each GPU. */
  outsideMb = 0;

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

  async started({ pid }: GpuConsumer): Promise<void> {
    this.processes.get(pid)?.allowed.clear();
  }

  async lease({ pid }: GpuConsumer, gpus: readonly number[]): Promise<void> {
    for (const gpu of gpus) this.processes.get(pid)?.allowed.add(gpu);
  }

  async end({ pid }: GpuConsumer, gpus: readonly number[]): Promise<void> {
    for (const gpu of gpus) this.processes.get(pid)?.allowed.delete(gpu);
  }

  usedBy(users: readonly GpuConsumer[]) {
    return this.#late(users.map(({ pid }) => this.processes.get(pid)?.occupied ?? []));
  }

  usedMb() {
    return this.#late(GPUS.map((gpu) => this.usedOn(gpu)));
  }

  usedOn(gpu: number): number {
    return this.occupants(gpu).reduce((sum, { sizeMb }) => sum + sizeMb, this.outsideMb);
  }

  read(users: readonly GpuConsumer[]) {
    const readings = GPUS.map((gpu) => {
      const here = users.filter(({ pid }) => this.processes.get(pid)?.occupied.includes(gpu));
      return {
        heldMb: new Map(here.map(({ id, pid }) => [id, this.processes.get(pid)!.sizeMb])),
        foreignMb: this.outsideMb,
        freeMb: this.memoryMb[gpu]! - this.usedOn(gpu),
        isExclusive: false,
      };
    });
    return this.#late(readings);
  }

  heldMb({ pid }: GpuConsumer) {
    const { occupied = [], sizeMb = 0 } = this.processes.get(pid) ?? {};
    return this.#late(occupied.length * sizeMb);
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
 * `grow` takes more memory, and `assert` is a fatal CUDA error.
 */
export class GpuProcess implements ProcessGpuClient {
  facts: CudaStatus = CUDA_OFF_STATUS;
  /** Its memory on each GPU that it occupies. */
  sizeMb = PROCESS_MB;
  readonly allowed = new Set(GPUS);
  readonly #machine: FakeGpus;
  readonly #python: FakePython;
  readonly #isShared: () => boolean;
  /** Whether the host can neither park nor end the process. */
  readonly #isStuck: () => boolean;
  #contexts: number[] = [];
  #childContexts: number[] = [];
  #jobContexts: number[] = [];
  #isParked = false;
  #canPark = true;
  #callsCuda = false;

  constructor(
    machine: FakeGpus,
    python: FakePython,
    isShared = () => false,
    isStuck = () => false,
  ) {
    this.#isStuck = isStuck;
    this.#isShared = isShared;
    this.#machine = machine;
    this.#python = python;
    machine.processes.set(python.pid, this);
    const [run, stop] = [python.run.bind(python), python.stop.bind(python)];
    const delta = python.delta.bind(python);
    Object.assign(python, {
      cards: this,
      send: () => {
        machine.seen.add('callback');
        if (this.#isParked && python.state !== 'busy')
          this.#violate('runs a callback while it is parked');
      },
      delta: () => ({ ...delta(), ...(this.#jobContexts.length > 0 && JOB_PIN) }),
      collect: async () => python.delta(),
      run: async (cell: CellRunRequest) => {
        const state = this.#begin(cell);
        const result = await run(cell);
        this.#childContexts = [];
        this.facts = { ...this.facts, state, usedMb: this.#usedMb, canPark: this.#canPark };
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

  get #usedMb(): number {
    return PROCESS_MB / 2 + (this.sizeMb - PROCESS_MB) * this.#allContexts.length;
  }

  get #allContexts(): number[] {
    return [...new Set([...this.#contexts, ...this.#childContexts, ...this.#jobContexts])].sort();
  }

  startJob(gpus: readonly number[]): void {
    this.#jobContexts = [...gpus];
    setTimeout(() => this.#jobContexts.splice(0), JOB_MS);
  }

  /** Returns the state of CUDA that the helper will report after the cell. */
  #begin({ request, devices }: CellRunRequest): CudaStatus['state'] {
    const words: string[] = JSON.parse(request.content).code.split(';');
    const { state } = this.facts;
    this.#callsCuda = words.includes('cuda');
    if (devices.length === 0) return state === 'off' && words.includes('cuda') ? 'doubtful' : state;
    const leased = devices.map((number) => [...this.allowed].sort()[number]!);
    const grows = words.includes('grow') && state === 'on' && this.sizeMb <= MAX_GROWN_MB;
    if (grows) this.sizeMb += GROWTH_MB;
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
      const [other] = this.#machine.occupants(gpu).filter((each) => each !== this);
      if (other === undefined) continue;
      const usedMb = this.#machine.usedOn(gpu) + (this.occupied.includes(gpu) ? 0 : this.sizeMb);
      // A cell does not wait for a neighbour that cannot leave, but a restore must.
      const mayBeShort =
        !this.#isParked &&
        this.#machine.occupants(gpu).some((each) => each !== this && each.#isStuck());
      if (!this.#isShared()) this.#violate(`${what} while ${other.#python.pid} is on GPU ${gpu}`);
      else if (usedMb > this.#machine.memoryMb[gpu]! && !mayBeShort)
        this.#violate(`${what} without room on GPU ${gpu}`);
      else this.#machine.seen.add('shared');
    }
  }

  #violate(what: string): void {
    if (this.#python.state !== 'dead') this.#machine.violations.push(`${this.#python.pid} ${what}`);
  }

  async #call(): Promise<void> {
    await this.#machine.delay();
    if (this.#python.state === 'dead') throw new Error('the process is dead');
  }

  async needs(): Promise<MinGpusWithReason> {
    return NO_GPU_NEED;
  }

  async isBlocked(): Promise<boolean> {
    await this.#call();
    return this.#isParked && this.#callsCuda;
  }

  async finds(): Promise<boolean> {
    this.#machine.seen.add('replaced under a lease');
    return false;
  }

  async waiter(): Promise<CudaWaiterKind> {
    await this.#call();
    return this.#jobContexts.length > 0 ? 'thread' : 'none';
  }

  limit(): Promise<void> {
    return this.#call();
  }

  trim(): Promise<void> {
    return this.#call();
  }

  copy(): Promise<void> {
    return this.#call();
  }

  async park(): Promise<ParkResult> {
    await this.#call();
    this.#machine.seen.add('parked');
    if (this.#jobContexts.length > 0) this.#machine.seen.add('parked with a job');
    this.#isParked = this.#allContexts.length > 0;
    return { ...DONE, isEmpty: !this.#isParked };
  }

  async restore(): Promise<ParkResult> {
    await this.#call();
    if (this.#isParked) this.#enter(this.#allContexts, 'is restored');
    this.#machine.seen.add('restored');
    this.#isParked = false;
    return DONE;
  }

  async measure() {
    await this.#call();
    const canPark = this.#canPark;
    this.facts = { ...this.facts, usedMb: this.#usedMb, canPark };
    return { usedMb: this.#usedMb, reason: canPark ? undefined : 'it cannot be parked' };
  }
}
