import { inBackground } from '../../background.ts';
import type { CellTimings } from '../../log/entries.ts';
import { heldBy, lagOf, pinFields } from '../../log/pins.ts';
import type { KernelDevices } from '../gpu/device-guard.ts';
import type { KernelCuda, ParkAnswer } from '../kernel/cuda.ts';
import type { Logger } from '../raft/options.ts';
import type { KernelProcess } from '../supervisor/kernel-process.ts';
import type { Changes } from './changes.ts';
import type { ReplicaLimits } from './options.ts';
import { isUnnamed, type KernelTable } from './state-table.ts';
import type { Verifier } from './verifier.ts';

export interface KeeperOf {
  readonly kernel: string;
  readonly process: KernelProcess;
  readonly table: KernelTable;
  readonly changes: Changes;
  readonly verifier: Verifier;
  readonly devices: KernelDevices;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

/** A tenth of the reported speed of parking, so that only a hang times out. */
const SLOW_MB_PER_MS = 0.3;

/**
 * Manages the GPU state of a kernel's process between cells: saves it, and parks or restarts the
 * process when another kernel needs the GPUs.
 */
export class CardKeeper {
  readonly #of: KeeperOf;
  /** The save, parking or restart in progress. Only one runs at a time, and cells wait for it. */
  #work: Promise<void> | undefined;
  /** After a failed save, the process counts as unable to free its GPUs until this time. */
  #failedUntil = 0;
  #idleSince = 0;
  /** how long the last save of a large state took, and how long cells have run since */
  #saveMs = 0;
  #ranMs = 0;
  #notes: string[] = [];

  constructor(of: KeeperOf) {
    this.#of = of;
  }

  /** Describes what a restart of the process would lose, or ''. `_` and `Out` do not count. */
  get held(): string {
    const { table, verifier } = this.#of;
    const unreplicated = table.log.unreplicated.filter(({ name }) => !isUnnamed(name));
    return heldBy({ ...pinFields(table.log), unreplicated }) || verifier.problem;
  }

  get #hasCuda(): boolean {
    return ['on', 'broken'].includes(this.#of.process.cuda.state);
  }

  /** How long a cell must run before saving a large state is worth the time. */
  get saveAfterMs(): number {
    const { gpuSaveFreeMs, saveShare } = this.#of.limits;
    if (this.#saveMs <= gpuSaveFreeMs) return 0;
    const earnedAfterMs = Math.min(this.#saveMs / saveShare, Number.MAX_SAFE_INTEGER);
    return Math.max(0, earnedAfterMs - this.#ranMs);
  }

  /** How long parking or restoring the process may take. */
  get parkLimitMs(): number {
    const { limits, process, devices } = this.#of;
    const mb = Math.max(process.cuda.usedMb, devices.kept()?.keptMb ?? 0);
    return Math.round(limits.gpuParkMs + mb / SLOW_MB_PER_MS);
  }

  /** Undefined unless the process is being saved, parked or restarted. */
  get work(): Promise<void> | undefined {
    return this.#work;
  }

  /** A line for the user, shown under the next cell. */
  note(text: string): void {
    if (!this.#notes.includes(text)) this.#notes = [...this.#notes.slice(-4), text];
  }

  takeNotes(): string[] {
    const { table, process, changes } = this.#of;
    const lag = lagOf(table.log);
    const hasThem = changes.isAhead || !['nothing', 'unchecked'].includes(process.cuda.unsaved);
    if (lag !== '' && !hasThem)
      this.note(`the kernel's process ended before it had saved ${lag}. Run from there again.`);
    return this.#notes.splice(0);
  }

  /** `blockedMs`: how long the current cell has been running, or undefined if there is none. */
  tick(blockedMs: number | undefined): void {
    const { devices, process, limits, now } = this.#of;
    if (blockedMs !== undefined) this.#idleSince = now();
    if (devices.kept() === undefined) return;
    this.describe(blockedMs);
    if (blockedMs !== undefined || this.#work !== undefined || process.state !== 'ready') return;
    const { state, unsaved } = process.cuda;
    if (!this.#hasCuda) devices.vacate();
    const isDue = now() >= Math.max(this.#idleSince + limits.saveIdleMs, this.#failedUntil);
    if (state === 'broken') this.replace('a CUDA error between cells made it unusable');
    else if (devices.wayOut() !== undefined) this.#begin(this.#giveWay());
    else if (unsaved === 'cells' && isDue) this.#begin(this.flush());
  }

  /**
   * Tells HostGpus whether the process can be parked or restarted. A short cell without a lease
   * only delays that; a long one prevents it.
   */
  describe(blockedMs = 0): void {
    const { devices, process, limits, now } = this.#of;
    const { usedMb, canPark } = process.cuda;
    const isBusy = blockedMs > limits.devicesMs && !devices.leasesAll();
    const isFree = !isBusy && now() >= this.#failedUntil;
    devices.describe({ usedMb, canPark: isFree && canPark, canRestart: isFree && !this.held });
  }

  /** The END of a cell of this process was applied. */
  afterCell({ runMs, captureMs }: CellTimings): void {
    const { process, changes, devices, now } = this.#of;
    const { state, unsaved } = process.cuda;
    this.#ranMs += runMs - captureMs;
    this.#idleSince = now();
    this.describe();
    if (state === 'broken') process.restart();
    else if (unsaved === 'copied') this.#inBackground(this.#timed(changes.collect(), captureMs));
    else if (unsaved === 'partly-copied') {
      const saved = devices.visit(process.pid, () => changes.collect());
      this.#begin(this.#timed(saved, captureMs));
    }
  }

  /** Commits all of the process's state to the log, including GPU state. Rejects on failure. */
  flush(): Promise<void> {
    const { process, changes, devices } = this.#of;
    const { unsaved } = process.cuda;
    if (unsaved === 'nothing') return changes.collect();
    const saved = devices.visit(process.pid, () => changes.collect(true));
    return unsaved === 'cells' ? this.#timed(saved, 0) : saved;
  }

  /** Call before ending the process voluntarily. Afterwards `held` says what would be lost. */
  async flushAndVerify(): Promise<void> {
    await this.flush();
    await this.#of.verifier.verify();
  }

  async #timed(saved: Promise<void>, copyMs: number): Promise<void> {
    const from = this.#of.now();
    this.#ranMs = 0;
    await saved;
    this.#saveMs = copyMs + this.#of.now() - from;
  }

  #begin(work: Promise<void>): void {
    const { limits, now } = this.#of;
    const failed = (error: unknown): never => {
      this.#failedUntil = now() + limits.gpuParkMs;
      throw error;
    };
    const ended = work.catch(failed).finally(() => {
      this.#work = undefined;
    });
    this.#work = ended.catch(() => undefined);
    this.#inBackground(ended);
  }

  #inBackground(work: Promise<void>): void {
    const { log, kernel } = this.#of;
    inBackground(log, 'the state on the GPUs was not saved', work, { kernel });
  }

  async #giveWay(): Promise<void> {
    const { devices, process } = this.#of;
    const { generation } = process;
    // If the state is already copied to host memory, parking need not wait for its hashing.
    const isCopied = process.cuda.unsaved === 'copied';
    const mayPark = isCopied || process.cuda.unsaved === 'nothing';
    // The child process that bound this kernel to the GPUs may have ended since the last poll.
    if (!this.#hasCuda && (await devices.vacateNow())) return;
    const countedMb = devices.kept()?.keptMb ?? 0;
    if (devices.wayOut() === 'park') await devices.measureMb();
    this.describe();
    // The host must decide again whether a larger process fits into `parkedMb`.
    if ((devices.kept()?.keptMb ?? 0) > countedMb) return devices.dropWish();
    const way = devices.wayOut();
    if (way === 'restart') await this.flushAndVerify();
    else if (!mayPark) await this.flush();
    if (generation !== process.generation) return;
    this.describe();
    if (way === 'restart' && devices.wayOut() === way && !this.held) process.restart();
    else if (way === 'park' && devices.wayOut() === way) await this.#park(isCopied);
    devices.dropWish();
  }

  async #park(isBeside: boolean): Promise<void> {
    const { devices, process, log, kernel } = this.#of;
    const answer = await this.checkpoint('parked', (cuda, limitMs) =>
      isBeside ? cuda.park(limitMs) : process.use(() => cuda.park(limitMs)),
    );
    if (answer.state === 'done') devices.parked();
    else log.warn({ kernel, reason: answer.reason }, 'a process was not parked');
    this.describe();
  }

  /** Parks or restores the process, and replaces it if that fails or hangs. */
  async checkpoint(
    what: 'parked' | 'restored',
    call: (cuda: KernelCuda, limitMs: number) => Promise<ParkAnswer>,
  ): Promise<ParkAnswer> {
    const { devices, process } = this.#of;
    const { generation, pid, cards } = process;
    if (cards === undefined) return { state: 'refused', reason: 'it has no helper' };
    const limitMs = this.parkLimitMs;
    const answer = await devices
      .visit(pid, () => call(cards, limitMs), true)
      .catch((error: Error & { code?: string }): ParkAnswer => {
        if (error.code === 'gpu-lease-failed') throw error;
        const isLate = error.code === 'kernel-timeout';
        return { state: 'failed', reason: isLate ? `no answer in ${limitMs} ms` : error.message };
      });
    if (generation !== process.generation) return { state: 'failed', reason: 'it has ended' };
    if (answer.state === 'failed') this.replace(`it could not be ${what}: ${answer.reason}`);
    return answer;
  }

  /** Starts a new process from the saved state, and tells the user what was lost. */
  replace(why: string): void {
    const lost = this.held === '' ? 'All variables were saved' : `Lost with it: ${this.held}`;
    this.note(`the kernel's process was replaced, because ${why}. ${lost}.`);
    this.#of.process.restart();
  }
}
