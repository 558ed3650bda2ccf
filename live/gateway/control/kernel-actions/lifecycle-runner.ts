import { setTimeout as sleep } from 'node:timers/promises';
import type { NbosError } from '../../../../core/errors.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import type { CellEffectRunner } from '../cells/cell-effect-runner.ts';
import type { LogProposalQueue } from '../cells/log-proposal-queue.ts';
import type { CellLogReconciler } from '../cells/log-reconciler.ts';
import type { SaveBeforeMove } from '../cells/save-before-move.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import type { PrewarmPools } from '../hosts/prewarm-pools.ts';
import type { ProvisioningController } from '../hosts/provisioning-controller.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { LifecycleView } from '../kernels/lifecycle/context.ts';
import type {
  LifecycleEffect,
  LifecycleEffectResult,
  LifecycleEvent,
} from '../kernels/lifecycle/events.ts';
import { stepLifecycle } from '../kernels/lifecycle/step.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import type { ArchivedKernels } from './archived-kernels.ts';
import { type HibernationAsker, hibernateOnRequest } from './hibernation-requests.ts';
import { memoryPressureEvents } from './host-memory-pressure.ts';
import type { KernelMessageRouter } from './message-router.ts';

export interface LifecycleRunnerOptions
  extends PickDependencies<'loop' | 'table' | 'links' | 'log' | 'limits' | 'waiters'> {
  hosts: HostRegistry;
  provisioning: ProvisioningController;
  pools: PrewarmPools;
  cells: CellEffectRunner;
  router: KernelMessageRouter;
  delivery: MessageDelivery;
  proposals: LogProposalQueue;
  savedFirst: SaveBeforeMove;
  reconciler: CellLogReconciler;
  archived: ArchivedKernels;
}

const TICK_MS = 1_000;
const RESTARTED = 'kernel-restarted';

/** Feeds events to the state machine in `kernels/lifecycle/`, and performs its effects. */
export class LifecycleRunner {
  readonly #options: LifecycleRunnerOptions;
  readonly #view: LifecycleView;
  /** replicas whose hosts are being asked to end their processes */
  readonly #ending = new Set<ReplicaRecord>();
  /** ids of deleted kernels that the store may still have */
  readonly #unpurged = new Set<string>();
  /** pending requests to remove a replica */
  readonly #discards = new Set<{ host: string }>();
  readonly #timer = new PeriodicTimer(TICK_MS, () => this.tick()).unref();

  constructor(options: LifecycleRunnerOptions) {
    this.#options = options;
    const { hosts, loop, table, pools, limits } = options;
    const core = loop.core.state;
    this.#view = {
      startedMs: Date.now(),
      limits,
      core,
      isUp: (host) => hosts.isUp(host),
      isHeard: (host) => hosts.isHeard(host),
      isRetired: (host) => hosts.isRetired(host),
      hostWithStore: () =>
        hosts.all().find(({ id, hello }) => hosts.isHeard(id) && hello!.store !== 'none')?.id,
      spareHosts: () => options.provisioning.spareHosts,
      numberOf: (host) => hosts.get(host)?.number ?? -1,
      holds: (kernel, container) =>
        table.owners.get(container) === kernel && core.containers.has(container),
      prewarmedOn: (host) => pools.freeOn(host),
      endingOn: (host, since) =>
        [...this.#ending].filter(
          (each) => each.host === host && (each.rest.endingSince ?? since) > since,
        ).length,
    };
  }

  close(): void {
    this.#timer.stop();
  }

  tick(): void {
    const { table, hosts } = this.#options;
    const moment = { view: this.#view, dateMs: Date.now(), now: performance.now() };
    for (const [kernel, event] of memoryPressureEvents([...table], hosts.all(), moment))
      this.step(kernel, event);
    for (const kernel of table) {
      if (kernel.cellQueue.needsReport && kernel.hasLog(this.#view.isUp))
        this.#options.reconciler.requestReport(kernel);
      this.step(kernel, { kind: 'tick' });
    }
  }

  /** @throws NbosError file-unwritable when the list of archived kernels cannot be updated */
  step(kernel: LiveKernel, event: LifecycleEvent): void {
    const { loop, waiters, log } = this.#options;
    const times = { dateMs: Date.now(), now: performance.now(), coreMs: loop.now() };
    waiters.changed();
    for (const effect of stepLifecycle(
      { kernel: kernel.mutable, view: this.#view, effects: [], ...times },
      event,
    ))
      if (effect.outcome === undefined)
        this.#perform(kernel, effect)?.catch((error) =>
          log.error({ err: error, kernel: kernel.id }, `${effect.kind} failed`),
        );
      else this.#follow(kernel, effect, effect.outcome);
    if (event.kind === 'tick' || event.kind === 'restore-ended')
      this.#options.archived.track(kernel);
  }

  /** Resolves once `holds()` is true or the kernel is over, and at the latest after `ms`. */
  until(kernel: LiveKernel, holds: () => boolean, ms?: number, signal?: AbortSignal) {
    return this.#options.waiters.until(() => kernel.isDeletedOrHandedOver || holds(), ms, signal);
  }

  /** See `hibernateOnRequest`. */
  hibernate(kernel: LiveKernel, force: boolean, asker: HibernationAsker = {}): Promise<void> {
    const parts = {
      view: this.#view,
      savedFirst: this.#options.savedFirst,
      step: (event: LifecycleEvent) => this.step(kernel, event),
      until: (holds: () => boolean, ms?: number) => this.until(kernel, holds, ms),
    };
    return hibernateOnRequest(parts, kernel, force, asker);
  }

  /** Performs an effect, and gives its outcome back to the state machine. */
  #follow(kernel: LiveKernel, effect: LifecycleEffect, outcome: LifecycleEffectResult): void {
    const { log } = this.#options;
    const ended = (result: { error?: NbosError; answer?: unknown }): void => {
      if (outcome.kind === 'rest-ended') this.#ending.delete(outcome.replica);
      this.step(kernel, { ...outcome, ...result } as LifecycleEffectResult);
    };
    const failed = (error: NbosError): void => {
      const what = effect.kind === 'ask' ? `${effect.request.t} on ${effect.host}` : effect.kind;
      // Log failed Raft membership changes at debug level: they are retried until they succeed.
      const level = outcome.kind === 'changed' || kernel.isDeletedOrHandedOver ? 'debug' : 'warn';
      log[level]({ err: error, kernel: kernel.id }, `${what} failed`);
      ended({ error });
    };
    if (outcome.kind === 'rest-ended') this.#ending.add(outcome.replica);
    let work: Promise<unknown> | undefined;
    try {
      work = this.#perform(kernel, effect);
    } catch (error) {
      failed(error as NbosError);
      return;
    }
    // Report a synchronous effect's result at once, so that no other event comes between a change
    // to the list of archived kernels and the event that confirms it.
    if (work === undefined) ended({});
    else
      work
        .then((answer) => ended({ answer }), failed)
        .catch((error) => log.error({ err: error, kernel: kernel.id }, `${outcome.kind} failed`));
  }

  #perform(kernel: LiveKernel, effect: LifecycleEffect): Promise<unknown> | undefined {
    const { loop, cells, router, delivery, proposals, archived, log } = this.#options;
    switch (effect.kind) {
      case 'ask':
        return this.#ask(kernel, effect);
      case 'wait':
        return sleep(effect.ms, undefined, { ref: false });
      case 'propose':
        return proposals.commit(kernel, effect.entry);
      case 'save':
        return this.#options.savedFirst.save(kernel, effect.replica);
      case 'tell-core':
        loop.post(effect.event);
        break;
      case 'tell-away':
        loop.post({ kind: 'kernel-away', session: kernel.session, on: !!kernel.life.awaited });
        break;
      case 'note-failure':
        this.#options.hosts.noteFailure(effect.host, effect.why);
        break;
      case 'discard': {
        const { host, member } = effect;
        const isUnknown =
          effect.isUnknown &&
          !kernel.restoring &&
          !this.#options.table.isDisowned(kernel.id, member);
        this.discard(host, kernel.id, member, kernel.life.isDeleted, isUnknown && kernel.hasOneLog);
        proposals.wake(kernel);
        break;
      }
      case 'disown':
        for (const member of effect.members) this.#options.table.disown(kernel.id, member);
        break;
      case 'list':
        archived.add(kernel);
        break;
      case 'update-list':
        archived.update(kernel);
        break;
      case 'unlist':
        archived.strike(kernel);
        break;
      case 'use':
        router.ready(kernel, effect.replica);
        proposals.wake(kernel);
        break;
      case 'place':
        cells.place(effect.run);
        break;
      case 'adopt-run':
        cells.adoptRun(kernel);
        break;
      case 'yield':
        cells.yielded(kernel, effect.cell, effect.attempt);
        break;
      case 'executor-lost':
        cells.lost(kernel, effect.member, false);
        break;
      case 'log-gone':
        cells.logGone(kernel);
        break;
      case 'log-begun':
        cells.logBegun(kernel);
        break;
      case 'restored':
        this.#options.reconciler.restored(kernel, effect.answer);
        break;
      case 'withdraw-cells': {
        const message = 'the kernel was restarted';
        cells.withdraw(kernel, { first: RESTARTED, behind: RESTARTED, message });
        // Without a log, no RESET entry will end the running cell.
        if (kernel.restoring && kernel.running)
          cells.step(kernel, kernel.running, { kind: 'reset' });
        break;
      }
      case 'tell-state':
        delivery.status(kernel, effect.state ?? kernel.state);
        break;
      case 'log':
        log[effect.level]({ kernel: kernel.id }, effect.text);
        break;
      case 'dismiss':
        this.#dismiss(kernel);
        break;
      case 'delete':
        this.#delete(kernel);
    }
    return undefined;
  }

  async #ask(kernel: LiveKernel, { host, request, withinMs }: LifecycleEffect & { kind: 'ask' }) {
    const { links, pools, delivery, savedFirst, provisioning } = this.#options;
    const isStart = request.t === 'start-replica' || request.t === 'restore-replica';
    if (isStart) {
      pools.taken(request.pooled);
      provisioning.rentals?.noteReplica(host, kernel.id);
    }
    const flushed = request.t === 'change-members' && savedFirst.flush(kernel, request.remove);
    if (flushed) await flushed;
    const answer = await links.request(host, request, withinMs);
    if (isStart) delivery.sendReplied(kernel, host);
    return answer;
  }

  /** Removes a replica from its host. With `closed`, also the kernel's copy in the store. */
  discard(host: string, kernel: string, member: number, closed = false, isUnknown = false): void {
    const { links, log, limits, waiters, table } = this.#options;
    const recovered = table.get(kernel)?.meta.recovered;
    const pending = { host };
    this.#discards.add(pending);
    const request = {
      t: 'stop-replica' as const,
      kernel,
      member,
      ...(closed && { closed }),
      ...(isUnknown && { isUnknown }),
      ...(recovered && { recovered }),
    };
    const ask = () => links.request(host, request, limits.startMs);
    ask()
      // Retry once on timeout. After a brief link outage the host sends no new report, which would
      // have shown that the replica is still there.
      .catch((error: NbosError) => (error.code === 'link-timeout' ? ask() : Promise.reject(error)))
      .catch((error) => {
        log.warn({ err: error, kernel, host }, 'a replica was not removed');
        // Another host must delete the store's copy. A host with a full disk has done that, and
        // deletes its log by itself once it has room.
        if (closed && error.code !== 'disk-full') this.#unpurged.add(kernel);
      })
      .finally(() => {
        this.#discards.delete(pending);
        waiters.changed();
      });
  }

  isDiscardingOn(host: string): boolean {
    return [...this.#discards].some((each) => each.host === host);
  }

  /** Has a live host purge the deleted kernels that the store may still have. */
  purgeThrough(host: string): void {
    for (const kernel of this.#unpurged) this.discard(host, kernel, 0, true);
    this.#unpurged.clear();
  }

  #dismiss(kernel: LiveKernel): void {
    const { cells, delivery, router } = this.#options;
    cells.close(kernel, !kernel.restoring);
    delivery.dismiss(kernel);
    router.dismiss(kernel);
  }

  #delete(kernel: LiveKernel): void {
    const { table, cells, delivery, loop, hosts, archived } = this.#options;
    cells.close(kernel);
    const isTold = [...kernel.members.values()].some(({ host }) => hosts.isUp(host));
    if (kernel.life.created && !isTold) this.#unpurged.add(kernel.id);
    this.step(kernel, { kind: 'deleted' });
    delivery.status(kernel, 'dead');
    archived.remove(kernel);
    loop.post({ kind: 'session-closed', session: kernel.session });
    delivery.forget(kernel);
    table.delete(kernel);
  }
}
