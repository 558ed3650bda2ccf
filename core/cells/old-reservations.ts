import { holdsGpus } from '../fair-share/time-slices.ts';
import { endExecutionReservations, reserveForExecution } from '../hosts/reservations.ts';
import type { Execution } from '../state/execution.ts';
import { devicesIn, type Gpu } from '../state/gpu.ts';
import { devicesOf, type Host } from '../state/host.ts';
import { markHost } from '../state/marks.ts';
import { fact, type State } from '../state/state.ts';
import type { Preemption } from './old-victims.ts';

/**
 * What one pass of preemption keeps for each waiting cell. A site that shares GPUs reserves GPUs,
 * whether a cell needs all of their memory or a part. A site that does not reserves hosts.
 */
export class Reservations {
  readonly gpus = new Map<Gpu, Execution>();
  readonly hosts = new Map<Host, Execution>();
  /** The hosts with any reservation. Two cells that gather GPUs on one host could deadlock. */
  readonly affectedHosts = new Set<Host>();
  /** The cells for which a suspension is under way. They keep their reservations. */
  readonly served = new Set<Execution>();
  /** The GPUs that the previous pass reserved, by the id of the cell. */
  readonly #earlier = new Map<number, { host: Host; gpu: Gpu }[]>();
  readonly #state: State;
  readonly #waiting: readonly Execution[];

  constructor(state: State, waiting: readonly Execution[]) {
    this.#state = state;
    this.#waiting = waiting;
    for (const cell of waiting)
      for (const id of cell.reserved)
        if (this.#beingFreed(id) !== 0) this.#keep(cell, state.hosts[id]!);
    if (!state.sharesGpus || state.reservedGpus === 0) return;
    for (const host of state.up.map((id) => state.hosts[id]!)) {
      for (const gpu of host.gpus) {
        const { reservedFor: id } = gpu;
        if (id !== -1) this.#earlier.set(id, [...(this.#earlier.get(id) ?? []), { host, gpu }]);
      }
      for (const gpu of devicesIn(this.#beingFreed(host.id))) {
        const cell = waiting.find(({ id }) => id === host.gpus[gpu]!.reservedFor);
        if (cell !== undefined) this.#keep(cell, host);
      }
    }
  }

  /** The host's GPUs whose cells are being suspended, as a bit set. */
  #beingFreed(host: number): number {
    let gpus = 0;
    for (const each of this.#state.runs!.on(host))
      if (each.state === 'suspending' && holdsGpus(each)) gpus |= devicesOf(each);
    return gpus;
  }

  #keep(cell: Execution, host: Host): void {
    this.served.add(cell);
    this.affectedHosts.add(host);
    if (host.reservedFor === cell.id) this.hosts.set(host, cell);
    for (const gpu of host.gpus) if (gpu.reservedFor === cell.id) this.gpus.set(gpu, cell);
  }

  /** Keeps the GPUs that the previous pass reserved for the cell, unless another has taken them. */
  renew(cell: Execution): void {
    for (const { host, gpu } of this.#earlier.get(cell.id) ?? []) {
      if (this.gpus.has(gpu)) continue;
      this.gpus.set(gpu, cell);
      this.affectedHosts.add(host);
    }
  }

  add(cell: Execution, { host, gpus, victims }: Preemption, isWhole: boolean): void {
    this.affectedHosts.add(host);
    if (this.#state.sharesGpus || !isWhole) {
      for (const gpu of devicesIn(gpus)) this.gpus.set(host.gpus[gpu]!, cell);
      return;
    }
    this.hosts.set(host, cell);
    for (const { claim, sharedDevice } of victims)
      if (claim !== undefined) this.gpus.set(host.gpus[sharedDevice]!, cell);
  }

  /** Replaces the reservations of the previous pass. */
  apply(): void {
    const state = this.#state;
    for (const cell of this.#waiting)
      if (cell.reserved.some((id) => this.hosts.get(state.hosts[id]!) !== cell))
        endExecutionReservations(state, cell);
    for (const [host, cell] of this.hosts) {
      if (host.reservedFor === cell.id) continue;
      reserveForExecution(state, host, cell);
      markHost(state, host.id);
      fact(state, 'keep', host.id, cell.session, cell.cell, cell.need.gpuMillis, '');
    }
    if (this.gpus.size + state.reservedGpus === 0) return;
    state.reservedGpus = this.gpus.size;
    for (const id of [...state.up, ...state.draining])
      for (const gpu of state.hosts[id]!.gpus) {
        const claimant = this.gpus.get(gpu)?.id ?? -1;
        if (gpu.reservedFor !== claimant) markHost(state, id);
        gpu.reservedFor = claimant;
      }
  }
}
