import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { NEIGHBOUR_CELL_WAIT_MS } from '../../core/gpus/memory-booking.ts';
import type { Nomination } from '../../core/state/cell-plan-types.ts';
import { type Execution, hasRunInProgress } from '../../core/state/execution.ts';
import { isOnGpu, processInContainer } from '../../core/state/gpu.ts';
import { leasedDeviceBits } from '../../core/state/host.ts';
import { canKernelRunCell, isReplicaAvailable } from '../../core/state/session.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { Excuses } from './excuses.ts';

interface Suspension {
  readonly claimant: Execution;
  /** The claimant's id and the start of its wait. The scheduler reuses its records. */
  readonly id: number;
  readonly since: number;
  readonly nomination: Nomination;
  readonly at: number;
  /** Whether a host has already refused a suspension for this wait. */
  readonly isRetry: boolean;
  /** The size of each process on the host, as the scheduler knew it then. */
  readonly sizesMb: ReadonlyMap<number, number>;
  readonly parked: Set<number>;
  /** The host's reason, by the victim's ticket. */
  readonly refused: Map<number, string>;
  /** The cells that already had their GPUs on the host then, and only waited for a container. */
  readonly allocated: ReadonlySet<number>;
}

/** The reasons for which a cell may not start although others were suspended for it. */
const EXCUSES = {
  'its host or GPU has failed, or is drained': ({ hosts }, { nomination: { plan, gpus } }) => {
    const { state, isSuspect, excludedDevices } = hosts[plan.host]!;
    return state !== 'up' || isSuspect || (excludedDevices & gpus) !== 0;
  },
  'its kernel or quota no longer lets it run there': ({ sessions }, { claimant, nomination }) => {
    const session = sessions[claimant.session]!;
    const isIntact =
      canKernelRunCell(session) &&
      session.replicas.every((_, at) => isReplicaAvailable(session, at));
    return (
      claimant.isOverQuota === true ||
      !isIntact ||
      nomination.plan.replica >= session.replicas.length
    );
  },
  "a victim's code had not begun, and its host is asked again": (_state, { refused }) =>
    refused.size > 0 && refused.values().every((why) => why === 'busy'),
  'its host has refused to suspend a victim': (_state, { refused }) => refused.size > 0,
  'a victim has ended before it was parked': (_state, { nomination, parked }) =>
    parked.size < nomination.victims.length,
  'a long cell without GPUs keeps its process there': ({ now, hosts, runs }, { nomination }) =>
    runs!.on(nomination.plan.host).some(({ need, container, executedAt, ranOn }) => {
      // Not `held`: a victim that resumes in the same step leases these GPUs and clears it.
      const proc = processInContainer(hosts[ranOn]!, container);
      const isThere = proc !== undefined && isOnGpu(proc) && (proc.devices & nomination.gpus) !== 0;
      const isLong = now - executedAt >= NEIGHBOUR_CELL_WAIT_MS;
      return need.gpuMillis === 0 && isThere && isLong;
    }),
  'a process is larger than was known': ({ hosts }, { nomination, sizesMb }) =>
    hosts[nomination.plan.host]!.processes.some(
      // A parked process counts wherever it was, since all share the host's memory for parking.
      ({ container, keptMb, devices, state }) =>
        keptMb > (sizesMb.get(container) ?? 0) &&
        ((devices & nomination.gpus) !== 0 || state === 'parked'),
    ),
} satisfies Record<string, (state: SchedulerState, suspension: Suspension) => boolean>;

/** How often each excuse may apply in 100 suspensions, over all runs of this process. */
const excuses = new Excuses<keyof typeof EXCUSES>({
  'its host or GPU has failed, or is drained': 2,
  'its kernel or quota no longer lets it run there': 10,
  "a victim's code had not begun, and its host is asked again": 40,
  'its host has refused to suspend a victim': 45,
  'a victim has ended before it was parked': 1,
  'a long cell without GPUs keeps its process there': 0.5,
  'a process is larger than was known': 0.5,
});
let suspensions = 0;

export function checkSuspensionExcuses(): void {
  excuses.check(suspensions, 'suspensions');
}

/**
 * Checks that a suspension serves the cell that it was made for: that cell keeps its nomination
 * until it starts, and no other cell takes the reserved GPUs. Use one instance for each scheduler.
 */
export class SuspensionsServe {
  #open: Suspension[] = [];
  /** A busy victim is asked again every second, so the caps count one refusal for each wait. */
  readonly #refusedWaits = new Set<string>();

  /** Call after each step of the scheduler. Throws if the property is violated. */
  after(state: SchedulerState, event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (event.kind === 'execution-parked' || event.kind === 'suspension-refused')
      for (const { nomination, parked, refused } of this.#open) {
        if (!nomination.victims.includes(event.ticket)) continue;
        if (event.kind === 'execution-parked') parked.add(event.ticket);
        else refused.set(event.ticket, event.why);
      }
    if (state.inBatch) return;
    for (const { id, since, refused } of this.#open)
      if (refused.size > 0) this.#refusedWaits.add(`${id} ${since}`);
    this.#open = this.#open.filter((each) => isOpen(state, each));
    for (const effect of effects)
      if (effect.kind === 'execute' || effect.kind === 'resume-execution')
        this.#started(state.executions.slots[effect.execution]!, state.now);
    for (const claimant of state.nominees) {
      const { id, waitingSince: since } = claimant;
      const nomination = claimant.nomination!;
      if (!nomination.isDue || this.#open.some((each) => each.nomination === nomination)) continue;
      const { processes } = state.hosts[nomination.plan.host]!;
      const sizesMb = new Map(processes.map((each) => [each.container, each.keptMb]));
      const allocated = state.executions.slots.filter(
        (each) => each.state === 'container-wait' && each.host === nomination.plan.host,
      );
      const isRetry = this.#refusedWaits.has(`${id} ${since}`);
      if (!isRetry) suspensions++;
      this.#open.push({
        claimant,
        id,
        since,
        nomination,
        at: state.now,
        isRetry,
        sizesMb,
        parked: new Set(),
        refused: new Map(),
        allocated: new Set(allocated.map((each) => each.id)),
      });
    }
  }

  #started(cell: Execution, now: number): void {
    for (const { claimant, nomination, at, allocated } of this.#open)
      assert.ok(
        !hasRunInProgress(cell) ||
          allocated.has(cell.id) ||
          cell.ranOn !== nomination.plan.host ||
          (leasedDeviceBits(cell) & nomination.gpus) === 0,
        `at ${now}, session ${cell.session} took a GPU that a suspension at ${at} freed for session ${claimant.session}`,
      );
  }
}

/** False once the claimant has started or gone. Throws if it lost its plan without an excuse. */
function isOpen(state: SchedulerState, suspension: Suspension): boolean {
  const { claimant, id, since, nomination, at } = suspension;
  if (claimant.id !== id || claimant.waitingSince !== since) return false;
  if (claimant.nomination === nomination) return true;
  if (suspension.isRetry && suspension.refused.size > 0) return false;
  assert.ok(
    excuses.applies(
      Object.fromEntries(
        Object.entries(EXCUSES).map(([name, holds]) => [name, holds(state, suspension)]),
      ),
    ),
    `at ${state.now}, session ${claimant.session} lost the GPUs that a suspension at ${at} freed for it`,
  );
  return false;
}
