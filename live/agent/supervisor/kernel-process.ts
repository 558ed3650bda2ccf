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
import type { ReplicaLimits } from '../replica/options.ts';
import type { KernelTable } from '../replica/state-table.ts';
import { Lane, ProcessEnded } from './lane.ts';
import { LoadWatch } from './load-watch.ts';
import { Spare } from './spare.ts';
import { type FailedUnit, ProcessUnits } from './units.ts';

export interface ProcessOf {
  readonly kernel: string;
  /** The state that the process should have. */
  readonly table: KernelTable;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
  /** Creates a runtime without starting it. The `first` one may use a prewarmed process. */
  make(first: boolean, events: KernelEvents): KernelRuntime;
  /** Resolves once the files of these units are on this host. */
  ensure(units: readonly Unit[]): Promise<void>;
  tell(event: ProcessEvent): void;
}

/** Events that a KernelProcess reports to its replica. */
export type ProcessEvent =
  | { type: 'message'; channel: ClientChannel | 'iopub'; message: JupyterMessage }
  /** the user asked for a save inside a cell */
  | { type: 'saved'; delta: Delta }
  /** The process is usable for the first time since its start. */
  | { type: 'ready' }
  /** The process is being killed; `ended` resolves when it is gone. */
  | { type: 'discarded' }
  /** The process has died, and a replacement will be started. */
  | { type: 'died'; exit: string }
  /** Starting has failed `maxStarts` times in a row. Retries continue with backoff. */
  | { type: 'failed'; error: NbosError };

export type ClientChannel = 'shell' | 'control' | 'stdin';

/** The leased GPUs of a cell that is about to run. */
export interface Lent extends ShownDevices {
  /** Lets the process with this pid open the GPUs. */
  open(pid: number): Promise<void>;
}

/** How long a standby batches changes. Each load takes CPU time from cells on the same host. */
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
 * Keeps a kernel's process on this host running and in sync with the state table, of which it is a
 * cache. Only the newest version of each changed unit is loaded: on the agent's ticks, or at once
 * when a cell is about to run here.
 */
export class KernelProcess {
  readonly #of: ProcessOf;
  #mode: 'running' | 'resting' | 'stopped' = 'resting';
  #life: Life | undefined;
  #lives = 0;
  /** When to start the next process, if one is scheduled. */
  #restartAt: number | undefined;
  /** Why and when the last process failed. Undefined once a process is up, and while none is wanted. */
  #failure: { why: string; at: number } | undefined;
  /** Consecutive failed starts. */
  #failures = 0;
  /** loads in a row that timed out */
  #timeouts = 0;
  #ending: Promise<void> = Promise.resolve();
  #killed: Promise<void> = Promise.resolve();
  readonly #units = new ProcessUnits();
  readonly #spare: Spare;
  #lent: Lent | undefined;
  #oneByOne = false;
  /** false until a process was made whose runtime can describe and compare units */
  canVerify = false;
  /** When to load pending changes, or 0 if no load is scheduled. */
  #syncAt = 0;
  #waiting: { resolve(): void; reject(error: NbosError): void }[] = [];
  #queued: { channel: ClientChannel; message: JupyterMessage }[] = [];

  constructor(of: ProcessOf) {
    this.#of = of;
    this.#spare = new Spare(of.table, of.limits);
  }

  /** A number that identifies the current process, or 0 if there is none. */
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

  /** Whether the process has the latest variables, apart from those that need a GPU lease. */
  get isCurrent(): boolean {
    const { state } = this;
    if (state !== 'behind' || this.#life?.isSyncing) return state === 'ready';
    return this.#units.lacksOnlyWaiting(this.#of.table.log.units);
  }

  /** Whether the process is a spare that postpones loading. It can still be given a cell. */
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

  get rechecks(): readonly string[] {
    return this.#up?.rechecks ?? [];
  }

  get hasUntested(): boolean {
    return this.#up?.hasUntested ?? false;
  }

  /** Whether some variables are not loaded because they need GPUs. */
  get hasWaiting(): boolean {
    return this.#units.hasWaiting;
  }

  /** Resolves when the processes before the present one are gone. */
  get ended(): Promise<unknown> {
    return Promise.allSettled([this.#ending, this.#killed]);
  }

  /** Sets the GPUs that later loads may use, in this process or the next. */
  lend(lent: Lent | undefined): void {
    this.#lent = lent;
    if (lent !== undefined) this.#units.retryWaiting();
  }

  /** Text for users on what the process is doing during a slow load, or ''. */
  get slowLoad(): string {
    const watch = this.#life?.loading?.watch;
    return watch?.isSlow ? watch.activity : '';
  }

  /** Why there is no process, once a second attempt has failed too; '' otherwise. */
  get startFailure(): string {
    return this.#failures > 1 ? (this.#failure?.why ?? '') : '';
  }

  /** Units that this process could not load. */
  get failed(): Iterable<FailedUnit> {
    return this.#units.failed;
  }

  get #isBehind(): boolean {
    const { units, revision } = this.#of.table.log;
    return this.#units.isBehind(units, revision);
  }

  /** Starts the process, using a prewarmed one if available. */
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
    this.canVerify = runtime.compare !== undefined;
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
    this.#failure = undefined;
    const queued = this.#queued;
    this.#queued = [];
    for (const { channel, message } of queued) life.runtime.send(channel, message);
    this.#sync();
  }

  /** Kills an unusable process and starts another. */
  #giveUp(error: unknown, why: string): void {
    this.#warn(error, 'a kernel process is given up');
    this.#discard(why);
    this.#again(why);
  }

  /**
   * Handles the process's death, or kills it as if it had died. The result tells if its cell began.
   */
  crash(exit: string): ProcessEnded {
    const life = this.#life;
    if (life === undefined) return new ProcessEnded(this.#of.kernel, exit, true);
    const { log, kernel, limits, now, tell } = this.#of;
    const { diedRecording } = life.runtime;
    log.warn({ kernel, exit, ...(diedRecording && { diedRecording }) }, DEATH_LOGGED);
    this.#blame(life, exit);
    const ended = this.#discard(exit);
    if (life.isUp) tell({ type: 'died', exit });
    if (life.isUp && now() - life.startedAt >= limits.healthyMs) this.#failures = 0;
    this.#again(exit);
    return ended;
  }

  /** Schedules a restart: at once after the first failure, then with exponential backoff. */
  #again(why: string): void {
    if (this.#mode !== 'running' || this.#restartAt !== undefined) return;
    const { kernel, limits, now, tell } = this.#of;
    const failures = this.#failures++;
    const waitMs = failures === 0 ? 0 : this.#backoffMs(failures);
    this.#failure = { why, at: now() };
    this.#restartAt = now() + waitMs;
    if (failures >= limits.maxStarts) {
      const error = new NbosError(
        'kernel-failed',
        `the process of kernel ${kernel} ended ${failures + 1} times in a row: ${why}`,
        "Look into the kernel's log with `nbos logs`.",
      );
      this.#settle(error);
      if (failures === limits.maxStarts) tell({ type: 'failed', error });
    }
    if (waitMs === 0) queueMicrotask(() => this.#restartAt !== undefined && this.#begin(false));
  }

  #backoffMs(failures: number): number {
    const { restartMs, mostRestartMs } = this.#of.limits;
    return Math.min(mostRestartMs, restartMs * 2 ** (failures - 1));
  }

  /**
   * For a waiting cell: raises the priority, and caps the backoff at that of `maxStarts` failures.
   */
  hurry(): void {
    this.prioritize();
    if (this.#restartAt === undefined || this.#failure === undefined) return;
    const soon = this.#failure.at + this.#backoffMs(this.#of.limits.maxStarts);
    this.#restartAt = Math.min(this.#restartAt, soon);
  }

  /** Detaches the process and kills it in the background. */
  #discard(exit: string): ProcessEnded {
    const runtime = this.#life?.runtime;
    const ended = this.#leave(exit);
    const killed = runtime
      ?.stop(true)
      .catch((error: unknown) => this.#warn(error, 'a kernel process did not end'));
    // An earlier process may still be exiting.
    this.#killed = this.#killed.then(() => killed);
    this.#of.tell({ type: 'discarded' });
    return ended;
  }

  #leave(exit: string): ProcessEnded {
    const life = this.#life;
    const { begun = true, diedRecording } = life?.runtime ?? {};
    const ended = new ProcessEnded(this.#of.kernel, exit, begun, diedRecording);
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

  /** Schedules loading changes that this process did not make, batched over `waitMs`. */
  changed(waitMs = STANDBY_MS): void {
    if (waitMs === 0) this.#sync();
    else if (this.#syncAt === 0) this.#syncAt = this.#of.now() + waitMs;
  }

  /** Records a change that this process made itself, and so need not load. */
  took(delta: Delta): void {
    this.#units.took(delta);
  }

  /** Resolves once the process matches the table. Rejects `kernel-failed`, `kernel-died`. */
  inStep(): Promise<void> {
    if (this.state === 'ready') return Promise.resolve();
    const done = new Promise<void>((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
    });
    if (this.#mode === 'resting') this.start();
    else if (this.#life === undefined && this.#failures > this.#of.limits.maxStarts) this.restart();
    else this.#sync();
    return done;
  }

  /** Loads the table, and returns fingerprints of the first units of `ids`. */
  async describe(ids: readonly string[]): Promise<string | undefined> {
    await this.inStep();
    return this.use(async (runtime) => {
      const waiting = this.#units.waitingIn(this.#of.table.log.units);
      const needed = waiting.filter(({ id, kind }) => kind === 'definition' || ids.includes(id));
      return runtime.describe?.(ids, needed);
    });
  }

  /** Queues work that needs exclusive use of the process. Rejects ProcessEnded. */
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
    // Imported packages were upgraded, and their old modules would mix with the new files.
    if (result.outdated?.length) return this.restart();
    this.#units.took({ units: taken, dropped });
    this.#units.note(result);
  }

  /** Retries later if blobs were unavailable. If the load itself failed, replaces the process. */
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

  /** After a crash during a load, loads units one at a time to find and quarantine the cause. */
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

  /** Ends the process, and starts no other until one is requested. Idempotent. */
  rest(): Promise<void> {
    if (this.#mode === 'running') this.#mode = 'resting';
    this.#restartAt = undefined;
    this.#failure = undefined;
    this.#syncAt = 0;
    this.#queued = [];
    this.#units.retryPutOff();
    // Shut down gracefully, so that files the user left open are flushed.
    if (this.#life !== undefined) this.#ending = this.#end(false);
    return this.#ending;
  }

  /** Ends the process permanently. `now` kills it without a graceful shutdown. */
  async stop(now: boolean): Promise<void> {
    this.#mode = 'stopped';
    await Promise.all([this.#ending, this.#killed, this.#end(now)]);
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
