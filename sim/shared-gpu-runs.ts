import type { HandoverStep } from '../core/allocation/handover.ts';
import type { GpuHandoverPlan, VacateGpu } from '../core/effects.ts';
import type { SchedulerEvent } from '../core/events.ts';
import { NEIGHBOUR_CELL_WAIT_MS } from '../core/gpus/memory-booking.ts';
import { TrimmedCacheLedger } from '../core/gpus/trimmed-caches.ts';
import { hasCudaStarted, processInContainer, type TrackedProcess } from '../core/state/gpu.ts';
import type { SchedulerState } from '../core/state/state.ts';
import { advanceCellRun, type SimulatedCellRun } from './cell-run.ts';
import type { GpuUsageModel } from './chance/gpu-usage-model.ts';
import type { EventHeap } from './event-heap.ts';
import { SIM_EVENT_KIND, SIM_EVENT_PRIORITY } from './event-kinds.ts';
import type { GpuHandoverTimeModel } from './gpu-handover-times.ts';
import type { SharedGpuModel } from './shared-gpus.ts';

/** A host reports a running cell's memory this long after the cell's code has begun. */
const OBSERVE_MS = 2_000;
const ROOM_POLL_MS = 500;
/**
 * The assumed size of one failed GPU allocation. A real host learns only the size of that
 * allocation, and not how much memory the cell will need in total.
 */
const ALLOCATION_MB = 256;

interface Parts {
  readonly state: SchedulerState;
  readonly heap: EventHeap;
  readonly gpus: SharedGpuModel;
  readonly habits: GpuUsageModel;
  readonly costs: GpuHandoverTimeModel;
  /** computes when the run ends at its present speed, and schedules that event */
  readonly scheduleEnd: (run: SimulatedCellRun) => void;
}

/** Simulates the course of cells on shared GPUs, and of moves between those GPUs. */
export class SharedGpuRunSimulator {
  readonly #parts: Parts;
  /** by session: when its idle process was asked to leave its GPU, and when it can */
  readonly #moves = new Map<number, { askedAt: number; dueAt: number }>();

  readonly #debts = new TrimmedCacheLedger<number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  warnings(): string[] {
    return this.#parts.gpus.warnings();
  }

  /** Sets the load and memory of a run that has just got GPUs. */
  begin(run: SimulatedCellRun): void {
    run.load = this.#parts.habits.load(run);
    run.needMb = this.#parts.gpus.needMb(run);
    run.hasCleared = false;
    run.isQueued = false;
  }

  get #asksForRoom(): boolean {
    const { gpuSharing, askForRoom } = this.#parts.state.config;
    return gpuSharing === 'managed' && askForRoom === 1;
  }

  #givesCache(session: number, keptMb: number, cacheMb: number): void {
    if (!(this.#asksForRoom && this.#parts.costs.canPark(session)))
      this.#debts.givesCache(session, keptMb, cacheMb);
  }

  /** Leaves the run's end open until its code starts or resumes, at `rateSince`. */
  awaitCode(run: SimulatedCellRun, { steps }: GpuHandoverPlan): void {
    for (const { kind, of } of steps) {
      // The scheduler has already assumed the step, and noted the process's earlier size.
      const beforeMb = kind === 'trim' ? this.#parts.state.sessions[of]!.gpuUse!.neededMb! : 0;
      this.#givesCache(of, beforeMb, beforeMb);
    }
    run.sharedGpu = this.#parts.state.executions.slots[run.execution]!.sharedDevice;
    run.endAt = Number.POSITIVE_INFINITY;
    run.releaseAt = -1;
    run.roomWaitMs = 0;
    this.#push(run.rateSince, SIM_EVENT_KIND.codeStarted, run);
  }

  /** Returns the host's reports on the processes that had to give way for the cell's memory. */
  codeStarted(run: SimulatedCellRun, now: number): SchedulerEvent[] {
    const { gpus, habits } = this.#parts;
    // A policy has suspended the cell while its model loaded.
    if (run.endAt <= now) return [];
    const isResumed = !run.isQueued && (run.doneMs > 0 || now > run.startAt);
    if (!isResumed && !gpus.fits(run)) return this.#askForRoom(run, now);
    if (!isResumed && habits.isOversized(run)) {
      // Idle neighbours give way even for an oversized batch, because a host cannot tell that the
      // last of its many allocations will fail.
      const steps = this.#asksForRoom && !run.hasCleared ? gpus.planRoom(run, Infinity).steps : [];
      run.hasCleared = true;
      if (steps.length > 0) return this.#giveWay(run, steps, now);
      run.needMb = Math.max(run.needMb, gpus.roomMb(run));
      this.#debts.ranOutOfMemory(run.session);
    }
    run.isQueued = false;
    gpus.runsBeside(run).add(run);
    this.#setSpeeds(run, now);
    if (run.needMb > 0 && run.endAt > now + OBSERVE_MS)
      this.#push(now + OBSERVE_MS, SIM_EVENT_KIND.observed, run);
    const steps = this.#parts.state.config.gpuSharing === 'managed' ? gpus.planReserve(run) : [];
    if (steps.length === 0) return [];
    this.#clearMs(run, steps, now);
    return [this.#reportOn(run, now), ...this.#reportsOn(run, steps, now)];
  }

  /**
   * As a host does for a failed allocation: idle neighbours give way, a short cell ends, or the
   * cell waits for its turn.
   */
  #askForRoom(run: SimulatedCellRun, now: number): SchedulerEvent[] {
    const { gpus, state } = this.#parts;
    if (this.#asksForRoom) {
      const { steps, isShort } = gpus.planRoom(run, run.needMb);
      const mayQueue = isShort && state.takesTurns && gpus.isWorthQueuing(run);
      // A cell that lacks more than idle neighbours have takes theirs first, block by block.
      if (steps.length > 0 && (!isShort || mayQueue)) return this.#giveWay(run, steps, now);
      const isShortCell = ({ startAt }: SimulatedCellRun): boolean =>
        now - startAt < NEIGHBOUR_CELL_WAIT_MS;
      // A host needs some time to find that a turn has not brought enough memory.
      const pauses = run.isQueued
        ? mayQueue && run.roomWaitMs === 0
        : run.roomWaitMs < NEIGHBOUR_CELL_WAIT_MS && [...gpus.runsBeside(run)].some(isShortCell);
      if (pauses) {
        run.roomWaitMs += ROOM_POLL_MS;
        this.#delay(run, ROOM_POLL_MS, now);
        return [];
      }
      if (mayQueue) return this.#queue(run, now);
    }
    run.endAt = now;
    this.#push(now + state.config.oomRetryMs, SIM_EVENT_KIND.exhausted, run);
    return [];
  }

  /** The cell has taken all free memory by now, and holds it while it waits. */
  #queue(run: SimulatedCellRun, at: number): SchedulerEvent[] {
    const { execution, ticket } = run;
    const heldMb = this.#parts.gpus.grownMb(run);
    const neededMb = Math.min(run.needMb, heldMb + ALLOCATION_MB);
    const awaited = { kind: 'memory-awaited', at, execution, ticket, neededMb } as const;
    run.isQueued = true;
    return heldMb === 0 ? [awaited] : [this.#reportOn(run, at, heldMb), awaited];
  }

  /** The run waits while its neighbours take the steps. */
  #giveWay(
    run: SimulatedCellRun,
    steps: readonly HandoverStep<TrackedProcess>[],
    at: number,
  ): SchedulerEvent[] {
    const { gpus } = this.#parts;
    this.#delay(run, this.#clearMs(run, steps, at), at);
    const grownMb = gpus.planRoom(run, run.needMb).isShort ? gpus.grownMb(run) : undefined;
    const own = grownMb === 0 ? [] : [this.#reportOn(run, at, grownMb)];
    return [...own, ...this.#reportsOn(run, steps, at)];
  }

  /** Begins the steps, and returns how long they take. */
  #clearMs(
    { session }: SimulatedCellRun,
    steps: readonly HandoverStep<TrackedProcess>[],
    at: number,
  ): number {
    const bySession = steps.map(({ kind, of }) => ({ kind, of: of.session }));
    return Math.round(this.#parts.costs.clearMs(session, { start: 'kept', steps: bySession }, at));
  }

  /** The host's reports on the processes that have taken the steps for the run. */
  #reportsOn(
    run: SimulatedCellRun,
    steps: readonly HandoverStep<TrackedProcess>[],
    at: number,
  ): SchedulerEvent[] {
    const work = { process: 'kept' as const, parkings: 0, restarts: 0, ...run.cards };
    const reports: SchedulerEvent[] = [];
    for (const { kind, of } of steps) {
      if (kind === 'park') work.parkings++;
      else if (kind === 'end') work.restarts++;
      else if (kind !== 'trim') continue;
      const { container, cards, keptMb, cacheMb = 0, canPark, canRestart } = of;
      this.#givesCache(of.session, keptMb, cacheMb);
      const owedMb = this.#debts.owedMb(of.session);
      const state = kind === 'park' ? 'parked' : 'resident';
      const kept = { state, cards, keptMb: keptMb - cacheMb, owedMb, canPark, canRestart } as const;
      reports.push({ kind: 'cards-kept', at, container, kept: kind === 'end' ? undefined : kept });
    }
    run.cards = work;
    return reports;
  }

  #delay(run: SimulatedCellRun, ms: number, now: number): void {
    run.deviceLoadMs += ms;
    run.startAt += ms;
    run.rateSince = now + ms;
    this.#push(run.rateSince, SIM_EVENT_KIND.codeStarted, run);
  }

  /** Takes the run off its GPU, so that its neighbours speed up. */
  stop(run: SimulatedCellRun, now: number): void {
    if (run.sharedGpu !== -1 && this.#parts.gpus.runsBeside(run).delete(run))
      this.#setSpeeds(run, now);
  }

  released(run: SimulatedCellRun, now: number): void {
    advanceCellRun(run, run.endAt);
    this.stop(run, now);
    if (run.keeps === undefined) return;
    const keeps = this.#parts.gpus.completed(run, run.keeps);
    this.#debts.cellEnded(run.session, keeps.usedMb + this.#parts.state.config.gpuContextMb);
    const owedMb = this.#debts.owedMb(run.session);
    run.keeps = owedMb === 0 ? keeps : { ...keeps, owedMb };
  }

  /** The running cell's memory without its CUDA context. */
  usedMb(run: SimulatedCellRun): number {
    return Math.max(0, this.#parts.gpus.peakMb(run) - this.#parts.state.config.gpuContextMb);
  }

  /** The host's report on a running cell; undefined if the cell has stopped meanwhile. */
  observed(run: SimulatedCellRun, at: number): SchedulerEvent | undefined {
    return this.#parts.gpus.runsBeside(run).has(run) ? this.#reportOn(run, at) : undefined;
  }

  #reportOn(
    run: SimulatedCellRun,
    at: number,
    keptMb = this.#parts.gpus.peakMb(run),
  ): SchedulerEvent {
    const { gpus, costs, habits } = this.#parts;
    const kept = {
      state: 'resident',
      cards: [run.sharedGpu],
      keptMb,
      peakMb: gpus.observe(run),
      load: run.load,
      isInChildren: habits.runsScripts(run.session) || undefined,
      canPark: costs.canPark(run.session),
      canRestart: costs.canRestart(run.session),
    } as const;
    return { kind: 'cards-kept', at, container: run.container, kept };
  }

  /** The cell has failed. A process that could not be ended while it waited is reported anew. */
  exhausted(run: SimulatedCellRun, at: number): SchedulerEvent[] {
    const { state, gpus } = this.#parts;
    const { execution, ticket, session, container } = run;
    const repeat = { execution, ticket, neededMb: gpus.peakMb(run) };
    const proc = processInContainer(
      state.hosts[state.executions.slots[execution]!.ranOn]!,
      container,
    );
    const hasWaited = run.isQueued && proc?.state === 'resident';
    const reports = hasWaited ? [this.#reportOn(run, at, proc.keptMb)] : [];
    run.ticket = 0;
    return [...reports, { kind: 'memory-exhausted', at, session, repeat }];
  }

  vacate({ session, container }: VacateGpu, now: number): void {
    const dueAt = now + this.#parts.costs.untilVerifiedMs(session, now);
    this.#moves.set(session, { askedAt: now, dueAt });
    this.#parts.heap.push(
      dueAt,
      SIM_EVENT_PRIORITY.outcome,
      SIM_EVENT_KIND.vacated,
      session,
      container,
    );
  }

  /** The report that a process has left its GPU; undefined if a cell has cancelled the move. */
  vacated(session: number, container: number, at: number): SchedulerEvent | undefined {
    const { state, costs } = this.#parts;
    const move = this.#moves.get(session);
    if (move?.dueAt !== at) return undefined;
    this.#moves.delete(session);
    const { active, lastActiveAt } = state.sessions[session]!;
    const host = state.hosts[state.containers.get(container)?.host ?? -1];
    if (active !== -1 || lastActiveAt > move.askedAt) return undefined;
    if (!hasCudaStarted(host && processInContainer(host, container))) return undefined;
    costs.restarted(session, at);
    return { kind: 'gpu-vacated', at, container };
  }

  #setSpeeds(changed: SimulatedCellRun, now: number): void {
    const { gpus, scheduleEnd } = this.#parts;
    const runs = gpus.runsBeside(changed);
    const speed = gpus.speedOf(runs);
    for (const run of runs) {
      if (now >= run.endAt) continue;
      advanceCellRun(run, now);
      run.rate = run.ownRate * speed;
      scheduleEnd(run);
    }
  }

  #push(at: number, kind: number, { execution, ticket }: SimulatedCellRun): void {
    this.#parts.heap.push(at, SIM_EVENT_PRIORITY.outcome, kind, execution, ticket);
  }
}
