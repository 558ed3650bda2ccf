import { backoffMs } from '../../../core/backoff.ts';
import { NbosError } from '../../../core/errors.ts';
import { inboxFullResponse, isInboxFull } from '../../protocol/jupyter/inbox-limits.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { SLOW_BYTES_PER_MS } from '../../protocol/limit-definitions.ts';
import type { Delta, StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { HelperProcessFacts } from '../../protocol/wire/helper-process-report.ts';
import type { ReplicaProcessState } from '../../protocol/wire/messages.ts';
import type { KernelGpuHandle } from '../gpu/kernel-gpu-handle.ts';
import {
  CUDA_OFF_STATUS,
  type CudaStatus,
  type ProcessGpuClient,
} from '../kernel/kernel-gpu-operations.ts';
import type { KernelRuntime, PortBridge } from '../kernel/runtime.ts';
import type { Logger } from '../raft/options.ts';
import type { SupervisorEvent } from './events.ts';
import { SpareStandbyPolicy } from './lazy-loading-on-standbys.ts';
import { LoadStallDetector } from './load-stall-detector.ts';
import { type FailedUnit, LoadedUnitTracker } from './loaded-variable-tracker.ts';
import type { SupervisorLimits } from './options.ts';
import { ProcessEndedError, ProcessWorkQueue } from './process-work-queue.ts';
import type { SpareMemoryBudget } from './spare-ram-budget.ts';
import type { SupervisorState } from './state.ts';

export interface SupervisedProcessDependencies {
  readonly kernel: string;
  /** The kernel's replicated log, which lists the variables that the process should have. */
  readonly table: { readonly log: KernelLogStateMachine };
  readonly devices: KernelGpuHandle;
  readonly memory: Pick<SpareMemoryBudget, 'fits'>;
  readonly limits: SupervisorLimits;
  readonly log: Logger;
  now(): number;
  /** Whether this replica ran the latest cell, or runs one now. */
  isExecutor(): boolean;
  /** Resolves once the blob files of these units (groups of variables) are on this host. */
  ensure(units: readonly StateUnit[]): Promise<void>;
  /** Whether this host has spare disk space for the blob files of these units. */
  hasDiskFor(units: readonly StateUnit[]): boolean;
  notify(event: ProcessEvent): void;
}

/** Events that a supervisor reports to its replica. */
export type ProcessEvent =
  | { kind: 'message'; channel: ClientChannel | 'iopub'; message: JupyterMessage }
  /** Changes reported during a cell: a save by the user, or newly imported modules. */
  | { kind: 'saved'; delta: Delta }
  /** The process is usable for the first time since its start. */
  | { kind: 'ready' }
  /** The process has died, and a replacement will be started. */
  | { kind: 'died'; exit: string }
  /** Starting has failed more than `maxStarts` times in a row. Retries continue with backoff. */
  | { kind: 'failed'; error: NbosError };

export type ClientChannel = 'shell' | 'control' | 'stdin';

/**
 * How long a standby replica collects changed variables before loading them, because each load
 * takes CPU time from cells on the same host.
 */
const STANDBY_MS = 200;
/** A standby loads less than this without measuring its host's memory. */
const MIN_BUDGETED_MB = 1;
/** The longest pause between attempts to fetch missing blob files. */
const MAX_FETCH_PAUSE_MS = 5_000;
const UNFETCHED_ADVICE =
  'The kernel continues once a host or the store has its files again. ' +
  'To go on without the variables, restart the kernel.';

/** The state that belongs to one kernel process, and is discarded when that process ends. */
interface Life {
  readonly runtime: KernelRuntime;
  isTold: boolean;
  readonly lane: ProcessWorkQueue;
  isSyncing: boolean;
  /**
   * Set while a module has newer code than the state was made with. Before a cell makes that code
   * the state's, one more load checks that the file has not been edited again.
   */
  editedModules?: 'loaded' | 'to-check' | undefined;
  /** The load of saved variables that is in progress in this process, if any. */
  loading: Loading | undefined;
  /** How often in a row the variables' blob files could not be fetched, and the last error. */
  unfetched?: { readonly times: number; readonly why: string } | undefined;
}

interface Loading {
  readonly units: readonly StateUnit[];
  readonly watch: LoadStallDetector;
}

/**
 * Gives access to a kernel's current process, and loads the saved variables into it. Only the
 * newest version of each changed unit (group of variables) is loaded: on the agent's ticks, or at
 * once when a cell is about to run here. This class reports failures to the supervisor, and never
 * starts or ends a process.
 */
export class SupervisedProcess {
  readonly #deps: SupervisedProcessDependencies;
  readonly #supervised: Readonly<SupervisorState>;
  readonly #report: (event: SupervisorEvent) => void;
  #life: Life | undefined;
  /** Number of consecutive timeouts in loading variables. Each doubles the next load's timeout. */
  #timeouts = 0;
  readonly #units = new LoadedUnitTracker();
  readonly #spare: SpareStandbyPolicy;
  #pause: AbortController | undefined;
  #isStandby = false;
  /** What `lacksRoom` said when the variables last changed. */
  #awaitsRoom = false;
  #oneByOne = false;
  #undoRevision = -1;
  /**
   * Whether the kernel's runtime can verify saved variables. False until the first process exists.
   */
  canVerify = false;
  /** When to load pending changes, or 0 if no load is scheduled. */
  #syncAt = 0;
  #waiting: { resolve(): void; reject(error: NbosError): void }[] = [];
  #queued: { channel: ClientChannel; message: JupyterMessage }[] = [];

  constructor(
    deps: SupervisedProcessDependencies,
    supervised: Readonly<SupervisorState>,
    report: (event: SupervisorEvent) => void,
  ) {
    this.#supervised = supervised;
    this.#report = report;
    this.#deps = deps;
    this.#spare = new SpareStandbyPolicy(deps.table, deps.limits);
  }

  /** A number that identifies the current process, or 0 if there is none. */
  get generation(): number {
    return this.#supervised.process?.generation ?? 0;
  }

  get pid(): number {
    return this.#life?.runtime.pid ?? 0;
  }

  memoryMb(): number | undefined {
    return this.#life?.runtime.memoryMb?.();
  }

  get state(): ReplicaProcessState {
    const { process, mode } = this.#supervised;
    if (process === undefined) return mode === 'resting' ? 'resting' : 'dead';
    if (process.kind === 'starting') return 'starting';
    return this.#isBehind ? 'behind' : 'ready';
  }

  get isLoaded(): boolean {
    return this.state === 'ready';
  }

  get hasEditedModules(): boolean {
    return this.#life?.editedModules !== undefined;
  }

  /** Whether the process has the latest variables, apart from those that need a GPU lease. */
  get isCurrent(): boolean {
    const { state } = this;
    if (state !== 'behind' || this.#life?.isSyncing) return state === 'ready';
    return this.#units.lacksOnlyWaiting(this.#deps.table.log.units);
  }

  /**
   * Whether this is a low-priority standby that postpones loading variables, to save memory. It can
   * still be given a cell.
   */
  get isSpared(): boolean {
    const isAsked = this.#waiting.length > 0 || this.#life?.loading !== undefined;
    if (this.state !== 'behind' || isAsked) return false;
    return this.#awaitsRoom || this.#spare.putsOff(this.#units.imports);
  }

  /** Whether this is a standby whose host has no spare memory or disk for the changed variables. */
  lacksRoom(): boolean {
    return this.#isStandby && (this.lacksDisk || this.#lacksMemory());
  }

  /** Whether the host has no spare disk space for the variables that the process lacks. */
  get lacksDisk(): boolean {
    const { table, hasDiskFor } = this.#deps;
    return !hasDiskFor(this.#units.lacking(table.log.units));
  }

  #lacksMemory(): boolean {
    const { memory, table } = this.#deps;
    if (!this.#isBehind) return false;
    const mb = this.#spare.growthMb(this.#units.lacking(table.log.units), this.#units.imports);
    return mb >= MIN_BUDGETED_MB && !memory.fits(table.log.meta!.userId, mb);
  }

  get cudaControl(): ProcessGpuClient | undefined {
    return this.#up?.cards;
  }

  get cuda(): CudaStatus {
    return this.cudaControl?.facts ?? CUDA_OFF_STATUS;
  }

  get rechecks(): readonly string[] {
    return this.#up?.rechecks ?? [];
  }

  get wantsVerification(): boolean {
    return this.#up?.wantsVerification === true;
  }

  get facts(): HelperProcessFacts {
    return this.#up?.facts ?? {};
  }

  /** Whether some variables are not loaded because they need GPUs. */
  get hasWaiting(): boolean {
    return this.#units.hasWaiting;
  }

  /** False only if the process has ended and provably never reached its last cell. */
  get hasBegun(): boolean {
    return this.#life?.runtime.begun ?? true;
  }

  get diedRecording(): boolean {
    return this.#life?.runtime.diedRecording === true;
  }

  /** Text for users on why loading the variables takes long, or ''. */
  get slowLoad(): string {
    const unfetched = this.#life?.unfetched;
    if (unfetched && !this.#isStandby && !this.#life?.loading) return unfetched.why;
    const watch = this.#life?.loading?.watch;
    return watch?.isSlow ? watch.activity : '';
  }

  /** Why starting the process, or fetching its variables, has failed twice in a row; or ''. */
  get startFailure(): string {
    const { times = 0, why } = this.#life?.unfetched ?? {};
    if (times > 1) return `${why}. ${UNFETCHED_ADVICE}`;
    const { failures, failure } = this.#supervised;
    return failures > 1 ? (failure?.why ?? '') : '';
  }

  /** The groups of saved variables that this process could not load. */
  get failed(): Iterable<FailedUnit> {
    return this.#units.failed;
  }

  get #isBehind(): boolean {
    const { units, revision } = this.#deps.table.log;
    return this.#units.isBehind(units, revision) || this.#life?.editedModules === 'to-check';
  }

  attach(runtime: KernelRuntime): void {
    this.#units.clear();
    this.canVerify = runtime.compare !== undefined;
    this.#life = {
      runtime,
      isTold: false,
      lane: new ProcessWorkQueue(),
      isSyncing: false,
      loading: undefined,
    };
  }

  started(): void {
    const loaded = this.#life?.runtime.loaded;
    if (loaded !== undefined) {
      this.#units.markApplied({ units: loaded.units, dropped: [] });
      this.#units.note(loaded.result);
    }
    this.#report({ kind: 'started' });
    for (const { channel, message } of this.#queued.splice(0)) this.send(channel, message);
    this.#sync();
  }

  died(why: string): void {
    if (this.#life !== undefined) this.#blame(this.#life, why);
    this.#report({ kind: 'died', why });
  }

  giveUp(error: unknown, why: string): void {
    this.#warn(error, 'a kernel process is given up');
    this.#report({ kind: 'unusable', why });
  }

  /**
   * Rejects the work queued for the ending process. Callers of `inStep` wait for its replacement.
   */
  detach(why: string): void {
    this.#endPause();
    this.#life?.lane.end(new ProcessEndedError(this.#deps.kernel, why));
    this.#life = undefined;
  }

  /**
   * Drops queued messages and rejects all waiters, because the process ends without a replacement.
   */
  retire(): void {
    this.#syncAt = 0;
    this.#queued = [];
    this.#units.retryPutOff();
    this.settle(new ProcessEndedError(this.#deps.kernel, 'it was ended'));
  }

  get isBusy(): boolean {
    return this.#syncAt > 0 || this.#life?.loading !== undefined;
  }

  tick(): void {
    const now = this.#deps.now();
    const loading = this.#life?.loading;
    loading?.watch.tick(this.#deps.devices.awaitedMb() > 0);
    if (loading?.watch.isStalled) this.#timedOut(loading, 'applyMs');
    else if (this.#syncAt > 0 && now >= this.#syncAt) this.#sync();
  }

  /** Schedules loading changes that this process did not make, batched over `waitMs`. */
  changed(waitMs = STANDBY_MS): void {
    if (waitMs === 0) this.#sync();
    else if (this.#syncAt === 0) this.#syncAt = this.#deps.now() + waitMs;
  }

  /**
   * Loads the result of `%undo` into the process that ran the cells. Variables that are excluded
   * from replication stay, because they are still valid.
   */
  loadUndo(): void {
    this.#undoRevision = this.#deps.table.log.revision;
    this.#sync();
  }

  /** Records a change that this process made itself, and so need not load. */
  markApplied(delta: Delta): void {
    this.#units.markRecorded(delta);
  }

  /** Resolves once the process has the log's variables. Rejects `kernel-failed`, `kernel-died`. */
  inStep(): Promise<void> {
    if (this.state === 'ready') return Promise.resolve();
    const done = new Promise<void>((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
    });
    if (this.#life === undefined) this.#report({ kind: 'needed' });
    else this.#sync();
    return done;
  }

  /** Loads the log's variables before a cell. With a GPU lease, that includes those on GPUs. */
  async loadForCell(): Promise<void> {
    this.prioritize();
    if (this.#supervised.lease?.allowsLoading) this.#units.retryWaiting();
    if (this.#life?.editedModules) this.#life.editedModules = 'to-check';
    await this.inStep();
    if (this.#life !== undefined) this.#life.editedModules = undefined;
  }

  /**
   * Loads the log's variables, and returns fingerprints of the units (groups of variables) in
   * `ids`. The answer may cover only the first few of them.
   */
  async describe(ids: readonly string[]): Promise<string | undefined> {
    this.#units.retryFailed(ids);
    await this.inStep();
    return this.use(async (runtime) => {
      const waiting = this.#units.waitingIn(this.#deps.table.log.units);
      const needed = waiting.filter(({ id, kind }) => kind === 'definition' || ids.includes(id));
      return runtime.describe?.(ids, needed);
    });
  }

  /**
   * Ends the current pause, and queues work that needs exclusive use of the process. Rejects with
   * ProcessEndedError.
   */
  use<Result>(work: (runtime: KernelRuntime) => Promise<Result>): Promise<Result> {
    this.#endPause();
    return this.useInTurn(work);
  }

  /** A signal that is aborted when a cell or a client next needs the process. */
  beginPause(): AbortSignal {
    this.#pause ??= new AbortController();
    return this.#pause.signal;
  }

  #endPause(): void {
    this.#pause?.abort();
    this.#pause = undefined;
  }

  /** Like `use`, but waits for a save that runs between cells instead of cancelling it. */
  useInTurn<Result>(work: (runtime: KernelRuntime) => Promise<Result>): Promise<Result> {
    const life = this.#life;
    if (life !== undefined) return life.lane.use(() => work(life.runtime));
    return Promise.reject(new ProcessEndedError(this.#deps.kernel, 'there is none'));
  }

  #sync(): void {
    this.#syncAt = 0;
    const life = this.#life;
    if (life === undefined || this.#up === undefined || life.isSyncing) return;
    if (!this.#isBehind) {
      this.#inStep(life);
      return;
    }
    this.#awaitsRoom = this.lacksRoom();
    const { isSpared } = this;
    if (isSpared) this.#notifyReady(life);
    if (isSpared && this.lacksDisk) return;
    life.isSyncing = true;
    this.use((runtime) =>
      isSpared ? this.#spare.fetch(this.#deps.ensure) : this.#takeOver(life, runtime),
    ).then(
      () => {
        life.isSyncing = false;
        life.unfetched = undefined;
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
    const { table, limits, devices, ensure, now } = this.#deps;
    const { units, dropped, lost } = this.#units.wanted(table.log.units);
    const taken = this.#oneByOne ? units.slice(0, 1) : units;
    if (taken.length + dropped.length + lost.length === 0 && life.editedModules !== 'to-check')
      return;
    await ensure(taken);
    const { lease } = this.#supervised;
    const gpus = life === this.#life && lease?.allowsLoading ? lease.gpus : undefined;
    if (gpus !== undefined) await devices.open?.(runtime.pid, gpus);
    if (life !== this.#life) return;
    const bytes = fileBlobsOf(taken).reduce((sum, file) => sum + file.bytes, 0);
    const stallMs = backoffMs(limits.applyMs, this.#timeouts) + bytes / SLOW_BYTES_PER_MS;
    life.loading = { units: taken, watch: new LoadStallDetector(runtime, stallMs, now) };
    const update = { reset: false, units: taken, dropped, lost, count: table.log.count };
    const result = await runtime.apply({
      ...update,
      ...(gpus && devices.shown(gpus)),
      ...(table.log.revision === this.#undoRevision && { keepsExcluded: true }),
      ...(!this.#deps.isExecutor() && { isStandby: true }),
      hungImports: this.#units.hungImports,
    });
    if (life !== this.#life) return;
    life.loading = undefined;
    if (result.outdated?.length) return this.#report({ kind: 'outdated' });
    life.editedModules = result.hasEditedModules && 'loaded';
    this.#units.markApplied({ units: taken, dropped });
    this.#units.note(result);
  }

  /** Retries later if blobs were unavailable. If the load itself failed, replaces the process. */
  #takeOverFailed(life: Life, error: unknown): void {
    if (life.loading === undefined) {
      this.#warn(error, 'state cannot be had yet');
      const { now, limits } = this.#deps;
      const times = life.unfetched?.times ?? 0;
      life.unfetched = { times: times + 1, why: messageOfError(error) };
      this.#syncAt = now() + backoffMs(limits.restartMs, times, MAX_FETCH_PAUSE_MS);
    } else if (error instanceof NbosError && error.code === 'kernel-timeout')
      this.#timedOut(life.loading, 'loadMs');
    else {
      this.#blame(life, messageOfError(error));
      this.giveUp(error, 'it could not take over changed state');
    }
  }

  /**
   * Handles a timeout while loading variables by replacing the process. A module whose import times
   * out twice is left out. After other timeouts, variables are loaded one group at a time, and a
   * group that times out again is left out.
   */
  #timedOut({ units, watch }: Loading, option: 'applyMs' | 'loadMs'): void {
    // A load that is slow but progressing counts as hung only if a caller is waiting for it.
    // Otherwise the standby may just be short of CPU time, because of its low priority.
    const hangs = !watch.isImporting && (option === 'applyMs' || this.#waiting.length > 0);
    if (hangs && this.#oneByOne && this.#timeouts > 0 && units[0]?.kind === 'names') {
      this.#units.putOff(
        units,
        `loading it timed out twice (${option}). It is still saved: to try again, run \`nbos sleep\` and then a cell`,
      );
      this.#report({ kind: 'failures-explained' });
    } else this.#timeouts++;
    if (watch.module !== '' && this.#units.importTimedOut(watch.module))
      this.#report({ kind: 'failures-explained' });
    this.#oneByOne ||= hangs;
    const why = `${watch.activity} took too long; no variable is lost, and raising ${option} gives it more time`;
    this.giveUp(new NbosError('kernel-timeout', why), why);
  }

  /**
   * Handles a crash while loading variables. The next process loads one group of variables at a
   * time, and a group that crashes a process by itself is skipped from then on.
   */
  #blame({ loading }: Life, message: string): void {
    if (!loading?.units.length) return;
    if (this.#oneByOne) this.#units.shun(loading.units, message);
    this.#oneByOne = true;
    this.#report({ kind: 'failures-explained' });
  }

  #inStep(life: Life): void {
    life.unfetched = undefined;
    this.#oneByOne = false;
    if (this.#timeouts > 0) this.#report({ kind: 'failures-explained' });
    this.#timeouts = 0;
    this.#notifyReady(life);
    this.settle(undefined);
  }

  #notifyReady(life: Life): void {
    if (life.isTold) return;
    life.isTold = true;
    this.#deps.notify({ kind: 'ready' });
  }

  /** Resolves, or rejects with `error`, all promises that wait for the variables to be loaded. */
  settle(error: NbosError | undefined): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { resolve, reject } of waiting) error === undefined ? resolve() : reject(error);
  }

  send(channel: ClientChannel, message: JupyterMessage): void {
    // Control messages must not cancel a save: the kernel answers them concurrently, and some
    // clients poll that channel constantly.
    if (channel === 'shell') this.#endPause();
    if (this.#up !== undefined) this.#up.send(channel, message);
    else if (isInboxFull(this.#queued, this.#deps.limits)) {
      const [on, refusal] = inboxFullResponse(channel, message, this.#deps.kernel);
      this.#deps.notify({ kind: 'message', channel: on, message: refusal });
    } else if (this.#supervised.mode !== 'resting') this.#queued.push({ channel, message });
  }

  async releaseBlobs(): Promise<void> {
    await this.#up?.releaseBlobs?.();
  }

  bridge(port: number): Promise<PortBridge> | undefined {
    return this.#up?.bridge?.(port);
  }

  get #up(): KernelRuntime | undefined {
    const { kind = 'starting' } = this.#supervised.process ?? {};
    return kind === 'starting' ? undefined : this.#life?.runtime;
  }

  prioritize(): void {
    if (this.#awaitsRoom) this.changed();
    this.#isStandby = false;
    this.#awaitsRoom = false;
    this.#beSpare(false);
    this.#life?.runtime.prioritize();
  }

  /**
   * Lowers the process to standby priority. Standbys after the first may postpone loading
   * variables, but not one that is no Raft voter yet, because it may have been added to run a cell.
   */
  standBy(isNext: boolean, isVoter: boolean): void {
    this.#isStandby = isVoter;
    this.#beSpare(!isNext && isVoter);
    this.#life?.runtime.standBy(isNext);
  }

  #beSpare(is: boolean): void {
    if (this.#spare.is && !is) this.changed();
    this.#spare.is = is;
  }

  #warn(error: unknown, message: string): void {
    this.#deps.log.warn({ kernel: this.#deps.kernel, err: error }, message);
  }
}

export function messageOfError(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
