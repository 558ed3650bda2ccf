import pLimit from 'p-limit';
import { backoffMs } from '../../../core/backoff.ts';
import { NbosError } from '../../../core/errors.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { SLOW_BYTES_PER_MS } from '../../protocol/limit-definitions.ts';
import type { Delta } from '../../protocol/log/entries.ts';
import { type PinKind, pinsOf } from '../../protocol/log/reasons-to-keep-process.ts';
import { isIPythonResultName } from '../../protocol/log/state-delta.ts';
import type { FingerprintRequest, VerificationStatus } from '../../protocol/wire/messages.ts';
import type { PeerTransport } from '../interfaces.ts';
import type { CopyComparisonStatus } from '../kernel/runtime.ts';
import type { RaftGroupMember } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import { estimateSecondProcessMb } from '../supervisor/load-memory-estimate.ts';
import type { MemoryGrant, SpareMemoryBudget } from '../supervisor/spare-ram-budget.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { Supervisor } from '../supervisor/supervisor.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaLimits } from './options.ts';
import type { StateCommitter } from './state-committer.ts';
import type { TickTimers } from './tick-timers.ts';

export interface VerifierDependencies {
  readonly kernel: string;
  readonly process: SupervisedProcess;
  readonly table: ReplicaStateTable;
  readonly changes: StateCommitter;
  readonly group: RaftGroupMember;
  readonly peers: PeerTransport;
  readonly ticks: TickTimers;
  readonly memory: SpareMemoryBudget;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
  /** State of this replica's cell. `preparing`: its code has not been sent to the process yet. */
  cellPhase(): 'none' | 'preparing' | 'running';
  /** Creates an unstarted process that is invisible to the gateway and to clients. */
  makeTemporary(niced: boolean, onOutOfMemory: () => void): Supervisor;
  onChange(): void;
}

/** The variables that one process has changed itself, and so can compare with loaded copies. */
interface Originals {
  /** Serial number of the process. */
  readonly generation: number;
  /** Ids of the units (groups of variables) whose latest version is not verified yet. */
  readonly pending: Set<string>;
  changedAt: number;
  /** When to verify in the background next. */
  dueAt: number;
  /** Attempts that have failed in a row. */
  failures: number;
  /** Why an urgent attempt has failed, or ''. */
  problem: string;
  /** Whether a temporary process should verify without waiting for `verifyIdleMs`. */
  isRequested?: boolean;
  /** Whether the last attempt found too little memory for a temporary process. */
  lacksMemory?: boolean;
}

type State = { readonly kind: 'idle' | 'stopped' } | Run;

/** One attempt to verify that all recently changed variables can be loaded in another process. */
interface Run {
  readonly kind: 'running';
  readonly originals: Originals;
  /** True if a caller is waiting for the result, as before the kernel's process is ended. */
  isUrgent: boolean;
  readonly deadline: number;
  readonly abort: AbortController;
  /** Rejects when this verification attempt is aborted or has finished. */
  readonly aborted: Promise<never>;
  /** Resolves once the verifier has left this state. */
  done?: Promise<void>;
  temporary?: Supervisor;
  grant?: MemoryGrant;
}

/**
 * Most comparisons per verification of variables that background threads keep changing. After that,
 * an urgent verification counts them as skipped.
 */
const MAX_ROUNDS = 3;
/** Ids of the helper's own bookkeeping, which changes too often to start a verification. */
const UNVERIFIED = new RegExp(
  '^ambient:(history-\\d+|imports|import-folders|last-outputs|told|un(tested|repeated)|' +
    'verification|start-path|versions|changed-files|caveats|links|losses)$',
);
const UNITS_PER_REQUEST = 200;
const MAX_DOUBLINGS = 4;
/** The longest wait after a first failure. */
const MAX_RETRY_MS = 60_000;
const NO_MEMORY = 'too little memory is free for a second process';
/** How long a standby waits for its log to reach the changes that it is asked about. */
const CATCH_UP_MS = 5_000;
/**
 * Limits concurrent verification processes, as each holds a second copy of a kernel's variables.
 */
const temporarySlots = pLimit(2);

/**
 * Checks that a kernel's saved variables can be loaded. Another process loads each unit (group of
 * variables) and fingerprints its copy, and the process that ran the cells compares that with the
 * original. The Python helper reports a difference as a pin: a reason to keep the process.
 */
export class SavedStateVerifier {
  readonly #deps: VerifierDependencies;
  #state: State = { kind: 'idle' };
  /** Of the last process that changed variables, which may have ended. */
  #latest: Originals | undefined;
  /** Ids of the units (groups of variables) whose latest version could not be verified. */
  readonly #skipped = new Set<string>();
  #temporaryEnded: Promise<unknown> = Promise.resolve();

  constructor(deps: VerifierDependencies) {
    this.#deps = deps;
  }

  /**
   * How far the saved variables are verified to load in another process. Undefined if verification
   * is off, as for kernels whose process ends after each cell.
   */
  get status(): VerificationStatus | undefined {
    const { process, table, limits } = this.#deps;
    const { language, visits } = table.log.meta ?? {};
    if (language !== 'python' || visits || limits.verifyMs === 0 || !process.canVerify)
      return undefined;
    const hasPending = (this.#latest?.pending.size ?? 0) > 0;
    if (this.hasOriginals) {
      if (this.problem !== '' || this.#isPinnedBy('unverified', 'unrecorded')) return 'failed';
      if (hasPending) return 'pending';
    }
    return hasPending || this.#skipped.size > 0 ? 'skipped' : 'passed';
  }

  /** Text for users on why a verification that a caller waited for could not finish, or ''. */
  get problem(): string {
    return this.#work?.problem ?? '';
  }

  /**
   * Whether the kernel's current process has changed variables itself, and so holds originals with
   * which loaded copies can be compared.
   */
  get hasOriginals(): boolean {
    return this.#latest?.generation === this.#deps.process.generation;
  }

  /** Whether the verification waits until a temporary process fits into memory. */
  get lacksMemory(): boolean {
    return this.#work?.lacksMemory === true;
  }

  /** The expected size of a temporary process, for a kernel's process of `originalMb`. */
  sizeMb(originalMb: number | undefined): number {
    return estimateSecondProcessMb([...this.#deps.table.log.units.values()], originalMb);
  }

  /** Verifies in the background as soon as the kernel is idle and saved. */
  request(): void {
    if (!this.hasOriginals) return;
    this.#latest!.isRequested = true;
    this.#latest!.dueAt = Math.min(this.#latest!.dueAt, this.#deps.now());
  }

  /** The current process's originals, if some of them are not verified. */
  get #work(): Originals | undefined {
    return this.hasOriginals && this.#latest!.pending.size > 0 ? this.#latest : undefined;
  }

  #isPinnedBy(...kinds: PinKind[]): boolean {
    return pinsOf(this.#deps.table.log).some(({ kind }) => kinds.includes(kind));
  }

  /** Queues variables for verification, once the log has the changes that this process made. */
  recorded({ units: changed, dropped }: Delta, rechecks: readonly string[]): void {
    const { process, table, limits, now } = this.#deps;
    const { generation } = process;
    if (this.#latest?.generation !== generation) {
      for (const id of this.#latest?.pending ?? []) this.#skipped.add(id);
      const pending = new Set<string>();
      this.#latest = { generation, pending, changedAt: 0, dueAt: 0, failures: 0, problem: '' };
    }
    const originals = this.#latest;
    // Do not recheck units whose verification was skipped. Their original objects may have been
    // lost with an earlier process, and comparing two loaded copies proves nothing.
    const again = rechecks.filter((id) => !this.#skipped.has(id));
    const units = [...changed, ...again.flatMap((id) => table.log.units.get(id) ?? [])];
    if (originals.pending.size === 0) originals.problem = '';
    for (const id of [...dropped, ...units.map(({ id }) => id)]) {
      originals.pending.delete(id);
      this.#skipped.delete(id);
    }
    if (this.status === undefined) return;
    for (const { id, kind, names } of units)
      if (kind === 'ambient' ? !UNVERIFIED.test(id) : !names.every(isIPythonResultName))
        originals.pending.add(id);
    originals.lacksMemory = false;
    originals.changedAt = now();
    originals.dueAt = now() + limits.collectAfterMs;
  }

  /**
   * Drops all verification results. Call when another replica runs a cell, or the kernel restarts.
   */
  forget(): void {
    this.#latest = undefined;
    this.#skipped.clear();
  }

  get isBusy(): boolean {
    return this.#state.kind === 'running';
  }

  tick(): void {
    const { now, process, group, cellPhase, kernel, log } = this.#deps;
    const [state, work] = [this.#state, this.#work];
    if (state.kind === 'running') {
      state.temporary?.tick();
      if (this.#isObsolete(state) || now() > state.deadline) state.abort.abort();
      else if (state.grant?.renew(state.isUrgent) === false) this.#yieldMemory(state);
    } else if (state.kind === 'idle' && work && now() >= work.dueAt && cellPhase() === 'none') {
      // Do not verify while background work runs or cells are not saved: the live variables would
      // differ from the saved ones.
      if (process.state !== 'ready' || this.#isPinnedBy('lag')) return;
      if (this.#isPinnedBy('activity') && !this.#deps.changes.isQuiet) return;
      if (group.members.length === 1 && !this.#isTemporaryDue(work))
        work.dueAt = this.#nextTryAt(work);
      else runInBackground(log, 'verification failed', this.#start(work, false), { kernel });
    }
  }

  /**
   * Verifies all unverified variables now. Never rejects: see `status` and `problem` afterwards.
   */
  async verify(): Promise<void> {
    const [state, work] = [this.#state, this.#work];
    if (state.kind === 'running') {
      state.isUrgent = true;
      state.temporary?.process.prioritize();
      await state.done;
      if (this.problem === '') await this.verify();
    } else if (state.kind === 'idle' && work && this.#deps.cellPhase() !== 'running')
      await this.#start(work, true);
  }

  /**
   * Call before an undo replaces the process. Compares the unverified variables that the undo does
   * not change with their copies in the successor process. Resolves false if a variable differs, or
   * has changed in the meantime.
   */
  async verifyStaying(
    stays: (id: string) => boolean,
    describe: (ids: readonly string[]) => Promise<string | undefined>,
  ): Promise<boolean> {
    const { process, changes } = this.#deps;
    if (this.#state.kind === 'running') await this.#state.done;
    const left = new Set([...(this.#work?.pending ?? [])].filter(stays));
    const hasWork = left.size > 0;
    while (left.size > 0) {
      const ids = [...left].slice(0, UNITS_PER_REQUEST);
      const copies = await describe(ids);
      if (copies === undefined) return false;
      const versions = Object.fromEntries(ids.map((id) => [id, this.#versionOf(id)]));
      const outcomes = await process.use((runtime) => runtime.compare!(copies, versions));
      const answered = ids.filter((id) => Object.hasOwn(outcomes, id));
      if (answered.length === 0 || answered.some((id) => outcomes[id] === 'outdated')) return false;
      for (const id of answered) {
        left.delete(id);
        if (outcomes[id] === 'skipped') this.#skipped.add(id);
      }
    }
    if (hasWork) await changes.collect();
    return !this.#isPinnedBy('unverified');
  }

  /**
   * Call when an undo replaces the process after `verifyStaying`. The variables that are still
   * unverified need no verification, because the undo discards them.
   */
  undone(): void {
    this.#latest = undefined;
  }

  /**
   * On a standby: loads the requested variables and returns their fingerprints. Undefined if this
   * replica has no process that could load them.
   */
  async describe({ index, ids, isUrgent }: FingerprintRequest): Promise<string | undefined> {
    const { process, table, group, ticks, now } = this.#deps;
    const until = now() + CATCH_UP_MS;
    // A stopped replica gets no more ticks, and must still answer.
    while (table.log.applied < index && now() < until && this.#state.kind !== 'stopped')
      await ticks.wait(0);
    const { state, isSpared } = process;
    if (table.log.applied < index || table.log.executor === group.member) return undefined;
    if (state === 'resting' || state === 'dead' || process.lacksRoom()) return undefined;
    return !isUrgent && (isSpared || state === 'starting') ? undefined : process.describe(ids);
  }

  async stop(): Promise<void> {
    if (this.#state.kind === 'running') this.#state.abort.abort();
    this.#state = { kind: 'stopped' };
    this.#deps.ticks.tick();
    this.forget();
    await this.#temporaryEnded;
  }

  #yieldMemory({ originals, abort }: Run): void {
    originals.lacksMemory = true;
    abort.abort(new NbosError('change-refused', NO_MEMORY));
  }

  #isObsolete({ originals, isUrgent }: Run): boolean {
    if (originals !== this.#latest || !this.hasOriginals) return true;
    const phase = this.#deps.cellPhase();
    return phase === 'running' || (phase === 'preparing' && !isUrgent);
  }

  #start(originals: Originals, isUrgent: boolean): Promise<void> {
    const { now, limits, table, onChange } = this.#deps;
    const abort = new AbortController();
    const aborted = new Promise<never>((_, reject) => {
      abort.signal.onabort = () => {
        const { reason } = abort.signal;
        reject(
          reason instanceof NbosError
            ? reason
            : new NbosError('kernel-timeout', 'it took too long'),
        );
      };
    });
    const deadline = now() + limits.verifyMs + table.log.stateBytes / SLOW_BYTES_PER_MS;
    const run: Run = { kind: 'running', originals, isUrgent, deadline, abort, aborted };
    this.#state = run;
    run.done = Promise.race([this.#verifyAll(run), aborted])
      .catch((error: Error) => this.#failed(run, error))
      .finally(() => {
        abort.abort();
        if (this.#state === run) this.#state = { kind: 'idle' };
        onChange();
      });
    return run.done;
  }

  #failed(run: Run, error: Error): void {
    const { log, kernel, limits, now } = this.#deps;
    if (this.#isObsolete(run)) return;
    log.warn({ kernel, err: error }, 'variables could not be verified');
    const { originals } = run;
    const doublings = Math.min(originals.failures++, MAX_DOUBLINGS);
    originals.dueAt = now() + backoffMs(Math.min(limits.verifyIdleMs, MAX_RETRY_MS), doublings);
    // The next attempt measures the free memory first, so a first shortage needs no backoff.
    if (run.isUrgent && originals.lacksMemory && doublings === 0) originals.dueAt = now();
    originals.isRequested ||= run.isUrgent;
    if (run.isUrgent) originals.problem = `its variables could not be verified: ${error.message}`;
  }

  async #verifyAll(run: Run): Promise<void> {
    const { table } = this.#deps;
    const { originals } = run;
    if (!(await this.#collect(run))) return;
    for (let round = 0; round < MAX_ROUNDS && originals.pending.size > 0; round++) {
      const versions = new Map([...originals.pending].map((id) => [id, this.#versionOf(id)]));
      const outcomes = await this.#compareAll(run, versions);
      if (outcomes === undefined) {
        originals.dueAt = this.#nextTryAt(originals);
        return;
      }
      // Commit any differences that the comparison found before counting the variables as verified.
      this.#throwIfOver(run);
      if (!(await this.#collect(run))) return;
      this.#throwIfOver(run);
      for (const [id, outcome] of outcomes) {
        if (outcome === 'outdated' || versions.get(id) !== this.#versionOf(id)) continue;
        originals.pending.delete(id);
        if (outcome === 'skipped' && table.log.units.has(id)) this.#skipped.add(id);
      }
    }
    originals.failures = 0;
    originals.isRequested = false;
    if (originals.pending.size > 0 && !run.isUrgent) originals.dueAt = Number.POSITIVE_INFINITY;
    else
      for (const id of [...originals.pending])
        originals.pending.delete(id) && this.#skipped.add(id);
  }

  /** When to look again for a process that can load the variables. Only a standby may come early. */
  #nextTryAt({ changedAt, isRequested }: Originals): number {
    const { group, limits, now } = this.#deps;
    const mayBeSooner = isRequested || group.members.length > 1;
    return Math.max(
      now() + limits.collectEveryMs,
      mayBeSooner ? 0 : changedAt + limits.verifyIdleMs,
    );
  }

  /** Commits the latest changes. False if that gave way to the user, and must be tried later. */
  async #collect({ isUrgent, originals }: Run): Promise<boolean> {
    const { changes, limits, now } = this.#deps;
    const isDone = await changes.collect(isUrgent ? {} : { insistMs: 0 });
    if (!isDone) originals.dueAt = now() + limits.collectEveryMs;
    return isDone;
  }

  #versionOf(id: string): number {
    return this.#deps.table.log.units.get(id)?.version ?? -1;
  }

  #throwIfOver(run: Run): void {
    if (run.abort.signal.aborted || this.#isObsolete(run) || !this.#deps.process.isCurrent)
      throw new NbosError('change-refused', 'the process is busy, or has ended');
  }

  /**
   * Compares the given units (groups of variables) with their copies in another process. Undefined
   * if no standby has copies, and a temporary process is not due or does not fit.
   */
  async #compareAll(run: Run, versions: ReadonlyMap<string, number>) {
    const outcomes = new Map<string, CopyComparisonStatus>();
    while (outcomes.size < versions.size) {
      this.#throwIfOver(run);
      const batch = [...versions].filter(([id]) => !outcomes.has(id)).slice(0, UNITS_PER_REQUEST);
      const ids = batch.map(([id]) => id);
      const copies = await this.#describeElsewhere(run, ids);
      if (copies === undefined) return undefined;
      const answer = await this.#deps.process.use((runtime) => {
        this.#throwIfOver(run);
        return runtime.compare!(copies, Object.fromEntries(batch));
      });
      const answered = ids.filter((id) => Object.hasOwn(answer, id));
      if (answered.length === 0) throw new NbosError('kernel-failed', 'no unit was compared');
      for (const id of answered) outcomes.set(id, answer[id]!);
    }
    return outcomes;
  }

  async #describeElsewhere(run: Run, ids: readonly string[]): Promise<string | undefined> {
    const { kernel, group, peers, table, log, now } = this.#deps;
    const standbys = run.temporary ? [] : group.members.filter(({ host }) => host !== peers.host);
    // Prefer a standby that has loaded the kernel to one that must start or import first.
    for (const isUrgent of run.isUrgent ? [false, true] : [false])
      for (const { host } of standbys) {
        const request = { kernel, index: table.log.changedAt, ids, isUrgent };
        const copies = await peers
          .describe(host, request, run.deadline - now(), run.abort.signal)
          .catch((err) => void log.warn({ kernel, host, err }, 'a standby did not answer'));
        this.#throwIfOver(run);
        if (copies !== undefined) return copies;
      }
    if (!run.isUrgent && !run.temporary && !this.#admitsTemporary(run.originals)) return undefined;
    const { process } = run.temporary ?? (await this.#startTemporary(run));
    const copies = await process.describe(ids);
    if (copies !== undefined) return copies;
    throw new NbosError('kernel-failed', 'the helper did not start in a second process');
  }

  #isTemporaryDue({ isRequested = false, changedAt }: Originals): boolean {
    return isRequested || this.#deps.now() - changedAt >= this.#deps.limits.verifyIdleMs;
  }

  /** Whether a temporary process is due in the background and fits. Updates `lacksMemory`. */
  #admitsTemporary(originals: Originals): boolean {
    const { memory, process, table } = this.#deps;
    if (!this.#isTemporaryDue(originals)) return false;
    const originalMb = process.memoryMb() ?? 0;
    // Some libraries copy their buffers, so work that nobody has asked for needs room for that.
    const mb = Math.max(this.sizeMb(originalMb), originals.isRequested ? 0 : originalMb);
    originals.lacksMemory = !memory.fits(table.log.meta!.userId, mb);
    return !originals.lacksMemory;
  }

  /** Creates a temporary process to load the saved variables. It is stopped when `run` ends. */
  #startTemporary(run: Run): Promise<Supervisor> {
    const { makeTemporary, memory, process, table, log, kernel } = this.#deps;
    return new Promise((resolve) => {
      const held = temporarySlots(async () => {
        if (run.abort.signal.aborted) return;
        // An urgent attempt is refused only by the least size, since the expected one is a guess.
        const mb = this.sizeMb(run.isUrgent ? 0 : process.memoryMb());
        const grant = memory.grant(table.log.meta!.userId, mb, run.isUrgent);
        if (grant === undefined) return this.#yieldMemory(run);
        const isNiced = !run.isUrgent && !run.originals.isRequested;
        const temporary = makeTemporary(isNiced, () => this.#yieldMemory(run));
        run.grant = grant;
        run.temporary = temporary;
        resolve(temporary);
        this.#temporaryEnded = run.aborted.catch(() => temporary.stop(false));
        await this.#temporaryEnded.finally(grant.release);
      });
      runInBackground(log, 'a temporary process did not end', held, { kernel });
    });
  }
}
