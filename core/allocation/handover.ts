import {
  availableGpuMb,
  cudaContextMbOf,
  occupiedMb,
  occupiesGpu,
  UNALLOCATABLE_GPU_MB,
} from '../gpus/memory-booking.ts';
import { byTerminationLoss } from '../gpus/process-termination-order.ts';
import { sharedPolicy } from '../policies/shared.ts';
import {
  type GpuMemoryDemand,
  type GpuProcess,
  type HostGpusAndProcesses,
  hasCudaStarted,
  isShareable,
  type MemoryClaim,
} from '../state/gpu.ts';
import { evictionMethod, parkedProcessesToEnd } from './eviction-methods.ts';

/**
 * Plans the handover of GPUs to a cell. The scheduler calls `planHandover` with its own records and
 * assumes the result, the simulator prices the steps, and a host's agent calls it with what the
 * driver shows and performs the steps.
 */

/**
 * - `trim`: empty the cache of the process's GPU library
 * - `copy`: copy unsaved values from the GPU to host memory
 * - `park`: move the process's whole GPU state to host memory
 * - `save`: write the copied values to disk
 * - `end`: end the process
 * - `restore`: move a parked process back onto GPUs
 * - `load`: load the kernel's saved GPU values, if it has any, into a process without CUDA
 *
 * `copy` and `save` do nothing for a process whose state is saved.
 */
export type HandoverStepKind = 'trim' | 'copy' | 'park' | 'save' | 'end' | 'restore' | 'load';

export interface HandoverStep<P> {
  readonly kind: HandoverStepKind;
  readonly of: P;
}

/** A parked process writes last, so that no neighbour waits for the disk. */
const TO_PARK: readonly HandoverStepKind[] = ['copy', 'park', 'save'];
const TO_END: readonly HandoverStepKind[] = ['copy', 'save', 'end'];

/** A host as `planHandover` needs it. */
export interface HandoverHostView<P> extends HostGpusAndProcesses<P> {
  /** host memory that parked processes may fill; -1 if the host cannot park */
  readonly parkedBudgetMb: number;
  /** whether a parked process can be restored on other GPUs */
  readonly parkedMoves: boolean;
  /** sorts the processes that could give way on a shared GPU; by default the longest idle first */
  readonly order?: ((a: P, b: P) => number) | undefined;
}

function demandOf(
  { gpus }: HostGpusAndProcesses,
  own: GpuProcess,
  gpu: number,
  { needMb, spareMb }: MemoryClaim,
): GpuMemoryDemand {
  const wantedMb = needMb + spareMb || -Infinity;
  // A resident process never waits for idle ones, because two could wait for each other.
  if (occupiesGpu(own, gpu)) return { wantedMb, neededMb: needMb || -Infinity, minMb: -Infinity };
  const minMb = own.state === 'parked' ? own.keptMb : Math.max(needMb, cudaContextMbOf(gpus[gpu]!));
  // A restore cannot ask for more room, and destroys the process if it finds too little.
  const neededMb = Math.max(needMb, minMb + (own.state === 'parked' ? UNALLOCATABLE_GPU_MB : 0));
  return { wantedMb: Math.max(wantedMb, neededMb), neededMb, minMb };
}

export interface HandoverPlan<P> {
  /**
   * Each process takes its steps in order, and different processes work in parallel. `restore` and
   * `load` wait until every `trim`, `park` and `end` is done.
   */
  readonly steps: readonly HandoverStep<P>[];
  /** the processes that keep the cell from starting; if there are any, perform no step */
  readonly blockers: readonly P[];
  /** true if the steps free less than the claim needs. Without blockers, a cell starts anyway. */
  readonly isShort: boolean;
}

/**
 * Returns the steps that let a cell of the process `own` start on the GPUs `cards`. Without a
 * `claim`, all other processes must leave those GPUs. With one, the cell shares the first GPU, and
 * idle processes give way only until the claim fits: by the cheapest step, in the host's order.
 */
export function planHandover<P extends GpuProcess>(
  host: HandoverHostView<P>,
  own: P,
  gpus: readonly number[],
  claim?: MemoryClaim,
): HandoverPlan<P> {
  const plan = new HandoverBuilder(host, own);
  const isSameCount = own.cards.length === gpus.length;
  const isHome = isSameCount && gpus.every((gpu) => own.cards.includes(gpu));
  const canMove = isSameCount && own.state === 'parked' && host.parkedMoves;
  const survives = hasCudaStarted(own) && (isHome || canMove);
  if (hasCudaStarted(own) && !survives) plan.end(own);
  if (claim !== undefined && isShareable(host.gpus[gpus[0]!])) plan.makeRoom(gpus[0]!, claim);
  else for (const gpu of gpus) plan.clear(gpu);
  if (!survives) plan.steps.push({ kind: 'load', of: own });
  else if (own.state === 'parked') plan.steps.push({ kind: 'restore', of: own });
  return { steps: plan.steps, blockers: plan.blockers, isShort: plan.isShort };
}

/**
 * Whether a failed allocation of the process `own` should wait in the queue: other cells hold the
 * memory, and `needMb` fits without them. After a turn that was not enough, only running cells are
 * waited for. Of two waiting cells that cannot be parked, one thus fails and frees the other.
 */
export function shouldQueueFailedAllocation<P extends GpuProcess>(
  host: HandoverHostView<P>,
  own: P,
  gpu: number,
  needMb: number,
  hasQueued: boolean,
): boolean {
  const cells = host.processes.filter(
    (each) => each !== own && occupiesGpu(each, gpu) && (each.claim !== undefined || each.isBusy),
  );
  if (!cells.some(({ claim }) => !hasQueued || claim !== undefined)) return false;
  const processes = host.processes.filter((each) => !cells.includes(each));
  return !planHandover({ ...host, processes }, own, [gpu], { needMb, spareMb: 0 }).isShort;
}

/** A handover while it is planned. It changes no process. */
class HandoverBuilder<P extends GpuProcess> {
  readonly steps: HandoverStep<P>[] = [];
  readonly blockers: P[] = [];
  isShort = false;
  readonly #host: HandoverHostView<P>;
  readonly #own: P;

  constructor(host: HandoverHostView<P>, own: P) {
    this.#host = host;
    this.#own = own;
  }

  end(proc: P): void {
    for (const kind of TO_END) this.steps.push({ kind, of: proc });
  }

  clear(gpu: number): void {
    for (const other of this.#remainingOn(gpu))
      if (!this.#evict(other, this.#host.parkedBudgetMb, true)) this.blockers.push(other);
  }

  makeRoom(gpu: number, claim: MemoryClaim): void {
    const host = this.#host;
    const { wantedMb, neededMb, minMb } = demandOf(host, this.#own, gpu, claim);
    let freeMb = availableGpuMb(host, gpu, this.#own);
    if (freeMb >= wantedMb) return;
    const others = this.#remainingOn(gpu).sort(host.order ?? sharedPolicy.giveWay);
    for (const other of others) if (freeMb < wantedMb) freeMb += this.#trim(other);
    const restMb = (other: P): number => occupiedMb(other) - this.#trimmedMb(other);
    const budgetMb = host.parkedBudgetMb - this.#swapReserveMb();
    for (const other of others)
      if (freeMb < wantedMb && this.#evict(other, budgetMb, false)) freeMb += restMb(other);
    // A healthy process ends only for memory that the cell is known to need.
    for (const other of others.sort(byTerminationLoss))
      if (freeMb < neededMb && !this.#leaves(other) && this.#evict(other, budgetMb, true))
        freeMb += restMb(other);
    if (freeMb >= neededMb) return;
    this.isShort = true;
    // A cell that is alone on the GPU starts anyway: waiting frees no memory of outside programs.
    const staying = this.#remainingOn(gpu).filter((each) => occupiedMb(each) > 0);
    if (freeMb < minMb || staying.some((each) => each.claim !== undefined))
      this.blockers.push(...staying);
  }

  /** Empties the cache of an idle process, and returns the memory that this frees. */
  #trim(proc: P): number {
    if (proc.claim === undefined && proc.cacheMb) this.steps.push({ kind: 'trim', of: proc });
    return this.#trimmedMb(proc);
  }

  #trimmedMb(proc: P): number {
    return proc.cacheMb && this.#has('trim', proc) ? proc.cacheMb : 0;
  }

  /**
   * While two processes swap, both are in host memory. Newcomers leave room for that, or else
   * every later swap would have to end a process.
   */
  #swapReserveMb(): number {
    const parked = this.#parked();
    if (parked.includes(this.#own)) return 0;
    return Math.max(0, ...parked.map((each) => (each.canRestart ? each.keptMb : 0)));
  }

  /** Adds the steps that take a process off its GPUs. Returns false if it has to stay. */
  #evict(proc: P, budgetMb: number, mayEnd: boolean): boolean {
    if (proc.claim !== undefined) return false;
    const isEndable = (each: P): boolean => mayEnd && !each.isBusy && each !== this.#own;
    const parked = this.#parked();
    const trimmedMb = [proc, ...parked].reduce((sum, each) => sum + this.#trimmedMb(each), 0);
    const displaced = parkedProcessesToEnd(proc, parked, budgetMb + trimmedMb, isEndable);
    const way = evictionMethod(proc, displaced !== undefined);
    if (way === 'park') {
      for (const each of displaced!) this.end(each);
      for (const kind of TO_PARK) this.steps.push({ kind, of: proc });
    } else if (way === 'restart' && isEndable(proc)) this.end(proc);
    else return false;
    return true;
  }

  #remainingOn(gpu: number): P[] {
    return this.#host.processes.filter(
      (each) =>
        each !== this.#own &&
        occupiesGpu(each, gpu) &&
        !this.#leaves(each) &&
        !this.blockers.includes(each),
    );
  }

  /** The processes that are in host memory after the steps so far. */
  #parked(): P[] {
    return this.#host.processes.filter(
      (each) => (each.state === 'parked' || this.#has('park', each)) && !this.#has('end', each),
    );
  }

  #leaves(proc: P): boolean {
    return this.#has('park', proc) || this.#has('end', proc);
  }

  #has(kind: HandoverStepKind, proc: P): boolean {
    return this.steps.some((step) => step.of === proc && step.kind === kind);
  }
}
