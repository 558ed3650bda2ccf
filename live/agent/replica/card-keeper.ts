import { inBackground } from '../../background.ts';
import { heldBy, lagOf } from '../../log/delta.ts';
import type { CellTimings } from '../../log/entries.ts';
import type { KernelDevices } from '../gpu/device-guard.ts';
import type { KernelCuda, ParkAnswer } from '../kernel/cuda.ts';
import type { Logger } from '../raft/options.ts';
import type { Changes } from './changes.ts';
import type { ReplicaLimits } from './options.ts';
import type { KernelProcess } from './process.ts';
import { isUnnamed, type KernelTable } from './state-table.ts';

export interface KeeperOf {
  readonly kernel: string;
  readonly process: KernelProcess;
  readonly table: KernelTable;
  readonly changes: Changes;
  readonly devices: KernelDevices;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

/** A tenth of the speed that is reported for parking, so that only a hang runs out of time. */
const SLOW_MB_PER_MS = 0.3;

/**
 * Looks after what a kernel's process keeps on its cards between cells: saves it, and parks or
 * restarts the process when another kernel needs the cards.
 */
export class CardKeeper {
  readonly #of: KeeperOf;
  /** one save or one giving way at a time; a cell waits for its end */
  #work: Promise<void> | undefined;
  /** until then the process counts as unable to give way, after a save has failed */
  #failedUntil = 0;
  #idleSince = 0;
  /** how long the last save of a large state took, and how long cells have run since */
  #saveMs = 0;
  #ranMs = 0;
  #notes: string[] = [];

  constructor(of: KeeperOf) {
    this.#of = of;
  }

  /** What a new process would lack, for people; '' for nothing. Old outputs do not count. */
  get held(): string {
    const { pinned, unreplicated } = this.#of.table.log;
    return heldBy({ pinned, unreplicated: unreplicated.filter(({ name }) => !isUnnamed(name)) });
  }

  /** How long a cell must run to pay for saving a large state. */
  get saveAfterMs(): number {
    const { gpuSaveFreeMs, saveShare } = this.#of.limits;
    if (this.#saveMs <= gpuSaveFreeMs) return 0;
    const earnedAfterMs = Math.min(this.#saveMs / saveShare, Number.MAX_SAFE_INTEGER);
    return Math.max(0, earnedAfterMs - this.#ranMs);
  }

  /** How long parking or restoring the process may take. */
  get parkLimitMs(): number {
    const { limits, process } = this.#of;
    return Math.round(limits.gpuParkMs + process.cuda.usedMb / SLOW_MB_PER_MS);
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

  /** `blockedMs`: how long a cell has been running in the process; undefined while none does. */
  tick(blockedMs: number | undefined): void {
    const { devices, process, limits, now } = this.#of;
    if (blockedMs !== undefined) this.#idleSince = now();
    if (devices.kept() === undefined) return;
    this.describe(blockedMs);
    if (blockedMs !== undefined || this.#work !== undefined || process.state !== 'ready') return;
    const { state, unsaved } = process.cuda;
    const isDue = now() >= Math.max(this.#idleSince + limits.saveIdleMs, this.#failedUntil);
    if (state === 'broken') this.replace('a CUDA error between cells made it unusable');
    else if (devices.wayOut() !== undefined) this.#begin(this.#giveWay());
    else if (unsaved === 'cells' && isDue) this.#begin(this.flush());
  }

  /** A short cell without a lease only delays a neighbour; a long one keeps its cards from it. */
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

  /** Resolves when the log has all that the process holds, on its cards too; rejects otherwise. */
  flush(): Promise<void> {
    const { process, changes, devices } = this.#of;
    const { unsaved } = process.cuda;
    if (unsaved === 'nothing') return changes.collect();
    const saved = devices.visit(process.pid, () => changes.collect(true));
    return unsaved === 'cells' ? this.#timed(saved, 0) : saved;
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
    // Parking need not wait for the hashing of what is in host memory already.
    const isCopied = process.cuda.unsaved === 'copied';
    const mayPark = isCopied || process.cuda.unsaved === 'nothing';
    const way = devices.wayOut();
    if (way === 'restart' || !mayPark) await this.flush();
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

  /** Parks or restores the process. One that fails at it, or hangs, is replaced. */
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

  /** Starts a new process from the saved state, and tells the user what that costs. */
  replace(why: string): void {
    const lost = this.held === '' ? 'All variables were saved' : `Lost with it: ${this.held}`;
    this.note(`the kernel's process was replaced, because ${why}. ${lost}.`);
    this.#of.process.restart();
  }
}
