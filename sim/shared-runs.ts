import type { VacateGpu } from '../core/effects.ts';
import type { Event } from '../core/events.ts';
import { hasCuda, processIn } from '../core/state/gpu.ts';
import type { State } from '../core/state/state.ts';
import { KIND, PRIORITY } from './event-kinds.ts';
import type { GpuCosts } from './gpu-costs.ts';
import type { EventHeap } from './heap.ts';
import { progress, type Run } from './run.ts';
import type { SharedGpus } from './shared-gpus.ts';

/** A host reports a running cell's memory this long after the cell's code has begun. */
const OBSERVE_MS = 2_000;

interface Parts {
  readonly state: State;
  readonly heap: EventHeap;
  readonly gpus: SharedGpus;
  readonly costs: GpuCosts;
  /** computes when the run ends at its present speed, and schedules that event */
  readonly scheduleEnd: (run: Run) => void;
}

/** Simulates the course of cells on shared GPUs, and of moves between those GPUs. */
export class SharedRuns {
  readonly #parts: Parts;
  /** by session: when its idle process was asked to leave its GPU, and when it can */
  readonly #moves = new Map<number, { askedAt: number; dueAt: number }>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  warnings(): string[] {
    return this.#parts.gpus.warnings();
  }

  /** Leaves the run's end open until its code starts or resumes, at `rateSince`. */
  awaitCode(run: Run): void {
    run.sharedGpu = this.#parts.state.executions.slots[run.execution]!.sharedDevice;
    run.endAt = Number.POSITIVE_INFINITY;
    run.releaseAt = -1;
    this.#push(run.rateSince, KIND.codeStarted, run);
  }

  codeStarted(run: Run, now: number): void {
    const { gpus, state } = this.#parts;
    // A policy has suspended the cell while its model loaded.
    if (run.endAt <= now) return;
    if (run.doneMs === 0 && !gpus.fits(run)) {
      run.endAt = now;
      this.#push(now + state.config.oomRetryMs, KIND.exhausted, run);
      return;
    }
    gpus.runsBeside(run).add(run);
    this.#setSpeeds(run, now);
    if (run.endAt > now + OBSERVE_MS) this.#push(now + OBSERVE_MS, KIND.observed, run);
  }

  /** Takes the run off its GPU, so that its neighbours speed up. */
  stop(run: Run, now: number): void {
    if (run.sharedGpu !== -1 && this.#parts.gpus.runsBeside(run).delete(run))
      this.#setSpeeds(run, now);
  }

  released(run: Run, now: number): void {
    progress(run, run.endAt);
    this.stop(run, now);
    if (run.keeps !== undefined) run.keeps = this.#parts.gpus.completed(run, run.keeps);
  }

  /** The running cell's memory without its CUDA context. */
  usedMb(run: Run): number {
    return Math.max(0, this.#parts.gpus.peakMb(run) - this.#parts.state.config.gpuContextMb);
  }

  /** The host's report on a running cell; undefined if the cell has stopped meanwhile. */
  observed(run: Run, at: number): Event | undefined {
    const { gpus, costs } = this.#parts;
    if (!gpus.runsBeside(run).has(run)) return undefined;
    const kept = {
      state: 'resident',
      cards: [run.sharedGpu],
      keptMb: gpus.peakMb(run),
      peakMb: gpus.observe(run),
      canPark: costs.canPark(run.session),
      canRestart: costs.canRestart(run.session),
    } as const;
    return { kind: 'cards-kept', at, container: run.container, kept };
  }

  exhausted(run: Run, at: number): Event {
    const { execution, ticket, session } = run;
    const repeat = { execution, ticket, neededMb: this.#parts.gpus.peakMb(run) };
    run.ticket = 0;
    return { kind: 'memory-exhausted', at, session, repeat };
  }

  vacate({ session, container }: VacateGpu, now: number): void {
    const dueAt = now + this.#parts.costs.untilVerifiedMs(session, now);
    this.#moves.set(session, { askedAt: now, dueAt });
    this.#parts.heap.push(dueAt, PRIORITY.outcome, KIND.vacated, session, container);
  }

  /** The report that a process has left its GPU; undefined if a cell has cancelled the move. */
  vacated(session: number, container: number, at: number): Event | undefined {
    const { state, costs } = this.#parts;
    const move = this.#moves.get(session);
    if (move?.dueAt !== at) return undefined;
    this.#moves.delete(session);
    const { active, lastActiveAt } = state.sessions[session]!;
    const host = state.hosts[state.containers.get(container)?.host ?? -1];
    if (active !== -1 || lastActiveAt > move.askedAt) return undefined;
    if (!hasCuda(host && processIn(host, container))) return undefined;
    costs.restarted(session, at);
    return { kind: 'gpu-vacated', at, container };
  }

  #setSpeeds(changed: Run, now: number): void {
    const { gpus, scheduleEnd } = this.#parts;
    const runs = gpus.runsBeside(changed);
    for (const run of runs) {
      if (now >= run.endAt) continue;
      progress(run, now);
      run.rate = run.ownRate * gpus.speedOf(runs.size);
      scheduleEnd(run);
    }
  }

  #push(at: number, kind: number, { execution, ticket }: Run): void {
    this.#parts.heap.push(at, PRIORITY.outcome, kind, execution, ticket);
  }
}
