import type { SchedulerEffect } from '../effects.ts';
import type { SchedulerEvent } from '../events.ts';
import type { TrackedProcess } from '../state/gpu.ts';
import type { SchedulerState } from '../state/state.ts';

export interface ParkingChange {
  readonly kind: 'park' | 'return';
  readonly host: number;
  readonly session: number;
}

const NONE: readonly ParkingChange[] = [];

/**
 * Notices when idle processes are parked, and when they return to a GPU. No event says so, because
 * the scheduler assumes some parkings, and hosts report the others. Suspended cells are left out.
 */
export class ParkingChangeDetector {
  readonly #state: SchedulerState;
  readonly #parked: WeakSet<TrackedProcess>;

  constructor(state: SchedulerState) {
    this.#state = state;
    const all = state.hosts.flatMap(({ processes }) => processes);
    this.#parked = new WeakSet(all.filter((proc) => this.#isParked(proc)));
  }

  /** Call it after each step of the scheduler. */
  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): readonly ParkingChange[] {
    const { keepsGpus, containers, executions } = this.#state;
    if (!keepsGpus) return NONE;
    const changes: ParkingChange[] = [];
    if (event.kind === 'cards-kept') this.#scan(containers.get(event.container)?.host, changes);
    for (const effect of effects)
      if (effect.kind === 'execute' || effect.kind === 'resume-execution')
        this.#scan(executions.slots[effect.execution]!.ranOn, changes);
    // A cell's neighbours leave before its own process returns.
    return changes.sort((a, b) => a.kind.localeCompare(b.kind));
  }

  #scan(host: number | undefined, changes: ParkingChange[]): void {
    for (const proc of this.#state.hosts[host ?? -1]?.processes ?? []) {
      const { session } = proc;
      // The host may not have carried out a parking that the scheduler has assumed. Only the
      // process's own cell brings it back.
      if (proc.state === 'resident' && !proc.isBusy) continue;
      if (proc.state !== 'parked') {
        if (this.#parked.delete(proc) && proc.state === 'resident')
          changes.push({ kind: 'return', host: host!, session });
      } else if (!this.#parked.has(proc) && this.#isParked(proc)) {
        this.#parked.add(proc);
        changes.push({ kind: 'park', host: host!, session });
      }
    }
  }

  #isParked({ state, session }: TrackedProcess): boolean {
    const { executions, sessions } = this.#state;
    const cell = executions.slots[sessions[session]!.active];
    // The host may still be restoring the process of a cell that has GPUs.
    const isReturning = cell?.state === 'running' && cell.need.gpuMillis > 0;
    const isSuspended = cell?.state === 'suspended' || cell?.state === 'suspending';
    return state === 'parked' && !isReturning && !isSuspended;
  }
}
