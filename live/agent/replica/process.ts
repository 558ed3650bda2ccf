import { NbosError } from '../../../core/errors.ts';
import { DEATH_LOGGED } from '../../exit-diagnosis.ts';
import { isFull, refusalOf } from '../../jupyter/inbox.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import { SLOW_BYTES_PER_MS } from '../../limits.ts';
import { filesOf } from '../../log/delta.ts';
import type { Delta, Unit } from '../../log/entries.ts';
import type { ProcessState } from '../../wire/messages.ts';
import { type CudaFacts, type KernelCuda, NO_CUDA, type ShownDevices } from '../kernel/cuda.ts';
import type { KernelEvents, KernelRuntime } from '../kernel/runtime.ts';
import type { Logger } from '../raft/options.ts';
import { Lane, ProcessEnded } from './lane.ts';
import { LoadWatch } from './load-watch.ts';
import type { ReplicaLimits } from './options.ts';
import { Spare } from './spare.ts';
import type { KernelTable } from './state-table.ts';
import { type FailedUnit, ProcessUnits } from './units.ts';

export interface ProcessOf {
  readonly kernel: string;
  /** the state that the process is to have */
  readonly table: KernelTable;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
  /** A process that is not started; the `first` one may have been started ahead. */
  make(first: boolean, events: KernelEvents): KernelRuntime;
  /** Resolves once the files of these units are on this host. */
  ensure(units: readonly Unit[]): Promise<void>;
  tell(event: ProcessEvent): void;
}

/** What happens to a kernel's process by itself. */
export type ProcessEvent =
  | { type: 'message'; channel: ClientChannel | 'iopub'; message: JupyterMessage }
  /** the user asked for a save inside a cell */
  | { type: 'saved'; delta: Delta }
  /** in step with the table for the first time since its start */
  | { type: 'ready' }
  /** another one is started */
  | { type: 'died'; exit: string }
  /** so often that no other one is started */
  | { type: 'failed'; error: NbosError };

export type ClientChannel = 'shell' | 'control' | 'stdin';

/** The cards of a cell that is about to run. */
export interface Lent extends ShownDevices {
  /** Lets this process use them. */
  open(pid: number): Promise<void>;
}

/** How long a standby lets changes gather: each take-over costs the cells beside it time. */
const STANDBY_MS = 200;

/** One process, from its start to its end. */
interface Life {
  readonly generation: number;
  readonly runtime: KernelRuntime;
  readonly startedAt: number;
  isUp: boolean;
  isTold: boolean;
  readonly lane: Lane;
  isSyncing: boolean;
  /** undefined unless the process is loading units */
  loading: Loading | undefined;
}

interface Loading {
  readonly units: readonly Unit[];
  readonly watch: LoadWatch;
}

/**
 * The kernel's process on this host: kept running, and kept in step with the table of state, of
 * which it is a cache. Changed units are taken over in the agent's ticks, the newest versions only,
 * or at once when a cell is about to run here.
 */
export class KernelProcess {
  readonly #of: ProcessOf;
  #mode: 'running' | 'resting' | 'stopped' = 'resting';
  #life: Life | undefined;
  #lives = 0;
  /** when the next one is started, undefined while none is to be */
  #restartAt: number | undefined;
  /** starts in a row that came to nothing */
  #failures = 0;
  /** loads in a row that timed out */
  #timeouts = 0;
  #ending: Promise<void> = Promise.resolve();
  #killed: Promise<void> | undefined;
  readonly #units = new ProcessUnits();
  readonly #spare: Spare;
  #lent: Lent | undefined;
  #oneByOne = false;
  /** when changes are taken over, 0 for never */
  #syncAt = 0;
  #waiting: { resolve(): void; reject(error: NbosError): void }[] = [];
  #queued: { channel: ClientChannel; message: JupyterMessage }[] = [];

  constructor(of: ProcessOf) {
    this.#of = of;
    this.#spare = new Spare(of.table, of.limits);
  }

  /** Another number for each process, 0 while there is none. */
  get generation(): number {
    return this.#life?.generation ?? 0;
  }

  get pid(): number {
    return this.#life?.runtime.pid ?? 0;
  }

  get state(): ProcessState {
    if (this.#life === undefined) return this.#mode === 'resting' ? 'resting' : 'dead';
    if (!this.#life.isUp) return 'starting';
    return this.#isBehind ? 'behind' : 'ready';
  }

  /** It is behind on purpose, and can be given a cell all the same. */
  get isSpared(): boolean {
    const isAsked = this.#waiting.length > 0 || this.#life?.loading !== undefined;
    return this.state === 'behind' && !isAsked && this.#spare.putsOff(this.#units.imports);
  }

  get cards(): KernelCuda | undefined {
    return this.#up?.cards;
  }

  get cuda(): CudaFacts {
    return this.cards?.facts ?? NO_CUDA;
  }

  /** Whether variables are not loaded because they lie on cards. */
  get hasWaiting(): boolean {
    return this.#units.hasWaiting;
  }

  /** Resolves when the processes before the present one are gone. */
  get ended(): Promise<unknown> {
    return Promise.allSettled([this.#ending, this.#killed]);
  }

  /** What is loaded from now on, in this process or the next, may use these cards. */
  lend(lent: Lent | undefined): void {
    this.#lent = lent;
    if (lent !== undefined) this.#units.retryWaiting();
  }

  /** What the process is doing while a load takes long, for people; '' otherwise. */
  get slowLoad(): string {
    const watch = this.#life?.loading?.watch;
    return watch?.isSlow ? watch.activity : '';
  }

  /** Units that this process could not load. */
  get failed(): Iterable<FailedUnit> {
    return this.#units.failed;
  }

  get #isBehind(): boolean {
    const { units, revision } = this.#of.table.log;
    return this.#units.isBehind(units, revision);
  }

  /** With a process that was started ahead for it, where there is one. */
  start(): void {
    if (this.#life !== undefined) return;
    this.#failures = 0;
    this.#begin(true);
  }

  #begin(first: boolean): void {
    if (this.#mode === 'stopped') return;
    this.#mode = 'running';
    this.#restartAt = undefined;
    this.#units.clear();
    const generation = ++this.#lives;
    const mine = (): boolean => generation === this.#life?.generation;
    const { make, tell, now } = this.#of;
    const runtime = make(first, {
      message: (channel, message) => mine() && tell({ type: 'message', channel, message }),
      saved: (delta) => mine() && tell({ type: 'saved', delta }),
      died: (exit) => mine() && this.crash(exit),
    });
    this.#life = {
      generation,
      runtime,
      startedAt: now(),
      isUp: false,
      isTold: false,
      lane: new Lane(),
      isSyncing: false,
      loading: undefined,
    };
    runtime.start().then(
      () => mine() && this.#started(this.#life!),
      (error: unknown) => mine() && this.#giveUp(error, messageOf(error)),
    );
  }

  #started(life: Life): void {
    life.isUp = true;
    const queued = this.#queued;
    this.#queued = [];
    for (const { channel, message } of queued) life.runtime.send(channel, message);
    this.#sync();
  }

  /** Lets go of a process that is of no use, and starts another one. */
  #giveUp(error: unknown, why: string): void {
    this.#warn(error, 'a kernel process is given up');
    this.#discard(why);
    this.#again(why);
  }

  /** The process has died, or is ended as if it had. Says what became of the cell that it had. */
  crash(exit: string): ProcessEnded {
    const life = this.#life;
    if (life === undefined) return new ProcessEnded(this.#of.kernel, exit, true);
    const { log, kernel, limits, now, tell } = this.#of;
    log.warn({ kernel, exit }, DEATH_LOGGED);
    this.#blame(life, exit);
    const ended = this.#discard(exit);
    if (life.isUp) tell({ type: 'died', exit });
    if (life.isUp && now() - life.startedAt >= limits.healthyMs) this.#failures = 0;
    this.#again(exit);
    return ended;
  }

  /** Starts another one: at once the first time, later ones with growing waits, then no more. */
  #again(why: string): void {
    if (this.#mode !== 'running' || this.#restartAt !== undefined) return;
    const { kernel, limits, now, tell } = this.#of;
    const failures = this.#failures++;
    if (failures >= limits.maxStarts) {
      const error = new NbosError(
        'kernel-failed',
        `the process of kernel ${kernel} ended ${failures + 1} times in a row: ${why}`,
        "Look into the kernel's log with `nbos logs`.",
      );
      this.#settle(error);
      tell({ type: 'failed', error });
      return;
    }
    const waitMs = failures === 0 ? 0 : limits.restartMs * 2 ** (failures - 1);
    this.#restartAt = now() + waitMs;
    if (waitMs === 0) queueMicrotask(() => this.#restartAt !== undefined && this.#begin(false));
  }

  /** Lets go of the process, and sees that it ends. */
  #discard(exit: string): ProcessEnded {
    const runtime = this.#life?.runtime;
    const ended = this.#leave(exit);
    if (runtime !== undefined)
      this.#killed = runtime
        .stop(true)
        .catch((error: unknown) => this.#warn(error, 'a kernel process did not end'));
    return ended;
  }

  #leave(exit: string): ProcessEnded {
    const life = this.#life;
    const ended = new ProcessEnded(this.#of.kernel, exit, life?.runtime.begun ?? true);
    this.#life = undefined;
    life?.lane.end(ended);
    return ended;
  }

  /** Ends the process and starts a fresh one from the table. */
  restart(): void {
    if (this.#mode !== 'running') return;
    this.#discard('it was started anew');
    this.#failures = 0;
    this.#begin(false);
  }

  tick(): void {
    const now = this.#of.now();
    const loading = this.#life?.loading;
    loading?.watch.tick();
    if (this.#restartAt !== undefined && now >= this.#restartAt) this.#begin(false);
    else if (loading?.watch.isStalled) this.#timedOut(loading, 'applyMs');
    else if (this.#syncAt > 0 && now >= this.#syncAt) this.#sync();
  }

  /** The table changed by another's doing: taken over soon, with what changes until then. */
  changed(waitMs = STANDBY_MS): void {
    if (waitMs === 0) this.#sync();
    else if (this.#syncAt === 0) this.#syncAt = this.#of.now() + waitMs;
  }

  /** The table changed by what this process did itself. */
  took(delta: Delta): void {
    this.#units.took(delta);
  }

  /** Resolves once the process has the table as it is. Rejects `kernel-failed`, `kernel-died`. */
  inStep(): Promise<void> {
    if (this.state === 'ready') return Promise.resolve();
    const done = new Promise<void>((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
    });
    if (this.#mode === 'resting') this.start();
    else if (this.#life === undefined && this.#restartAt === undefined) this.restart();
    else this.#sync();
    return done;
  }

  /** Work that needs the process for itself, in the order asked. Rejects ProcessEnded. */
  use<Result>(work: (runtime: KernelRuntime) => Promise<Result>): Promise<Result> {
    const life = this.#life;
    if (life !== undefined) return life.lane.use(() => work(life.runtime));
    return Promise.reject(new ProcessEnded(this.#of.kernel, 'there is none', false));
  }

  #sync(): void {
    this.#syncAt = 0;
    const life = this.#life;
    if (life === undefined || !life.isUp || life.isSyncing) return;
    if (!this.#isBehind) {
      this.#inStep(life);
      return;
    }
    const { isSpared } = this;
    if (isSpared) this.#tellReady(life);
    life.isSyncing = true;
    this.use((runtime) =>
      isSpared ? this.#spare.fetch(this.#of.ensure) : this.#takeOver(life, runtime),
    ).then(
      () => {
        life.isSyncing = false;
        if (life !== this.#life) return;
        if (!isSpared || !this.isSpared || this.#spare.lacksFiles) this.#sync();
      },
      (error: unknown) => {
        life.isSyncing = false;
        if (life === this.#life) this.#takeOverFailed(life, error);
      },
    );
  }

  async #takeOver(life: Life, runtime: KernelRuntime): Promise<void> {
    const { table, limits, ensure, now } = this.#of;
    const { units, dropped, lost } = this.#units.wanted(table.log.units);
    const taken = this.#oneByOne ? units.slice(0, 1) : units;
    if (taken.length + dropped.length + lost.length === 0) return;
    await ensure(taken);
    const { open, ...shown } = this.#lent ?? {};
    if (open !== undefined) await open(runtime.pid);
    if (life !== this.#life) return;
    const bytes = filesOf(taken).reduce((sum, file) => sum + file.bytes, 0);
    const stallMs = limits.applyMs * 2 ** this.#timeouts + bytes / SLOW_BYTES_PER_MS;
    life.loading = { units: taken, watch: new LoadWatch(runtime, stallMs, now) };
    const update = { reset: false, units: taken, dropped, lost, count: table.log.count };
    const result = await runtime.apply({
      ...update,
      ...shown,
      hungImports: this.#units.hungImports,
    });
    if (life !== this.#life) return;
    life.loading = undefined;
    // Upgraded packages that it has loaded would mix with their new files.
    if (result.outdated?.length) return this.restart();
    this.#units.took({ units: taken, dropped });
    this.#units.note(result);
  }

  /** State that cannot be had yet is asked for again; else a fresh process is tried. */
  #takeOverFailed(life: Life, error: unknown): void {
    if (life.loading === undefined) {
      this.#warn(error, 'state cannot be had yet');
      this.#syncAt = this.#of.now() + this.#of.limits.restartMs;
    } else if (error instanceof NbosError && error.code === 'kernel-timeout')
      this.#timedOut(life.loading, 'loadMs');
    else {
      this.#blame(life, messageOf(error));
      this.#giveUp(error, 'it could not take over changed state');
    }
  }

  /**
   * A fresh process tries again. A module whose import times out twice is left out. After other
   * timeouts the units are loaded one at a time, and variables that time out again are left out.
   */
  #timedOut({ units, watch }: Loading, option: 'applyMs' | 'loadMs'): void {
    // A standby that computes may only lack CPU time, until a cell waits for it.
    const hangs = !watch.isImporting && (option === 'applyMs' || this.#waiting.length > 0);
    if (hangs && this.#oneByOne && this.#timeouts > 0 && units[0]?.kind === 'names') {
      this.#units.putOff(
        units,
        `loading it timed out twice (${option}). It is still saved: to try again, run \`nbos sleep\` and then a cell`,
      );
      this.#failures = 0;
    } else this.#timeouts++;
    if (watch.module !== '' && this.#units.importTimedOut(watch.module)) this.#failures = 0;
    this.#oneByOne ||= hangs;
    const why = `${watch.activity} took too long; no variable is lost, and raising ${option} gives it more time`;
    this.#giveUp(new NbosError('kernel-timeout', why), why);
  }

  /** What ended a process while it was loaded is found by loading one at a time, and left out. */
  #blame({ loading }: Life, message: string): void {
    if (!loading?.units.length) return;
    if (this.#oneByOne) this.#units.shun(loading.units, message);
    this.#oneByOne = true;
    this.#failures = 0;
  }

  #inStep(life: Life): void {
    this.#oneByOne = false;
    if (this.#timeouts > 0) this.#failures = 0;
    this.#timeouts = 0;
    this.#tellReady(life);
    this.#settle(undefined);
  }

  #tellReady(life: Life): void {
    if (life.isTold) return;
    life.isTold = true;
    this.#of.tell({ type: 'ready' });
  }

  #settle(error: NbosError | undefined): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { resolve, reject } of waiting) error === undefined ? resolve() : reject(error);
  }

  send(channel: ClientChannel, message: JupyterMessage): void {
    if (this.#up !== undefined) this.#up.send(channel, message);
    else if (isFull(this.#queued, this.#of.limits)) {
      const [on, refusal] = refusalOf(channel, message, this.#of.kernel);
      this.#of.tell({ type: 'message', channel: on, message: refusal });
    } else if (this.#mode !== 'resting') this.#queued.push({ channel, message });
  }

  get #up(): KernelRuntime | undefined {
    return this.#life?.isUp ? this.#life.runtime : undefined;
  }

  async interrupt(): Promise<void> {
    await this.#up?.interrupt();
  }

  pause(): void {
    this.#up?.pause();
  }

  resume(): void {
    this.#up?.resume();
  }

  prioritize(): void {
    this.#beSpare(false);
    this.#life?.runtime.prioritize();
  }

  /** A replica that is no voter yet may have been added for a cell, so it is no spare. */
  standBy(isNext: boolean, isVoter: boolean): void {
    this.#beSpare(!isNext && isVoter);
    this.#life?.runtime.standBy(isNext);
  }

  #beSpare(is: boolean): void {
    if (this.#spare.is && !is) this.changed();
    this.#spare.is = is;
  }

  /** Ends the process and starts no other before it is asked to. Asked twice, it ends once. */
  rest(): Promise<void> {
    if (this.#mode === 'running') this.#mode = 'resting';
    this.#restartAt = undefined;
    this.#syncAt = 0;
    this.#queued = [];
    this.#units.retryPutOff();
    // Asked, not killed: files that its user has left open are written.
    if (this.#life !== undefined) this.#ending = this.#end(false);
    return this.#ending;
  }

  /** Ends the process for good; `now` without asking it. */
  async stop(now: boolean): Promise<void> {
    this.#mode = 'stopped';
    await Promise.all([this.#ending, this.#end(now)]);
  }

  async #end(now: boolean): Promise<void> {
    const runtime = this.#life?.runtime;
    this.#settle(this.#leave('it was ended'));
    await runtime?.stop(now);
  }

  #warn(error: unknown, message: string): void {
    this.#of.log.warn({ kernel: this.#of.kernel, err: error }, message);
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
