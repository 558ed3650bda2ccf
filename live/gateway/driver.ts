import type { Effect, StartContainer, StopContainer } from '../../core/effects.ts';
import type { Event } from '../../core/events.ts';
import type { Cells } from './cells/cells.ts';
import type { Visits } from './control/visits.ts';
import type { CoreLoop } from './core-loop.ts';
import type { Hosts } from './hosts/hosts.ts';
import type { Provisioning } from './hosts/provisioning.ts';
import { lossOf } from './hosts/unfit-gpus.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import type { KernelTable } from './kernels/table.ts';
import type { Pools } from './replicas/pools.ts';
import type { Replicas } from './replicas/replicas.ts';

export interface DriverOptions {
  loop: CoreLoop;
  hosts: Hosts;
  provisioning: Provisioning;
  replicas: Replicas;
  cells: Cells;
  table: KernelTable;
  pools: Pools;
  /** where containers are for cells, not for kernels */
  visits: Visits | undefined;
}

/** Has core's effects performed by those whose business they are, in order. */
export class Driver {
  readonly #options: DriverOptions;
  /** kernel of each container, also after core has closed its session */
  readonly #kernels = new Map<number, LiveKernel>();

  constructor(options: DriverOptions) {
    this.#options = options;
  }

  /** A container that was there before core was. */
  adopted(container: number, kernel: LiveKernel): void {
    this.#kernels.set(container, kernel);
  }

  perform(event: Event, effects: readonly Effect[]): void {
    const { loop, provisioning, cells, visits } = this.#options;
    if (event.kind === 'execution-released' || event.kind === 'execution-failed')
      visits?.served(event.execution);
    const started = new Set<number>();
    for (const effect of effects) {
      switch (effect.kind) {
        case 'execute':
          (visits ?? cells).execute(effect);
          break;
        case 'abort':
          cells.aborted(effect, this.#lossOf(event));
          break;
        case 'reply':
          cells.replied(effect);
          break;
        case 'start-container':
          if (effect.session === -1) this.#options.pools.start(effect);
          else if (visits !== undefined) visits.start(effect);
          else if (!started.has(effect.session)) {
            started.add(effect.session);
            this.#start(effect.session, effects);
          }
          break;
        case 'stop-container':
          if (visits === undefined) this.#stop(effect);
          else visits.stop(effect);
          break;
        case 'join-replica': {
          const kernel = this.#options.table.bySession(effect.session);
          if (kernel !== undefined) this.#options.replicas.join(kernel, effect);
          break;
        }
        case 'set-timer':
          loop.setTimer(effect.timer, effect.key, effect.at);
          break;
        case 'provision-host':
          provisioning.wanted(effect.host);
          break;
        case 'release-host':
          provisioning.released(effect.host);
          break;
        default: // rates, suspensions and checkpoints are not asked for by policies that run here
      }
    }
    if (event.kind === 'session-closed') this.#forgetLost(event.session);
  }

  /** Core never stops a container that it has lost, which would keep its kernel in memory. */
  #forgetLost(session: number): void {
    const { containers } = this.#options.loop.core.state;
    for (const [container, kernel] of this.#kernels)
      if (kernel.session === session && !containers.has(container)) this.#kernels.delete(container);
  }

  /** What the event has taken from a cell, '' for its host. */
  #lossOf(event: Event): string {
    if (event.kind !== 'device-excluded') return '';
    const host = this.#options.hosts.byNumber(event.host);
    return host === undefined ? '' : lossOf(host, event.device);
  }

  /** All containers of the session that this step starts: the first replicas know of each other. */
  #start(session: number, effects: readonly Effect[]): void {
    const kernel = this.#options.table.bySession(session);
    const own = effects.filter(
      (effect): effect is StartContainer =>
        effect.kind === 'start-container' && effect.session === session,
    );
    if (kernel === undefined || kernel.isOver) {
      for (const { container } of own)
        this.#options.loop.post({ kind: 'container-failed', container });
      return;
    }
    for (const { container } of own) this.#kernels.set(container, kernel);
    // Effects are the books' own: copies outlive the step.
    this.#options.replicas.start(
      kernel,
      own.map((effect) => ({ ...effect })),
    );
  }

  #stop(effect: StopContainer): void {
    const kernel = this.#kernels.get(effect.container);
    if (kernel === undefined) {
      this.#options.pools.stop(effect);
      return;
    }
    this.#kernels.delete(effect.container);
    this.#options.replicas.stop(kernel, effect);
  }
}
