import { chooseGpus, sharesGpu } from '../gpus/choice.ts';
import { awaitsOwnGpu, homeOf } from '../gpus/own-gpu.ts';
import { candidatesOfCell } from '../sharing/candidates.ts';
import { memoryRules } from '../sharing/need.ts';
import type { Offer } from '../sharing/offers.ts';
import { readyOffer, wantsOtherHost } from '../sharing/start.ts';
import type { Execution } from '../state/execution.ts';
import { hasCuda, processIn } from '../state/gpu.ts';
import { devicesAreFree, type Host } from '../state/host.ts';
import { allocate, allocateShared, holdDevices, isReservedAgainst } from '../state/ledger.ts';
import { markHost } from '../state/marks.ts';
import { fitsIn } from '../state/resources.ts';
import { gpuUseOf, type Session } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { awaitsPinned, chooseExecutor } from './election.ts';
import { gpusToResume } from './suspension.ts';

/** Finds GPUs for a new or a suspended cell on the hosts of its kernel, and lends them. */

/** GPUs that a cell can have now. */
export interface Loan {
  readonly replica: number;
  readonly host: Host;
  /** bit set of the GPUs; 0 lets the ledger choose */
  readonly devices: number;
  /** the part of the GPU's memory that the cell claims; without it, the cell claims all */
  readonly offer?: Offer;
}

/** What a waiting cell can do now. With neither field, the cell waits on. */
export interface Prospect {
  readonly loan?: Loan | undefined;
  /** the hosts to which the kernel should rather migrate: any, or only one that has changed */
  readonly migratesTo?: 'any' | 'changed' | undefined;
}

const WAIT: Prospect = {};
const MIGRATE: Prospect = { migratesTo: 'changed' };

/**
 * Finds GPUs for a waiting cell, or advises a migration. The caller must pass a loan of whole GPUs
 * to `lend`, because the search may already have unbooked them from the cell's process.
 */
export function prospectOf(state: State, session: Session, cell: Execution): Prospect {
  const isSuspended = cell.state === 'suspended';
  if (isSuspended && !mayResume(state, cell)) return WAIT;
  const candidates = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : undefined;
  if (!candidates?.length)
    return isSuspended ? formerGpus(state, cell) : wholeGpus(state, session, cell);
  const offer = readyOffer(state, cell, candidates);
  const migrates = !isSuspended && wantsOtherHost(state, cell, candidates, offer);
  return { loan: offer && loanOf(offer), migratesTo: migrates ? 'any' : undefined };
}

export function lend(state: State, cell: Execution, { host, devices, offer }: Loan): void {
  if (offer === undefined) {
    allocate(state, cell, host, devices);
    return;
  }
  const { gpu, proc } = offer.candidate;
  allocateShared(state, cell, host, gpu, offer.claim);
  if (cell.state === 'suspended') return;
  if (offer.isOverflow || (offer.endsOthers && !hasCuda(proc))) host.overflowedAt = state.now;
  memoryRules(state).started?.(gpuUseOf(state.sessions[cell.session]!));
}

function loanOf(offer: Offer): Loan {
  const { replica, host, gpu } = offer.candidate;
  return { replica, host, devices: 1 << gpu, offer };
}

/** A suspended cell also resumes on a host that is being drained. */
function mayResume({ now, hosts }: State, { turn, isOverQuota, ranOn }: Execution): boolean {
  return now >= turn!.refusedUntil && !isOverQuota && !hosts[ranOn]!.isSuspect;
}

function wholeGpus(state: State, session: Session, cell: Execution): Prospect {
  const home = homeOf(state, session, cell);
  if (!home && (awaitsOwnGpu(state, session, cell) || awaitsPinned(state, session, cell)))
    return WAIT;
  const replica = home ? session.lastReplica : chooseExecutor(state, session, cell);
  if (replica === -1) {
    // Wait for a replica's process to restart: that is faster than starting one on another host.
    const isRecovering = session.replicas.some(({ state: at }) => at === 'recovering');
    return state.policy.migrates && !isRecovering ? MIGRATE : WAIT;
  }
  const { host: id, container } = session.replicas[replica]!;
  const host = state.hosts[id]!;
  const devices = home?.devices ?? chooseGpus(state, host, container, cell);
  return { loan: { replica, host, devices } };
}

/** The whole GPUs on which a suspended cell ran, if they are free. */
function formerGpus(state: State, cell: Execution): Prospect {
  const { need, container, id, replica } = cell;
  const { devices } = cell.turn!;
  const host = state.hosts[cell.ranOn]!;
  if (isReservedAgainst(state, host, need, id)) return WAIT;
  const proc = processIn(host, container);
  if (proc !== undefined && proc.held !== 0) {
    // GPUs are still booked for the paused process, because a heartbeat reported it on them. Free
    // them, so that they can be allocated to the cell.
    holdDevices(state, host, host.heldDevices & ~proc.held);
    markHost(state, host.id);
  }
  const fits =
    fitsIn(need, host.idle) &&
    devicesAreFree(host, need.gpuMillis, devices) &&
    (gpusToResume(state, cell) & ~devices & ~host.freeDevices) === 0;
  return fits ? { loan: { replica, host, devices } } : WAIT;
}
