import { formatDuration } from '../../../../core/config/duration.ts';
import { totalSuspendedMs } from '../../../../core/state/execution.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { cellOrJobNoun } from '../../../protocol/api/job-types.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import { isInteractive } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { CellEffectRunner } from './cell-effect-runner.ts';
import { isSuspended, schedulerExecutionOf } from './scheduler-queries.ts';

export interface CellLimitEnforcerOptions extends PickDependencies<'loop' | 'table' | 'limits'> {
  cells: CellEffectRunner;
  delivery: MessageDelivery;
}

const POLL_MS = 500;
const BYTES_PER_MB = 1e6;

interface Watched {
  outputBytes: number;
  /** limits that the user was already warned about */
  readonly warned: Set<string>;
  /** performance.now() when the cell was last interrupted for exceeding a limit; 0 if never */
  interruptedAt: number;
}

interface Limit {
  readonly name: 'maxCellMs' | 'idleGpuMs' | 'maxOutputMb' | 'unattendedMs';
  readonly used: number;
  /** describes the limit, to complete "cells may not ..." */
  readonly rule: (max: number) => string;
}

/**
 * Interrupts cells that run too long, hold idle GPUs or produce too much output. The user is warned
 * first. The interrupt is an ordinary one, so variables stay as the cell left them.
 */
export class CellLimitEnforcer {
  readonly #options: CellLimitEnforcerOptions;
  readonly #watched = new WeakMap<GatewayCell, Watched>();
  readonly #timer: PeriodicTimer;
  readonly #startedMs = Date.now();

  constructor(options: CellLimitEnforcerOptions) {
    this.#options = options;
    this.#timer = new PeriodicTimer(POLL_MS, () => this.#poll());
  }

  close(): void {
    this.#timer.stop();
  }

  /** Counts output against the running cell's limit. */
  output({ running }: LiveKernel, bytes: number): void {
    if (running !== undefined) this.#watchedOf(running).outputBytes += bytes;
  }

  #watchedOf(cell: GatewayCell): Watched {
    const known = this.#watched.get(cell);
    if (known !== undefined) return known;
    const watched = { outputBytes: 0, warned: new Set<string>(), interruptedAt: 0 };
    this.#watched.set(cell, watched);
    return watched;
  }

  #poll(): void {
    const { maxCellMs, idleGpuMs, maxOutputMb, unattendedMs } = this.#options.limits;
    if (maxCellMs + idleGpuMs + maxOutputMb + unattendedMs === 0) return;
    for (const kernel of this.#options.table)
      if (kernel.running?.state === 'running') this.#check(kernel, kernel.running);
  }

  #check(kernel: LiveKernel, cell: GatewayCell): void {
    const { limits } = this.#options;
    const watched = this.#watchedOf(cell);
    const { outputBytes } = watched;
    const idleMs = kernel.members.get(cell.executor)?.position?.gpuIdleMs ?? 0;
    const all: Limit[] = [
      {
        name: 'maxCellMs',
        used: this.#ranMs(kernel, cell),
        rule: (ms) => `run for more than ${formatDuration(ms)}`,
      },
      {
        name: 'idleGpuMs',
        used: idleMs,
        rule: (ms) => `hold GPUs for more than ${formatDuration(ms)} without using them`,
      },
      {
        name: 'unattendedMs',
        used: this.#unattendedMs(kernel),
        rule: (ms) => `run for more than ${formatDuration(ms)} without a client`,
      },
      {
        name: 'maxOutputMb',
        used: outputBytes / BYTES_PER_MB,
        rule: (mb) => `put out more than ${mb} MB`,
      },
    ];
    for (const limit of all) {
      const max = limits[limit.name];
      if (max === 0 || limit.used < max * limits.cellWarnShare) continue;
      if (limit.used >= max) this.interrupt(kernel, cell, limit.rule(max));
      else if (!watched.warned.has(limit.name) && isInteractive(cell.submit))
        this.#say(kernel, cell, `will be interrupted soon: cells may not ${limit.rule(max)} here`);
      watched.warned.add(limit.name);
    }
  }

  /**
   * How many ms the kernel has had no client. If the client vanished under an earlier gateway and
   * the time was not stored, this counts from the start of this gateway.
   */
  #unattendedMs({ meta, activity: { lastOpenMs }, clients: { links } }: LiveKernel): number {
    if (links.size > 0) return 0;
    return Date.now() - Math.max(lastOpenMs, meta.detachedAt || this.#startedMs);
  }

  /**
   * How many ms the cell has run, excluding suspensions; 0 while the cell is suspended or its host
   * has not reported. The scheduler knows only the suspensions since this gateway started, whereas
   * the host knows all of them.
   */
  #ranMs({ members }: LiveKernel, cell: GatewayCell): number {
    const { loop } = this.#options;
    const position = members.get(cell.executor)?.position;
    if (position === undefined || position.isSuspended || isSuspended(loop, cell)) return 0;
    const now = loop.now();
    const execution = schedulerExecutionOf(loop, cell);
    const seenMs = execution === undefined ? 0 : totalSuspendedMs(execution, now);
    return now - cell.startedAt - Math.max(seenMs, position.suspendedMs ?? 0);
  }

  /**
   * Interrupts a cell that has exceeded a limit, and tells its user. `rule` describes the limit,
   * and completes the sentence "cells may not ...".
   */
  interrupt(kernel: LiveKernel, cell: GatewayCell, rule: string): void {
    const watched = this.#watchedOf(cell);
    const now = performance.now();
    const isFirst = watched.interruptedAt === 0;
    if (!isFirst && now - watched.interruptedAt < this.#options.limits.interruptAgainMs) return;
    watched.interruptedAt = now;
    const kept = kernel.isJob ? '' : '. Its variables are kept as they are';
    if (isFirst) this.#say(kernel, cell, `is interrupted: cells may not ${rule} here${kept}`);
    this.#options.cells.interrupt(kernel);
  }

  #say(kernel: LiveKernel, cell: GatewayCell, what: string): void {
    const note = buildStreamNote(
      'limit',
      `this ${cellOrJobNoun(kernel.meta)} ${what}.`,
      requestHeaderOf(cell),
      kernel.id,
    );
    this.#options.delivery.broadcast(kernel, note, cell.cell);
  }
}
