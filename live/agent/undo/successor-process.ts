import { NbosError } from '../../../core/errors.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import { SLOW_BYTES_PER_MS } from '../../protocol/limit-definitions.ts';
import type { Delta, StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { sortInLoadingOrder } from '../../protocol/log/state-delta.ts';
import type { ApplyResult, KernelRuntime } from '../kernel/runtime.ts';
import type { Logger } from '../raft/options.ts';
import { estimateSecondProcessMb } from '../supervisor/load-memory-estimate.ts';
import type { MemoryGrant, SpareMemoryBudget } from '../supervisor/spare-ram-budget.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { SuccessorLoadResult } from './prepare-undo-or-restore.ts';

export interface SuccessorDependencies {
  readonly kernel: string;
  readonly table: { readonly log: KernelLogStateMachine };
  readonly process: Pick<SupervisedProcess, 'failed'>;
  readonly memory: SpareMemoryBudget;
  readonly limits: { readonly verifyMs: number };
  readonly log: Logger;
  /**
   * Creates a runtime that no client sees. With `mayBePreloaded`, it may use a preloaded process.
   */
  make(mayBePreloaded: boolean): KernelRuntime;
  /** Fetches the units' files and checks their hashes. */
  ensure(units: readonly StateUnit[]): Promise<void>;
  /** See `SavedStateVerifier.verifyStaying`. */
  verifyStaying(
    stays: (id: string) => boolean,
    describe: (ids: readonly string[]) => Promise<string | undefined>,
  ): Promise<boolean>;
}

const UNPROVEN: SuccessorLoadResult = { kind: 'unproven' };

/**
 * The process that loads the target state of an undo while the kernel's current process is still
 * alive. The successor replaces the current process once the undo is committed, so no third process
 * is needed to verify the variables.
 */
export class UndoSuccessorProcess {
  readonly #deps: SuccessorDependencies;
  #runtime: KernelRuntime | undefined;
  #grant: MemoryGrant | undefined;
  #ended: Promise<unknown> = Promise.resolve();

  constructor(deps: SuccessorDependencies) {
    this.#deps = deps;
  }

  /** Loads the variables as they will be after `delta`. Never rejects. */
  async load(delta: Delta): Promise<SuccessorLoadResult> {
    const { kernel, table, memory, limits, log } = this.#deps;
    this.discard();
    const replaced = new Set([...delta.dropped, ...delta.units.map(({ id }) => id)]);
    const staying = [...table.log.units.values()].filter(({ id }) => !replaced.has(id));
    const units = sortInLoadingOrder([...staying, ...delta.units]);
    this.#grant = memory.grant(table.log.meta!.userId, estimateSecondProcessMb(units), true);
    if (this.#grant === undefined) return UNPROVEN;
    const limitMs = limits.verifyMs + delta.stateBytes / SLOW_BYTES_PER_MS;
    const loaded = this.#load(units, (id) => !replaced.has(id)).catch((err: unknown) => {
      log.warn({ kernel, err }, 'the target of an undo was not loaded ahead');
      return UNPROVEN;
    });
    const result = await withTimeout(loaded, limitMs, () => UNPROVEN);
    if (result.kind !== 'loaded') this.discard();
    return result;
  }

  async #load(
    units: readonly StateUnit[],
    stays: (id: string) => boolean,
  ): Promise<SuccessorLoadResult> {
    const { table, process, make, ensure, verifyStaying } = this.#deps;
    const grant = this.#grant;
    const loadIn = async (mayBePreloaded: boolean): Promise<[KernelRuntime, ApplyResult]> => {
      if (grant !== this.#grant) throw new NbosError('change-refused', 'the undo has ended');
      this.#stop();
      const runtime = make(mayBePreloaded);
      this.#runtime = runtime;
      await runtime.start();
      const update = { reset: false, units, dropped: [], count: table.log.count };
      return [runtime, await runtime.apply({ ...update, isStandby: true, isSuccessor: true })];
    };
    await ensure(units);
    let [runtime, result] = await loadIn(true);
    if (result.outdated) [runtime, result] = await loadIn(false);
    if (result.outdated || result.unloadable === undefined) return UNPROVEN;
    const lacking = new Set([...process.failed].flatMap(({ names }) => names));
    const problems = result.unloadable
      .filter(({ names }) => !names.every((name) => lacking.has(name)))
      .map(({ names, message }) => `${names.join(', ')}: ${message}`);
    if (problems.length > 0) return { kind: 'unloadable', problems };
    const waiting = units.filter(({ id }) => result.waiting?.includes(id));
    const describe = (ids: readonly string[]) =>
      runtime.describe!(
        ids,
        waiting.filter(({ id, kind }) => kind === 'definition' || ids.includes(id)),
      );
    return (await verifyStaying(stays, describe)) ? { kind: 'loaded' } : UNPROVEN;
  }

  get isLoaded(): boolean {
    return this.#runtime?.loaded !== undefined;
  }

  /** Hands the loaded process to the caller, which becomes responsible for stopping it. */
  take(): KernelRuntime | undefined {
    const runtime = this.#runtime;
    this.#runtime = undefined;
    this.discard();
    return runtime;
  }

  /** Ends the process if its undo is over, or if users need its memory. */
  tick(isUndoing: boolean): void {
    if (this.#grant !== undefined && !(isUndoing && this.#grant.renew(true))) this.discard();
  }

  discard(): void {
    this.#stop();
    this.#grant?.release();
    this.#grant = undefined;
  }

  /** Ends the successor, and resolves once all processes that it has discarded have exited. */
  async close(): Promise<void> {
    this.discard();
    await this.#ended;
  }

  #stop(): void {
    const { kernel, log } = this.#deps;
    const stopped = this.#runtime?.stop(true);
    this.#runtime = undefined;
    if (stopped === undefined) return;
    runInBackground(log, "an undo's process did not end", stopped, { kernel });
    this.#ended = Promise.allSettled([this.#ended, stopped]).then(() => undefined);
  }
}
