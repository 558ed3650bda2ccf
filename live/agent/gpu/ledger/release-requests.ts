import type { HandoverPlan } from '../../../../core/allocation/handover.ts';
import type { GpuHandoverReport } from '../../../../core/state/idle-gpu-state.ts';
import type { KernelGpuUsage } from './lease-and-usage-records.ts';

/** How a process is asked to give way. `trim` empties its cache. */
export type GpuReleaseAction = 'trim' | 'park' | 'restart';

const NO_WORK: GpuHandoverReport = { process: 'kept', parkings: 0, restarts: 0 };

/** The pending requests that processes give way, and a tally of what they did for each kernel. */
export class GpuReleaseRequests {
  /** by kernel: a pending request to free its GPUs, and the kernel that made the request */
  readonly #wanted = new Map<string, { way: GpuReleaseAction; by: string }>();
  /** by asker: the running kernel for which that asker keeps a GPU's reserve free */
  readonly #reserves = new Map<string, string>();
  /**
   * By kernel id: how many other processes were moved off their GPUs for the kernel's next cell,
   * and whether the kernel's own process was restored or rebuilt.
   */
  readonly #work = new Map<string, GpuHandoverReport>();

  ask(kernel: string, way: GpuReleaseAction, by: string): void {
    this.#wanted.set(kernel, { way, by });
  }

  /**
   * Asks other kernels to free GPU memory for the kernel `by`: to empty their caches, park or end.
   * Skips steps that must wait for earlier ones, so the caller plans again until none is left.
   */
  perform(by: string, steps: HandoverPlan<KernelGpuUsage>['steps']): void {
    const trims = steps.filter(({ kind }) => kind === 'trim');
    for (const { of } of trims) this.ask(of.kernel, 'trim', by);
    if (trims.length > 0) return;
    let awaitsHostMemory = false;
    for (const { kind, of } of steps) {
      if (kind !== 'park' && kind !== 'end') continue;
      if ((kind === 'park' && awaitsHostMemory) || this.#wanted.get(of.kernel)?.by === by) return;
      awaitsHostMemory ||= of.state === 'parked';
      this.ask(of.kernel, kind === 'park' ? 'park' : 'restart', by);
    }
  }

  /** Counts the parkings that `asker` requests for a GPU's reserve with this kernel's cell. */
  keepsReserveFor(asker: string, kernel: string): void {
    this.#reserves.set(asker, kernel);
  }

  note(kernel: string, work: Partial<GpuHandoverReport>): void {
    this.#work.set(kernel, { ...(this.#work.get(kernel) ?? NO_WORK), ...work });
  }

  /**
   * If the kernel was asked to free its GPUs, clears the request, counts the parking or restart for
   * the requesting kernel and returns true.
   */
  gaveWay(kernel: string, how: 'parkings' | 'restarts'): boolean {
    const by = this.#wanted.get(kernel)?.by;
    const running = this.#reserves.get(by ?? '');
    const counted = running === undefined ? how : 'reserveParkings';
    const owner = running ?? by;
    if (owner !== undefined)
      this.note(owner, { [counted]: (this.#work.get(owner)?.[counted] ?? 0) + 1 });
    return this.#wanted.delete(kernel);
  }

  /**
   * Returns and resets the tally of process moves and restarts that were needed to give the
   * kernel's cell its GPUs.
   */
  workFor(kernel: string): GpuHandoverReport {
    const work = this.#work.get(kernel) ?? NO_WORK;
    this.#work.delete(kernel);
    return work;
  }

  /** Cancels this kernel's requests that other processes free their GPUs. */
  withdraw(kernel: string): void {
    for (const [other, { by }] of this.#wanted) if (by === kernel) this.#wanted.delete(other);
  }

  /** How the kernel's process has been asked to free its GPUs; undefined if it has not. */
  wayOut(kernel: string): GpuReleaseAction | undefined {
    return this.#wanted.get(kernel)?.way;
  }

  dropRequest(kernel: string): void {
    this.#wanted.delete(kernel);
  }

  /** The kernels that were asked to free GPUs for this kernel's cell, and how each is to do so. */
  askedBy(kernel: string): { kernel: string; way: GpuReleaseAction }[] {
    const asked = [...this.#wanted].filter(([, { by }]) => by === kernel);
    return asked.map(([other, { way }]) => ({ kernel: other, way }));
  }

  forget(kernel: string): void {
    this.withdraw(kernel);
    this.#work.delete(kernel);
    for (const [asker, running] of this.#reserves)
      if (running === kernel) this.#reserves.delete(asker);
  }
}
