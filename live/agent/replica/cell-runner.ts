import type { CardWork } from '../../../core/cards/kept.ts';
import { NbosError } from '../../../core/errors.ts';
import type { AbortReason, StartEntry, SubmitEntry } from '../../log/entries.ts';
import { PATIENCE } from '../../log/patience.ts';
import type { CellResult, CellRun } from '../kernel/runtime.ts';
import { Fence } from '../supervisor/fence.ts';
import { ProcessEnded } from '../supervisor/lane.ts';
import { CardLease, type LeaseOf } from './card-lease.ts';
import { Suspension } from './suspension.ts';

export type CellOf = LeaseOf;

/** The outcome that the executor proposes for a cell. The log has the final say. */
export type Outcome =
  | {
      readonly type: 'end';
      readonly result: CellResult;
      readonly prepareMs: number;
      readonly cards?: CardWork | undefined;
    }
  /** The cell has not begun, so it may run elsewhere. */
  | { readonly type: 'yield'; readonly gpus?: number }
  | { readonly type: 'abort'; readonly reason: AbortReason; readonly message: string };

/** An injected fault: yields the cell, or kills its process. */
export type CellFault = 'yield' | 'fail';

/** Retries if the process dies while a cell acquires its GPUs. */
const MOST_TRIES = 3;
const YIELD: Outcome = { type: 'yield' };

/**
 * Runs one cell on this host: waits for the process to be up to date, leases the GPUs, executes the
 * cell, and produces its Outcome.
 */
export class CellRunner {
  readonly start: StartEntry;
  readonly suspension: Suspension;
  readonly #submit: SubmitEntry;
  readonly #of: CellOf;
  readonly #fence: Fence;
  #phase: 'preparing' | 'running' | 'over' = 'preparing';
  readonly #lease: CardLease;
  /** Generation of the process that received the cell, or -1. */
  #generation = -1;
  #ranAt = 0;
  /** The cell's code has ended. Its result may be waiting for a suspension to end. */
  #hasResult = false;
  #conclude: (outcome: Outcome) => void = () => undefined;

  constructor(of: CellOf, start: StartEntry, submit: SubmitEntry) {
    this.#of = of;
    this.start = start;
    this.#submit = submit;
    this.#lease = new CardLease(of, start, submit);
    this.suspension = new Suspension({
      ...of,
      cell: start.cell,
      isRunning: () => this.#phase === 'running' && !this.#hasResult && !this.#fence.paused,
      isOver: () => this.#phase === 'over',
    });
    const { fenceMarginMs: marginMs, contactMs } = of.limits;
    this.#fence = new Fence({ patience: start.patience ?? PATIENCE, marginMs, contactMs });
  }

  /** Whether the current process has run at least part of the cell. */
  get isInProcess(): boolean {
    return this.#generation === this.#of.process.generation;
  }

  /** Whether the outcome is known. It may not be in the log yet. */
  get isOver(): boolean {
    return this.#phase === 'over';
  }

  /** How long the cell has occupied the process. Undefined while it waits for its GPUs. */
  get blockedMs(): number | undefined {
    if (!this.#lease.isTaken) return undefined;
    return this.#ranAt === 0 ? 0 : this.#of.now() - this.#ranAt;
  }

  /** Never rejects, and never resolves after `letGo`. */
  run(fault?: CellFault): Promise<Outcome> {
    const outcome = new Promise<Outcome>((resolve) => {
      this.#conclude = resolve;
    });
    const work = fault === 'yield' ? Promise.resolve(YIELD) : this.#run(fault === 'fail');
    work.then(
      (ended) => this.#end(ended),
      (error: unknown) => {
        this.#warn(error, 'a cell could not be run');
        this.giveUp('executor-died', 'The cell could not be run: an internal error.');
      },
    );
    return outcome;
  }

  get isPaused(): boolean {
    return this.#fence.paused || this.suspension.isActive;
  }

  /**
   * Call when the log has decided the cell or the replica stops. Does not resume a paused process.
   */
  letGo(): void {
    this.#phase = 'over';
    this.#lease.release();
  }

  giveUp(reason: AbortReason, message: string): void {
    this.#end({ type: 'abort', reason, message });
  }

  #end(outcome: Outcome): void {
    if (this.#phase === 'over') return;
    this.#stop();
    this.#conclude(outcome);
  }

  /** A cell can end just as it is being paused, and its process must not stay paused. */
  #stop(): void {
    this.#phase = 'over';
    if (this.#fence.paused) this.#of.process.resume();
    this.#fence.reset();
  }

  /** Aborts the cell if it has not reached the process yet, and returns whether it did. */
  interruptEarly(): boolean {
    if (this.#phase !== 'preparing') return false;
    this.giveUp('interrupted', 'The cell was interrupted before it ran.');
    return true;
  }

  /**
   * `silentMs`: time without contact to those who can abort the cell; see `silenceOf`. A suspended
   * cell resumes by itself once the gateway has been silent for `resumeAloneMs`.
   */
  tick(silentMs: number, gatewaySilentMs = (): number => 0): void {
    if (this.#phase !== 'running' || this.suspension.isChanging) return;
    const { process, now, limits } = this.#of;
    if (this.suspension.isSuspended) {
      const isAlone = (): boolean => gatewaySilentMs() > limits.resumeAloneMs;
      // On an isolated host, the fence would only pause the cell again.
      if (isAlone() && silentMs < limits.resumeAloneMs)
        this.suspension
          .resume(isAlone)
          .catch((error) => this.#warn(error, 'a cell was not resumed'));
      return;
    }
    switch (this.#fence.check(now(), silentMs, now() - this.#ranAt)) {
      case 'pause':
        process.pause();
        break;
      case 'resume':
        process.resume();
        break;
      default:
    }
  }

  /** Retries with a new process if the process dies before it receives the cell. */
  async #run(fails: boolean): Promise<Outcome> {
    const { process, now } = this.#of;
    const from = now();
    let tries = 0;
    while (this.#phase === 'preparing') {
      process.prioritize();
      try {
        await process.inStep();
      } catch (error) {
        const message = `No process could be started: ${(error as Error).message}.`;
        return { type: 'abort', reason: 'executor-died', message };
      }
      try {
        const refusal = await this.#lease.take();
        if (refusal !== undefined) return refusal;
      } catch (error) {
        this.#warn(error, 'a process was not brought onto its GPUs');
        if (error instanceof ProcessEnded && tries++ < MOST_TRIES) continue;
        return YIELD;
      }
      const outcome = await this.#execute(from, fails);
      if (outcome !== undefined) return outcome;
    }
    return YIELD;
  }

  /** Undefined when the process ended before the cell had reached it. */
  async #execute(from: number, fails: boolean): Promise<Outcome | undefined> {
    const { process, devices, now } = this.#of;
    const { cell, attempt, count } = this.start;
    const cards = devices.work();
    try {
      const result = await process.use((runtime) => {
        if (this.#phase !== 'preparing') throw new NbosError('kernel-died', 'it was given up');
        this.#phase = 'running';
        this.#generation = process.generation;
        this.#ranAt = now();
        if (fails) queueMicrotask(() => process.crash('ended by a fault that was asked for'));
        const run: CellRun = {
          cell,
          attempt,
          count,
          request: this.#submit,
          ...this.#lease.forCell(),
        };
        return runtime.run(run);
      });
      this.#hasResult = true;
      if (this.suspension.isActive) await this.suspension.over();
      if (this.isInProcess) this.#lease.bind();
      return { type: 'end', result, prepareMs: this.#ranAt - from, cards };
    } catch (error) {
      return this.#phase === 'preparing' ? undefined : this.#lost(error);
    }
  }

  /** Yields a cell that had not begun, but only `maxYields` times: user code can fake that. */
  #lost(error: unknown): Outcome {
    const { process, table, limits } = this.#of;
    if (this.#phase === 'over') return YIELD;
    this.#warn(error, 'a running cell was lost');
    const { exit, begun, wasRecording } =
      error instanceof ProcessEnded ? error : process.crash((error as Error).message);
    const yields = table.log.open.get(this.start.cell)?.yields ?? 0;
    if (!begun && yields < limits.maxYields) return YIELD;
    const when = wasRecording
      ? "while NotebookOS recorded its variables, not in the cell's own code. Unless memory ran out, please report this as a fault of NotebookOS"
      : 'while this cell ran';
    const message = `The kernel process died (${exit}) ${when}. ${table.survivors()}`;
    return { type: 'abort', reason: 'executor-died', message };
  }

  #warn(error: unknown, message: string): void {
    this.#of.log.warn({ kernel: this.#of.kernel, err: error }, message);
  }
}
