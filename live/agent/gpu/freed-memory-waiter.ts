import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { finishesWithin } from '../../../util/async/with-timeout.ts';
import type { AgentLimits } from '../limits.ts';
import type { GpuAccessControl, GpuConsumer } from './access-control-types.ts';

type Limits = Pick<AgentLimits, 'gpuContextMb' | 'gpuFreeMs'>;

const POLL_MS = 50;

/** Delays a lease until the previous process has really freed the GPUs' memory. */
export class FreedMemoryWaiter {
  readonly #access: GpuAccessControl | undefined;
  readonly #limits: Limits;
  /**
   * By GPU id: the previous processes, and when they have ended or moved their state off the GPU.
   */
  readonly #leaving = new Map<number, { users: GpuConsumer[]; ended: Promise<unknown> }>();
  /** By GPU id: resolves when the exiting processes that may have used the GPU have ended. */
  readonly #exits = new Map<number, Promise<unknown>>();
  /** Lowest memory use seen on each device: the baseline of a display or the driver itself. */
  readonly #emptyMb: number[] = [];
  #first: Promise<unknown> | undefined;

  constructor(access: GpuAccessControl | undefined, limits: Limits) {
    this.#access = access;
    this.#limits = limits;
  }

  expect(
    devices: readonly number[],
    users: readonly GpuConsumer[],
    ended?: Promise<unknown>,
  ): void {
    for (const id of devices) {
      const before = this.#leaving.get(id);
      this.#leaving.set(id, {
        users: [...(before?.users ?? []), ...users],
        ended: Promise.allSettled([before?.ended, ended]),
      });
    }
  }

  /**
   * Makes the next lease of these GPUs wait for a process to exit (`ended`), but not for memory use
   * to fall, because the process may never have used them.
   */
  expectExit(devices: readonly number[], ended?: Promise<unknown>): void {
    for (const id of devices) {
      const exit = Promise.allSettled([this.#exits.get(id), ended]).then(() => {
        if (this.#exits.get(id) === exit) this.#exits.delete(id);
      });
      this.#exits.set(id, exit);
    }
  }

  /**
   * Waits until the previous processes have left the GPUs. On a GPU that the kernel does not share
   * (`isAlone`), also waits until the driver has freed their memory. Where the driver's processes
   * cannot be identified, waits for the GPU's total to fall to the kernel's `ownMb`.
   * @throws NbosError gpu-lease-failed
   */
  async wait(devices: readonly number[], isAlone: (id: number) => boolean, ownMb: number) {
    this.#first ??= this.#read();
    await this.#first;
    const { gpuFreeMs, gpuContextMb } = this.#limits;
    const until = performance.now() + gpuFreeMs;
    for (const id of devices) {
      const exit = this.#exits.get(id);
      if (exit !== undefined && !(await finishesWithin(exit, gpuFreeMs))) this.#exits.delete(id);
      const leaving = this.#leaving.get(id);
      if (leaving === undefined) continue;
      await finishesWithin(leaving.ended, gpuFreeMs);
      const excessMb = async (): Promise<number> =>
        (await this.#access?.leftMb?.(id, leaving.users).catch(() => undefined)) ??
        ((await this.#read())[id] ?? 0) - (this.#emptyMb[id] ?? 0) - ownMb;
      let excess = isAlone(id) ? await excessMb() : 0;
      for (; excess > gpuContextMb / 2 && performance.now() < until; excess = await excessMb())
        await sleep(POLL_MS);
      // Do not wait for this GPU again. Any memory still in use belongs to a process outside
      // NotebookOS, which the GPU health checks report.
      if (this.#leaving.get(id) === leaving) this.#leaving.delete(id);
      if (excess <= gpuContextMb / 2) continue;
      // Raise the baseline, or every later handover would wait for that memory too.
      this.#emptyMb[id] = (this.#emptyMb[id] ?? 0) + excess;
      throw new NbosError(
        'gpu-lease-failed',
        `GPU ${id} still has ${excess} MB in use, ${gpuFreeMs} ms after its last kernel left`,
        '`nvidia-smi` shows which process holds the memory.',
      );
    }
  }

  /** Whether each device has `mb` free, as far as the driver reports. */
  async hasRoom(devices: readonly number[], mb: number): Promise<boolean> {
    const free = (await this.#access?.freeMb?.().catch(() => undefined)) ?? [];
    return devices.every((id) => (free[id] ?? Number.POSITIVE_INFINITY) >= mb);
  }

  async #read(): Promise<readonly (number | undefined)[]> {
    const used = (await this.#access?.usedMb?.().catch(() => undefined)) ?? [];
    for (const [id, mb] of used.entries())
      if (mb !== undefined) this.#emptyMb[id] = Math.min(this.#emptyMb[id] ?? mb, mb);
    return used;
  }
}
