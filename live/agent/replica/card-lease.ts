import { parseObject } from '../../jupyter/fields.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import {
  type KernelMeta,
  type StartEntry,
  type SubmitEntry,
  usualNeed,
} from '../../log/entries.ts';
import type { CellRun } from '../kernel/runtime.ts';
import type { CardKeeper, KeeperOf } from './card-keeper.ts';
import type { Ticks } from './ticks.ts';

export interface LeaseOf extends Omit<KeeperOf, 'changes' | 'verifier'> {
  readonly keeper: CardKeeper;
  readonly ticks: Ticks;
}

/** Why a cell cannot run here now. `gpus`: how many it needs, if it was given too few. */
export type NoLease =
  | { readonly type: 'yield'; readonly gpus?: number }
  | { readonly type: 'abort'; readonly reason: 'rejected'; readonly message: string };

const MILLIS_A_GPU = 1_000;
const MB = 2 ** 20;
const YIELD: NoLease = { type: 'yield' };
const RETRY_MS = 100;

/** One cell's GPU lease: acquires the GPUs, and moves the process and its variables onto them. */
export class CardLease {
  readonly #of: LeaseOf;
  readonly #start: StartEntry;
  readonly #submit: SubmitEntry;
  #devices: readonly number[] | undefined;
  #isOver = false;
  /** The cell uses variables on the process's GPUs without leasing them. */
  #borrows = false;
  #preparing: Promise<unknown> | undefined;

  constructor(of: LeaseOf, start: StartEntry, submit: SubmitEntry) {
    this.#of = of;
    this.#start = start;
    this.#submit = submit;
  }

  get isTaken(): boolean {
    return this.#devices !== undefined;
  }

  /** Undefined once the cell can run. Rejects when the process ends, or none can be started. */
  async take(): Promise<NoLease | undefined> {
    const { keeper, process } = this.#of;
    if (keeper.work !== undefined) await keeper.work.then(() => process.inStep());
    const refusal = (await this.#lacksCards()) ?? (await this.#book());
    if (refusal !== undefined || this.#isOver) return refusal ?? YIELD;
    const preparing = this.#prepare(this.#devices!).finally(() => {
      process.lend(undefined);
      this.#preparing = undefined;
      this.bind();
    });
    this.#preparing = preparing.catch(() => undefined);
    return preparing;
  }

  /** Releases the GPUs, but not before any load of variables onto them has ended. */
  release(): void {
    this.#isOver = true;
    const release = (): void => this.#of.devices.release(this.#start.cell);
    if (this.#preparing === undefined) release();
    else void this.#preparing.then(release);
  }

  /** Binds the process to these GPUs if CUDA has started in it, since it then cannot use others. */
  bind(): void {
    const { process, devices } = this.#of;
    if (['on', 'broken'].includes(process.cuda.state)) devices.bind(this.#devices ?? []);
  }

  /** The GPU parameters that the helper gets with the cell. */
  forCell(): Pick<CellRun, 'devices' | 'cards'> {
    const { devices, keeper, limits, table } = this.#of;
    const { devices: shown, ...spare } = devices.shown(this.#devices ?? []);
    const notes = keeper.takeNotes();
    if (devices.open === undefined && notes.length === 0) return { devices: shown };
    // A visiting kernel's process ends with its cell.
    const later = table.log.meta?.visits ? {} : { syncBytes: limits.gpuSyncMb * MB };
    const copyBytes = devices.copyMb * Math.max(1, shown.length) * MB;
    const { saveAfterMs } = keeper;
    return { devices: shown, cards: { ...spare, ...later, copyBytes, saveAfterMs, notes } };
  }

  /** Yields a cell that uses variables on more GPUs than it was given, so that it gets more. */
  async #lacksCards(): Promise<NoLease | undefined> {
    const { process, devices } = this.#of;
    const [booked, kept] = [this.#start.devices.length, devices.kept()];
    if (!process.hasWaiting && booked >= (kept?.cards.length ?? 0)) return undefined;
    const { code, silent, store_history } = parseObject(bytesOf(this.#submit.content)) ?? {};
    const gpus = await process.use(async ({ cards }) => (await cards?.needs(String(code))) ?? 0);
    if (gpus <= booked) return undefined;
    // Such requests come from extensions, not from the user, and never get GPUs.
    if (silent !== true && store_history !== false) return { type: 'yield', gpus };
    this.#borrows = true;
    return undefined;
  }

  async #book(): Promise<NoLease | undefined> {
    const { devices, now, limits, ticks, table } = this.#of;
    const { cell, devices: booked } = this.#start;
    const { gpuMillis, vramMb } = needOf(this.#submit, booked.length, table.log.meta);
    const asked = { shared: gpuMillis < MILLIS_A_GPU, vramMb: vramMb / Math.max(1, booked.length) };
    const from = now();
    // Wait a little: the END of the previous cell on these GPUs may not have reached this host.
    let until = from + limits.devicesMs;
    while (!this.#isOver) {
      if (this.#of.keeper.work !== undefined) await this.#of.keeper.work;
      if (this.#isOver) break;
      const taken = devices.take(cell, booked, asked);
      if (typeof taken !== 'string') {
        this.#devices = taken;
        return undefined;
      }
      if (taken === 'restart-process') {
        const refusal = await this.#rebuild();
        if (refusal !== undefined) return refusal;
        continue;
      }
      if (devices.awaitsOthers())
        until = Math.min(now() + limits.devicesMs, from + limits.gpuGiveWayMs);
      if (taken === 'unknown-device' || now() >= until) break;
      await ticks.wait(0);
    }
    return YIELD;
  }

  /** Replaces a process that is bound to other GPUs than the cell's, or refuses the cell. */
  async #rebuild(): Promise<NoLease | undefined> {
    const { keeper, process, devices } = this.#of;
    await keeper.flushAndVerify();
    const own = devices.kept()?.cards.length ?? 0;
    if (this.#isOver) return YIELD;
    if (keeper.held !== '' && own >= this.#start.devices.length) {
      // Waiting helps, unless the card has failed.
      if (!devices.hasDeadCard()) return YIELD;
      keeper.replace('its GPU has failed');
    } else if (keeper.held !== '' && own > 0)
      return rejected(
        `CUDA has started with ${own} GPU in this kernel, and a new process for more would lose ` +
          `${keeper.held}. Delete that in a cell that begins with "# nbos: gpus=${own}"`,
      );
    else process.restart();
    await process.inStep();
    return undefined;
  }

  async #prepare(ids: readonly number[]): Promise<NoLease | undefined> {
    const { devices, process, keeper } = this.#of;
    if (!(await this.#open(ids))) return YIELD;
    if (this.#borrows && devices.kept()?.state === 'parked')
      return rejected('it uses variables on a GPU, which is lent to another notebook');
    if (ids.length === 0) return undefined;
    const { generation } = process;
    const shown = devices.shown(ids);
    process.lend({ ...shown, open: async (pid) => devices.open?.(pid, ids) });
    if (devices.kept()?.state === 'parked') {
      if (!(await devices.fits(ids)))
        return rejected(
          'another program holds so much memory of its GPU that the variables of this kernel do ' +
            'not fit. They are kept: run the cell again later',
        );
      const { state } = await keeper.checkpoint('restored', (cuda, limitMs) =>
        cuda.restore(shown, devices.pairs(ids), limitMs),
      );
      if (state === 'done') devices.restored(ids);
      else if (state === 'refused') return YIELD;
    }
    const isDoubtful = process.cuda.state === 'doubtful';
    if (isDoubtful && !(await process.use(async ({ cards }) => cards?.finds(shown)))) {
      await keeper.flushAndVerify();
      if (keeper.held === '') process.restart();
      else
        keeper.note(
          'CUDA has started without a GPU in this kernel, and only a new process can find one. ' +
            `That would lose ${keeper.held}. Delete it, and the next cell has its GPU.`,
        );
    }
    await process.inStep();
    return process.generation === generation || (await this.#open(ids)) ? undefined : YIELD;
  }

  /** Lets the process use these devices and no others. False when that fails for too long. */
  async #open(ids: readonly number[]): Promise<boolean> {
    const { devices, process, ticks, limits, now, log, kernel } = this.#of;
    if (devices.open === undefined) return true;
    for (const until = now() + limits.devicesMs; !this.#isOver; ) {
      try {
        const { generation, pid, state } = process;
        await devices.open(pid, ids);
        const wasUp = state === 'ready' || state === 'behind';
        if (wasUp && generation === process.generation) return true;
      } catch (error) {
        log.warn({ kernel, err: error }, 'devices were not opened');
      }
      if (now() >= until) break;
      await ticks.wait(RETRY_MS);
      // If the process has died, wait for its replacement.
      await process.inStep();
    }
    return false;
  }
}

/** A cell that got more GPUs than it asked for uses its kernel's usual share, or whole GPUs. */
function needOf({ need }: SubmitEntry, booked: number, meta: KernelMeta | undefined) {
  if (Math.ceil(need.gpuMillis / MILLIS_A_GPU) >= booked) return need;
  const usual = meta && usualNeed(meta);
  const isUsual = usual !== undefined && Math.ceil(usual.gpuMillis / MILLIS_A_GPU) === booked;
  return isUsual ? usual : { gpuMillis: booked * MILLIS_A_GPU, vramMb: 0 };
}

function rejected(why: string): NoLease {
  return { type: 'abort', reason: 'rejected', message: `The cell did not run: ${why}.` };
}
