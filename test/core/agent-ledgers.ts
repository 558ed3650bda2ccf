import * as assert from 'uvu/assert';
import type { Config } from '../../core/config/options.ts';
import type { ExecuteCell, SchedulerEffect } from '../../core/effects.ts';
import type { ExecutionReleased, SchedulerEvent } from '../../core/events.ts';
import { deviceIdsInBits } from '../../core/state/gpu.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { HostGpuLedger } from '../../live/agent/gpu/ledger/host-gpu-ledger.ts';
import type { SimulationObserver } from '../../sim/engine.ts';
import { handoverWorkOf } from '../../sim/gpu-handover-times.ts';

/**
 * Gives every run of a simulation to the ledger that a host's agent keeps. That ledger must grant
 * the cell its devices, and park and restart as many processes as the scheduler has assumed.
 */
export class AgentLedgers implements SimulationObserver {
  #state: SchedulerState | undefined;
  readonly #config: Config;
  readonly #hosts = new Map<number, HostGpuLedger>();
  readonly #runs = new Map<number, ExecuteCell>();
  /** by session: the process that ran its last cell */
  readonly #last = new Map<number, ExecuteCell>();

  constructor(config: Config) {
    this.#config = config;
  }

  watch(state: SchedulerState): void {
    this.#state = state;
  }

  before(): void {}

  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (event.kind === 'execution-released') this.#released(event);
    for (const effect of effects)
      if (effect.kind === 'execute') this.#execute(effect);
      else if (effect.kind === 'stop-container')
        this.#ledgerOf(effect).forget(`${effect.container}`);
      else if (effect.kind === 'reply') assert.is(effect.status, 'completed');
  }

  #ledgerOf({ host }: { host: number }): HostGpuLedger {
    const { gpusPerHost, gpuContextMb: contextMb, parkedMb, parkedMoves: moves } = this.#config;
    const memory = { memoryMb: [], contextMb, parkedMb, moves };
    if (!this.#hosts.has(host)) this.#hosts.set(host, new HostGpuLedger(gpusPerHost, memory));
    return this.#hosts.get(host)!;
  }

  #execute(run: ExecuteCell): void {
    const gpus = this.#ledgerOf(run);
    const kernel = `${run.container}`;
    const name = `session ${run.session} cell ${run.cell}`;
    const allocated = deviceIdsInBits(run.devices);
    // A real agent does not know of GPUs that are set aside for a move, and may use them.
    const awaited = this.#state!.executions.slots.filter(
      ({ state, host }) => state === 'container-wait' && host === run.host,
    );
    gpus.avoid(
      awaited.flatMap(({ devices }) => deviceIdsInBits(devices)),
      [],
    );
    let taken = gpus.take(kernel, run.cell, allocated);
    for (; typeof taken === 'string'; taken = gpus.take(kernel, run.cell, allocated)) {
      if (taken === 'restart-process') gpus.unbind(kernel);
      else this.#giveWay(gpus, kernel, name);
    }
    assert.equal(taken.toSorted(), allocated, `${name}: the agent chose other cards`);
    if (allocated.length > 0 && gpus.keptBy(kernel)?.state === 'parked')
      gpus.restored(kernel, taken);
    const { parkings, restarts } = gpus.requests.workFor(kernel);
    const work = handoverWorkOf(run.cards!);
    const assumed = [work?.parkings ?? 0, work?.restarts ?? 0];
    assert.equal([parkings, restarts], assumed, `${name}: parkings and restarts`);
    gpus.bind(kernel, taken);
    this.#runs.set(run.execution, run);
  }

  #giveWay(gpus: HostGpuLedger, kernel: string, name: string): void {
    const asked = gpus.requests.askedBy(kernel);
    assert.ok(asked.length > 0, `${name}: the agent would yield`);
    for (const { kernel: other, way } of asked) {
      const runs = [...this.#runs.values()].some((run) => `${run.container}` === other);
      assert.not.ok(runs, `${name}: a process must give way while its cell runs`);
      if (way === 'park') gpus.parked(other);
      else gpus.unbind(other);
    }
  }

  #released({ execution, keeps }: ExecutionReleased): void {
    const run = this.#runs.get(execution)!;
    const gpus = this.#ledgerOf(run);
    const kernel = `${run.container}`;
    this.#runs.delete(execution);
    if (keeps !== undefined) gpus.describe(kernel, keeps);
    gpus.release(kernel, run.cell);
    const last = this.#last.get(run.session) ?? run;
    // An agent replaces a process that holds GPU memory once another replica runs a cell.
    if (last.container !== run.container) this.#ledgerOf(last).unbind(`${last.container}`);
    this.#last.set(run.session, run);
  }
}
