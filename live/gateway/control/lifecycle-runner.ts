import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { annotationOf } from '../../log/entries.ts';
import type { Cells } from '../cells/cells.ts';
import type { Proposals } from '../cells/proposals.ts';
import type { SavedFirst } from '../cells/saved-first.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Delivery } from '../delivery/delivery.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { LiveKernel, Member } from '../kernels/kernel.ts';
import type { KernelTable } from '../kernels/table.ts';
import type { LifeEffect, LifeEvent } from '../lifecycle/events.ts';
import type { View } from '../lifecycle/life.ts';
import { whyAwake } from '../lifecycle/status.ts';
import { step } from '../lifecycle/step.ts';
import type { GatewayLimits } from '../limits.ts';
import type { Agents } from '../links.ts';
import type { Pools } from '../replicas/pools.ts';
import type { Replicas } from '../replicas/replicas.ts';
import type { Forgotten } from './forgotten.ts';
import type { Visits } from './visits.ts';

export interface LifecycleRunnerOptions {
  loop: CoreLoop;
  links: Agents;
  hosts: Hosts;
  table: KernelTable;
  pools: Pools;
  replicas: Replicas;
  visits: Visits | undefined;
  cells: Cells;
  delivery: Delivery;
  proposals: Proposals;
  savedFirst: SavedFirst;
  forgotten: Forgotten;
  log: Logger;
  limits: GatewayLimits;
}

const TICK_MS = 1_000;
const RESTARTED = 'kernel-restarted';

/** Gives the state machine in `lifecycle/` its events, and carries out its effects. */
export class LifecycleRunner {
  readonly #options: LifecycleRunnerOptions;
  /** replicas whose process is still ending, with their hosts' answers */
  readonly #ending = new Map<Member, Promise<unknown>>();
  /** by kernel: asks each waiter whether its condition holds */
  readonly #waiters = new Map<LiveKernel, Set<() => void>>();
  readonly #timer = setInterval(() => this.tick(), TICK_MS).unref();
  readonly #startedMs = Date.now();

  constructor(options: LifecycleRunnerOptions) {
    this.#options = options;
  }

  /** All kernels are handed over by now, so nobody waits any longer. */
  close(): void {
    clearInterval(this.#timer);
    for (const kernel of this.#waiters.keys()) this.#askWaiters(kernel);
  }

  tick(): void {
    for (const kernel of this.#options.table) this.step(kernel, { kind: 'tick' });
  }

  /** @throws NbosError file-unwritable when the list of archived kernels cannot be updated */
  step(kernel: LiveKernel, event: LifeEvent): void {
    for (const effect of step(kernel, event, this.#view(kernel))) this.#perform(kernel, effect);
    this.#askWaiters(kernel);
  }

  /** Resolves after the first step that makes `holds` true or ends the kernel, or after `ms`. */
  until(kernel: LiveKernel, holds: () => boolean, ms: number): Promise<void> {
    return new Promise((resolve) => {
      const waiters = this.#waiters.get(kernel) ?? new Set();
      const end = (): void => {
        clearTimeout(timer);
        waiters.delete(ask);
        if (waiters.size === 0) this.#waiters.delete(kernel);
        resolve();
      };
      const ask = (): void => {
        if (kernel.isOver || holds()) end();
      };
      const timer = setTimeout(end, ms);
      this.#waiters.set(kernel, waiters.add(ask));
      ask();
    });
  }

  #askWaiters(kernel: LiveKernel): void {
    for (const ask of this.#waiters.get(kernel) ?? []) ask();
  }

  /**
   * The user wants a kernel to hibernate now. `force`: even if it holds what cannot be brought
   * back. Resolves once the executor's process has ended, and rejects with its host's refusal.
   * @throws NbosError change-refused
   */
  hibernate(kernel: LiveKernel, force: boolean): Promise<unknown> {
    const why = whyAwake(kernel);
    if (why !== '') throw new NbosError('change-refused', why);
    if (kernel.holds !== '' && !force)
      throw new NbosError(
        'change-refused',
        `the kernel holds what sleep would end: ${kernel.holds}`,
        'Ask for it with force (nbos sleep --force) if that may be lost.',
      );
    this.step(kernel, { kind: 'sleep-asked', force });
    const executor = kernel.members.get(kernel.executor);
    return (executor && this.#ending.get(executor)) ?? Promise.resolve();
  }

  #view({ session }: LiveKernel): View {
    const { hosts, loop, limits } = this.#options;
    const { state } = loop.core;
    return {
      dateMs: Date.now(),
      now: performance.now(),
      startedMs: this.#startedMs,
      limits,
      isUp: (host) => hosts.isUp(host),
      isHeard: (host) => hosts.isHeard(host),
      idleGpuMillis: (host) => state.hosts[hosts.get(host)?.number ?? -1]?.idle.gpuMillis ?? -1,
      endingOn: (host, since) =>
        [...this.#ending.keys()].filter(
          (each) => each.host === host && (each.rest.endingSince ?? since) > since,
        ).length,
      isMigrating: () => (state.sessions[session]?.migrations.length ?? 0) > 0,
    };
  }

  #perform(kernel: LiveKernel, effect: LifeEffect): void {
    const { loop, replicas, cells, delivery, forgotten, log } = this.#options;
    const { session } = kernel;
    switch (effect.kind) {
      case 'rest':
        this.#rest(kernel, effect.replica as Member, effect.force);
        break;
      case 'wake':
        this.#wake(kernel, effect.replica as Member);
        break;
      case 'save':
        void this.#save(kernel, effect.replica as Member, effect.op);
        break;
      case 'list':
        this.#list(kernel, effect.op);
        break;
      case 'update-list':
        forgotten.update(kernel);
        break;
      case 'leave-hosts':
        loop.post({ kind: 'kernel-stored', session, on: true });
        for (const member of [...kernel.members.values()]) replicas.leave(kernel, member);
        log.info({ kernel: kernel.id }, 'a kernel that nobody used is in the store only');
        break;
      case 'find-hosts':
        loop.post({ kind: 'kernel-stored', session, on: false });
        break;
      case 'propose-annotation':
        this.#propose(kernel, annotationOf(kernel.meta), { kind: 'annotation-ended' });
        break;
      case 'propose-reset': {
        const { epoch } = effect;
        this.#propose(kernel, { v: 1, type: 'reset', epoch }, { kind: 'reset-committed', epoch });
        break;
      }
      case 'withdraw-cells': {
        const message = 'the kernel was restarted';
        cells.withdraw(kernel, { first: RESTARTED, behind: RESTARTED, message });
        break;
      }
      case 'tell-state':
        delivery.status(kernel, effect.state ?? kernel.state);
        break;
      case 'dismiss':
        this.#dismiss(kernel);
        break;
      case 'delete':
        this.#delete(kernel);
    }
  }

  /** `ended` also follows a refusal, since no later try could change that. */
  #propose(kernel: LiveKernel, entry: Parameters<Proposals['propose']>[1], ended: LifeEvent): void {
    const { proposals, log } = this.#options;
    const refused = (error: NbosError): void => {
      if (!kernel.isOver) log.error({ err: error, kernel: kernel.id }, `${entry.type} was refused`);
      this.step(kernel, ended);
    };
    proposals.propose(kernel, entry, refused, () => this.step(kernel, ended));
  }

  /** Core goes on counting the replica's log, but lets no cell run there. */
  #rest(kernel: LiveKernel, replica: Member, force: boolean): void {
    const { links, replicas, log, limits } = this.#options;
    replicas.recovering(kernel, replica);
    const request = {
      t: 'rest-replica' as const,
      kernel: kernel.id,
      member: replica.member,
      force,
    };
    const answer = links.request(replica.host, request, limits.startMs);
    this.#ending.set(replica, answer);
    const ended = (outcome: 'ended' | 'refused' | 'unknown'): void => {
      this.#ending.delete(replica);
      this.step(kernel, { kind: 'rest-ended', replica, outcome });
    };
    answer.then(
      () => ended('ended'),
      (error: NbosError) => {
        log.warn({ err: error, kernel: kernel.id }, 'a process was not ended');
        ended(error.code === 'link-lost' ? 'unknown' : 'refused');
      },
    );
  }

  #wake(kernel: LiveKernel, replica: Member): void {
    const { replicas, pools, log } = this.#options;
    replicas.wake(kernel, replica, pools.takeOn(replica.host)).catch((error) => {
      log.warn({ err: error, kernel: kernel.id, host: replica.host }, 'a process did not wake');
      this.step(kernel, { kind: 'wake-failed', replica });
    });
  }

  async #save(kernel: LiveKernel, leader: Member, op: number): Promise<void> {
    try {
      const answer = await this.#options.savedFirst.save(kernel, leader);
      if (answer?.checked !== 'read-back')
        throw new NbosError(
          'change-refused',
          `the agent of ${leader.host} does not read the store's copy back`,
          'Upgrade it, so that kernels can be archived.',
        );
      this.step(kernel, { kind: 'read-back', op });
    } catch (error) {
      this.#notArchived(kernel, op, error);
    }
  }

  #list(kernel: LiveKernel, op: number): void {
    try {
      this.#options.forgotten.add(kernel);
    } catch (error) {
      this.#notArchived(kernel, op, error);
      return;
    }
    this.step(kernel, { kind: 'listed', op });
  }

  #notArchived(kernel: LiveKernel, op: number, error: unknown): void {
    this.#options.log.warn({ err: error, kernel: kernel.id }, 'a kernel stays on its hosts');
    this.step(kernel, { kind: 'archiving-failed', op });
  }

  #dismiss(kernel: LiveKernel): void {
    const { cells, delivery } = this.#options;
    cells.close(kernel, !kernel.restoring);
    delivery.status(kernel, 'dead');
    for (const link of [...kernel.links]) delivery.detach(kernel, link);
    kernel.positions.clear();
    kernel.asked.clear();
    kernel.held.length = 0;
    kernel.pendingInput = undefined;
  }

  #delete(kernel: LiveKernel): void {
    const { table, cells, delivery, loop, replicas, visits, forgotten } = this.#options;
    cells.close(kernel);
    kernel.isDeleted = true;
    delivery.status(kernel, 'dead');
    replicas.deleted(kernel);
    forgotten.remove(kernel);
    loop.post({ kind: 'session-closed', session: kernel.session });
    visits?.closed(kernel);
    delivery.forget(kernel);
    table.delete(kernel);
  }
}
