import * as assert from 'uvu/assert';
import type { Effect } from '../../core/effects.ts';
import type { Event, EventKind } from '../../core/events.ts';
import type { Execution } from '../../core/state/execution.ts';
import { bitsOf, devicesIn, isOnGpu } from '../../core/state/gpu.ts';
import { devicesOf, type Host } from '../../core/state/host.ts';
import type { State } from '../../core/state/state.ts';

/** Faults and orders after which the scheduler may have to give up a preemption. */
const UPSETS: ReadonlySet<EventKind> = new Set([
  'container-failed',
  'container-lost',
  'device-excluded',
  'drain-requested',
  'host-lost',
  'host-suspected',
  'kernel-away',
  'move-requested',
  'replica-recovering',
  'session-limited',
  'suspension-refused',
]);

interface Suspension {
  readonly victim: number;
  /** False while the victim may yet end by itself, so that nobody is suspended. */
  isParked: boolean;
  readonly claimant: Execution;
  /** The claimant's id and the start of its wait. The scheduler reuses its records. */
  readonly id: number;
  readonly since: number;
  readonly host: number;
  readonly gpus: number;
  readonly at: number;
  /** The size of each process on the host, as the scheduler knew it then. */
  readonly sizesMb: ReadonlyMap<number, number>;
}

function isStart(effect: Effect) {
  return effect.kind === 'execute' || effect.kind === 'resume-execution';
}

function isFullerThanKnown(
  { processes }: Host,
  sizesMb: Suspension['sizesMb'],
  started: readonly number[],
): boolean {
  const mayBeInTheWay = processes.some(
    (each) => isOnGpu(each) && !started.includes(each.session) && (each.isBusy || !each.canRestart),
  );
  return (
    mayBeInTheWay && processes.some((each) => each.keptMb > (sizesMb.get(each.container) ?? 0))
  );
}

/**
 * Checks that a suspension serves the cell that it was made for: until that cell has started, no
 * other cell starts or resumes on the freed GPUs. A fault excuses that, and so does a
 * process that turns out to be larger than was known. Use one instance for each scheduler.
 */
export class SuspensionsServe {
  #open: Suspension[] = [];
  #wasUpset = false;

  /** Call after each step of the scheduler. Throws if the property is violated. */
  after(state: State, event: Event, effects: readonly Effect[]): void {
    this.#wasUpset ||=
      UPSETS.has(event.kind) || (event.kind === 'timer' && event.timer === 'policy');
    if (event.kind === 'execution-parked')
      for (const each of this.#open) each.isParked ||= each.victim === event.execution;
    if (event.kind === 'execution-released')
      this.#open = this.#open.filter((each) => each.isParked || each.victim !== event.execution);
    if (state.inBatch) return;
    const started = effects.flatMap((each) => (isStart(each) ? each.session : []));
    this.#open = this.#open.filter(
      ({ claimant, id, since, host, sizesMb }) =>
        !this.#wasUpset &&
        state.hosts[host]!.state === 'up' &&
        !isFullerThanKnown(state.hosts[host]!, sizesMb, started) &&
        claimant.id === id &&
        claimant.waitingSince === since &&
        !claimant.isOverQuota,
    );
    this.#wasUpset = false;
    for (const effect of effects)
      if (isStart(effect)) this.#started(state.executions.slots[effect.execution]!, state.now);
      else if (effect.kind === 'park-execution')
        this.#suspended(state, state.executions.slots[effect.execution]!);
  }

  #suspended(state: State, victim: Execution): void {
    const host = state.hosts[victim.ranOn]!;
    const gpus = devicesOf(victim);
    const ids = [host.reservedFor, ...devicesIn(gpus).map((gpu) => host.gpus[gpu]?.reservedFor)];
    // There is none if the claimant has found other GPUs in the same step.
    const [claimant] = state.queue.select(({ id }) => ids.includes(id));
    if (claimant === undefined) return;
    const { id, waitingSince: since } = claimant;
    const reserved = devicesIn(gpus).filter(
      (gpu) => host.reservedFor === id || host.gpus[gpu]?.reservedFor === id,
    );
    const sizesMb = new Map(host.processes.map((each) => [each.container, each.keptMb]));
    this.#open.push({
      victim: victim.slot,
      isParked: false,
      sizesMb,
      claimant,
      id,
      since,
      host: host.id,
      gpus: bitsOf(reserved),
      at: state.now,
    });
  }

  #started(cell: Execution, now: number): void {
    for (const { claimant, host, gpus, at } of this.#open)
      assert.ok(
        cell.ranOn !== host || (devicesOf(cell) & gpus) === 0,
        `at ${now}, session ${cell.session} took a GPU of host ${host} that a suspension at ${at} freed for session ${claimant.session}`,
      );
  }
}
