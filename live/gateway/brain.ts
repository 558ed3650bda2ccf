import type { Logger } from 'pino';
import type { Config } from '../../core/config/options.ts';
import type { Effect } from '../../core/effects.ts';
import type { Event } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { Core } from '../../core/scheduler.ts';
import type { Patience } from '../log/patience.ts';
import type { AgentHello, AgentNotice } from '../wire/messages.ts';
import { CellLimits } from './cells/cell-limits.ts';
import { Cells } from './cells/cells.ts';
import { Intake } from './cells/intake.ts';
import { Proposals } from './cells/proposals.ts';
import { SavedFirst } from './cells/saved-first.ts';
import { WaitNotices } from './cells/wait-notices.ts';
import { Forgotten, type ForgottenFile } from './control/forgotten.ts';
import { Kernels } from './control/kernels.ts';
import { LifecycleRunner } from './control/lifecycle-runner.ts';
import { Router } from './control/router.ts';
import { Visits } from './control/visits.ts';
import { WithoutProcess } from './control/without-process.ts';
import { CoreLoop } from './core-loop.ts';
import { Delivery } from './delivery/delivery.ts';
import { Driver } from './driver.ts';
import { Drains } from './hosts/drains.ts';
import { type HostEvents, Hosts } from './hosts/hosts.ts';
import type { KnownHosts, Provisioner } from './hosts/provisioner.ts';
import { Provisioning } from './hosts/provisioning.ts';
import { Silence } from './hosts/silence.ts';
import type { LiveKernel, Member } from './kernels/kernel.ts';
import type { Locate } from './kernels/notebook.ts';
import type { KernelSpecs } from './kernels/service.ts';
import { KernelTable } from './kernels/table.ts';
import { type GatewayLimits, patienceOf } from './limits.ts';
import type { Agents } from './links.ts';
import { Notices } from './notices.ts';
import { Quotas, type QuotasOptions } from './quotas.ts';
import { RecoverKernel } from './recovery/recover-kernel.ts';
import { Recovery } from './recovery/recovery.ts';
import { Pools } from './replicas/pools.ts';
import { Reconciler } from './replicas/reconcile.ts';
import { Replicas, type ReplicasOptions } from './replicas/replicas.ts';
import { Restorer } from './replicas/restore-kernel.ts';

export interface BrainOptions {
  policy: Policy;
  config: Config;
  links: Agents;
  log: Logger;
  limits: GatewayLimits;
  /** how hosts come and go; undefined where they are as many as they are */
  provisioner?: ((hosts: KnownHosts) => Provisioner) | undefined;
  /** ids of the hosts that belong to the system, in order */
  hosts: readonly string[];
  specs: () => Promise<KernelSpecs>;
  locate: Locate;
  defaultGpus: number;
  clock: () => number;
  /** The scheduler has failed: nothing is decided any more. Another brain must take over. */
  onBroken: (error: unknown) => void;
  /** public keys of hosts that were shut out */
  revoked: () => readonly string[];
  /** what outlives the gateway; nothing when left out */
  files?: { quotas?: QuotasOptions['file']; forgotten?: ForgottenFile } | undefined;
  /** made once the parts are there, and before anything happens */
  witness?: ((brain: Brain) => Partial<Witness>) | undefined;
}

/** Is told what is worth writing down, as it happens. */
export interface Witness {
  /** core has taken an event; its effects are about to be performed */
  readonly observers: readonly ((event: Event, effects: readonly Effect[]) => void)[];
  /** a kernel has a number, or another name, from now on */
  named(kernel: LiveKernel): void;
  /** a kernel was shut down */
  removed(kernel: string): void;
  /** these hosts are out of service now */
  drained(hosts: readonly string[]): void;
}

const NOBODY: Witness = {
  observers: [],
  named: () => undefined,
  removed: () => undefined,
  drained: () => undefined,
};

/**
 * Everything between the links to agents and the Jupyter API, without a socket or a file of its
 * own: the parts, joined. `start` begins; hellos and notices of agents come in through `hello` and
 * `notice`, clients through `kernels`.
 */
export class Brain {
  readonly loop: CoreLoop;
  readonly table: KernelTable;
  readonly hosts: Hosts;
  readonly drains: Drains;
  readonly provisioning: Provisioning;
  readonly kernels: Kernels;
  readonly recovery: Recovery;
  readonly recover: RecoverKernel;
  readonly delivery: Delivery;
  readonly waiting: WaitNotices;
  readonly config: Config;
  readonly limits: GatewayLimits;
  draining = false;
  moveEveryCell = false;
  readonly #cells: Cells;
  readonly #cellLimits: CellLimits;
  readonly #driver: Driver;
  readonly #replicas: Replicas;
  readonly #notices: Notices;
  readonly #visits: Visits | undefined;
  readonly #forgotten: Forgotten;
  readonly quotas: Quotas;
  readonly lifecycle: LifecycleRunner;
  readonly #witness: Witness;

  constructor(options: BrainOptions) {
    const { links, log, limits, config, specs } = options;
    [this.config, this.limits] = [config, limits];
    const table = new KernelTable((id) => this.#witness.removed(id));
    this.table = table;
    const loop = new CoreLoop({
      ...{ core: Core.create(config, options.policy), clock: options.clock, log },
      perform: (event, effects) => this.#perform(event, effects, log),
      onBroken: options.onBroken,
    });
    this.loop = loop;
    this.quotas = new Quotas({ table, limits, log, file: options.files?.quotas });
    const hosts = new Hosts({
      ...{ ...limits, loop, links, log },
      expected: options.hosts,
      monotone: () => performance.now(),
      revoked: options.revoked,
      events: this.#hostEvents(patienceOf(limits)),
    });
    this.hosts = hosts;
    this.drains = new Drains(loop, (ids) => this.#witness.drained(ids));
    this.provisioning = this.#forHosts(options);
    const { startMs, restoreMs, changeMs } = limits;
    const pools = new Pools({ loop, hosts, links, specs, log, startMs });
    const ofCells = this.#forCells(options);
    this.#cells = ofCells.cells;
    this.delivery = ofCells.delivery;
    this.waiting = ofCells.waiting;
    this.#cellLimits = ofCells.cellLimits;
    const onNamed = (kernel: LiveKernel): void => this.#witness.named(kernel);
    const parts = { ...ofCells, loop, links, log, table, hosts, pools, onNamed };
    const reconciler = new Reconciler({ ...parts, isHeard: (host) => hosts.isHeard(host) });
    const onBegun = (kernel: LiveKernel): void => {
      this.#forgotten.strike(kernel);
      this.lifecycle.step(kernel, { kind: 'restored' });
    };
    const restorer = new Restorer({ ...parts, reconciler, restoreMs, onBegun });
    const replicas = this.#forReplicas({ ...parts, restorer, startMs, changeMs }, parts);
    this.#replicas = replicas;
    const all = { ...parts, reconciler, restorer, replicas, startMs };
    const visits = options.policy.container === 'session' ? undefined : new Visits(all);
    this.#visits = visits;
    const forgotten = new Forgotten({ loop, table, log, onNamed, file: options.files?.forgotten });
    this.#forgotten = forgotten;
    const { cells, delivery, proposals, savedFirst, router, isUp, quotas } = ofCells;
    const lifecycle = new LifecycleRunner({
      loop,
      links,
      hosts,
      table,
      pools,
      replicas,
      visits,
      cells,
      delivery,
      proposals,
      savedFirst,
      forgotten,
      log,
      limits,
    });
    this.lifecycle = lifecycle;
    const driver = new Driver({ ...all, visits, provisioning: this.provisioning });
    this.#driver = driver;
    this.recover = new RecoverKernel({
      ...all,
      isVisiting: visits !== undefined,
      recovery: () => this.recovery,
    });
    this.recovery = new Recovery({
      ...{ ...all, driver, visits, forgotten, lifecycle, patience: patienceOf(limits) },
      expected: options.hosts,
      waitMs: limits.recoveryMs,
      majorityMs: limits.majorityMs,
      onNotice: (host, notice) => this.notice(host, notice, []),
    });
    this.#notices = new Notices({ ...all, lifecycle, recovery: this.recovery });
    this.kernels = new Kernels({
      loop,
      table,
      cells,
      delivery,
      router,
      visits,
      isUp,
      log,
      specs,
      startMs,
      quotas,
      lifecycle,
      onNamed,
      recovered: this.recovery.done,
      isDraining: () => this.draining,
      locate: options.locate,
      defaultGpus: options.defaultGpus,
      replicas: config.replicas,
      isPooled: config.prewarmPool !== 'none',
      hostsMs: limits.hostsMs,
      proposeMs: limits.proposeMs,
    });
    this.#witness = { ...NOBODY, ...options.witness?.(this) };
  }

  #perform(event: Event, effects: readonly Effect[], log: Logger): void {
    for (const observe of this.#witness.observers)
      try {
        observe(event, effects);
      } catch (error) {
        log.error({ err: error, event: event.kind }, 'an event was not written down');
      }
    this.#driver.perform(event, effects);
  }

  #forReplicas(
    parts: Omit<ReplicasOptions, 'pooledName' | `on${string}`>,
    { pools, router, cells }: { pools: Pools; router: Router; cells: Cells },
  ): Replicas {
    return new Replicas({
      ...parts,
      pooledName: (container) => pools.take(container),
      onReady: (kernel, member) => {
        router.ready(kernel, member);
        this.kernels.ready(kernel);
        this.#visits?.ready(kernel, member);
      },
      onFailed: (kernel) => this.kernels.failed(kernel),
      onLeft: (kernel, { member }) => {
        // The log of a visiting kernel goes with its only member, and begins anew.
        if (!kernel.visits) cells.lost(kernel, member);
        else if (kernel.members.size === 0) cells.logGone(kernel);
      },
      onVisitLost: (kernel, container) => this.#visits?.lost(kernel, container),
      onVisit: (kernel, member) => this.#visits?.heard(kernel, member),
    });
  }

  /** How hosts come and go. */
  #forHosts({ provisioner, log, limits }: BrainOptions): Provisioning {
    const { loop, hosts, table, drains } = this;
    const { recoveryMs, provisionMs, releaseMs, backoffMs, mostBackoffMs } = limits;
    return new Provisioning({
      ...{ loop, hosts, table, drains, log, provisioner },
      most: this.config.hosts,
      recovered: () => this.recovery.done,
      // Agents need a moment to find the gateway, and others to be waited for after the first.
      ...{ recoveryMs: 2 * recoveryMs, provisionMs, releaseMs, backoffMs, mostBackoffMs },
    });
  }

  /** What a cell goes through, from its request to its reply. */
  #forCells({ links, log, limits }: BrainOptions) {
    const { loop, hosts, table } = this;
    const isUp = (host: string): boolean => hosts.isUp(host);
    const isHeard = (host: string): boolean => hosts.isHeard(host);
    const proposals = new Proposals({ links, isUp, isHeard, log, timeoutMs: limits.proposeMs });
    const delivery = new Delivery({ ...limits, links, isUp, log });
    const waiting = new WaitNotices(loop.core, delivery, limits.waitNoticeMs);
    const { saveMs, restoreMs: wholeMs } = limits;
    const savedFirst = new SavedFirst({ links, delivery, log, saveMs, wholeMs });
    const { quotas } = this;
    const parts = { loop, links, table, quotas, proposals, delivery, savedFirst, log, isUp };
    const moveEveryCell = (): boolean => this.moveEveryCell;
    const patience = patienceOf(limits);
    const cells = new Cells({ ...parts, notices: waiting, moveEveryCell, patience });
    const isDraining = (): boolean => this.draining;
    const { kernelQueue: queueLimit, kernelQueueBytes: queueBytes } = limits;
    const intake = new Intake({ ...limits, ...parts, cells, queueLimit, queueBytes, isDraining });
    const router = new Router({
      ...{ ...parts, cells, intake, limits, withoutProcess: new WithoutProcess(delivery) },
      onNeeded: (kernel) => this.lifecycle.step(kernel, { kind: 'needed' }),
      onShutdown: async (kernel, restart) => {
        if (restart) await this.kernels.restart(kernel.id);
        else await this.kernels.remove(kernel.id);
      },
    });
    const cellLimits = new CellLimits({ ...parts, cells, limits });
    return { isUp, quotas, cells, cellLimits, router, delivery, waiting, proposals, savedFirst };
  }

  #hostEvents(patience: Patience): HostEvents {
    const { loop, table } = this;
    const giveUp = (kernel: LiveKernel, member: Member): void => {
      const { container } = member;
      member.givenUp = true;
      if (container !== -1) loop.post({ kind: 'container-lost', container });
      this.#memberLost(kernel, member);
    };
    const silence = new Silence({ loop, table, patience, giveUp });
    return {
      awaits: (host, silentMs) => silence.awaits(host, silentMs),
      accepts: (host) => this.provisioning.accepts(host),
      isMovedFrom: (host) => this.drains.isMovedFrom(host),
      reported: (host, hello) => {
        this.recovery.reported(host, hello);
        if (this.recovery.isDone) this.drains.cameUp(host);
      },
      positions: (host, positions) => {
        this.#replicas.purgeThrough(host.id);
        for (const position of positions) {
          const kernel = this.table.get(position.kernel);
          const member = kernel?.members.get(position.member);
          if (kernel !== undefined && member?.host === host.id)
            this.#replicas.position(kernel, member, position);
          else if (kernel?.visits === true && member === undefined)
            this.#visits?.stranger(host.id, kernel, position.member);
        }
      },
      idle: (host, hello) => {
        this.provisioning.idle(host);
        if (host.number === -1) this.recovery.idle(host, hello);
      },
      lost: (host) => {
        for (const kernel of this.table) {
          for (const member of [...kernel.members.values()])
            if (member.host === host.id && !member.givenUp) this.#memberLost(kernel, member);
        }
      },
    };
  }

  /** Core knows that the replica is lost with its host, or given up. */
  #memberLost(kernel: LiveKernel, member: Member): void {
    if (kernel.visits) this.#visits?.hostLost(kernel, member);
    else this.#replicas.hostLost(kernel, member);
    this.delivery.hostLost(kernel, member.member);
    this.#cells.lost(kernel, member.member);
  }

  start(): void {
    this.loop.post({ kind: 'cluster-started' });
    this.hosts.start();
    this.#forgotten.recall();
    // Before that a host with kernels would seem empty.
    void this.recovery.done.then(() => {
      for (const host of this.hosts.all()) this.drains.cameUp(host);
    });
  }

  hello(hello: AgentHello): void {
    const known = this.hosts.get(hello.host);
    if (known !== undefined) this.drains.returns(known);
    this.hosts.hello(hello);
  }

  notice(host: string, notice: AgentNotice, frames: readonly Uint8Array[]): void {
    this.hosts.heard(host);
    this.#notices.take(host, notice, frames);
    const known = this.hosts.get(host);
    if (notice.t === 'agent-beat' && notice.leaves && known !== undefined)
      this.drains.leaves(known);
  }

  gone(host: string): void {
    this.hosts.gone(host);
  }

  close(): void {
    this.hosts.close();
    this.provisioning.close();
    this.recovery.close();
    this.delivery.close();
    this.waiting.close();
    this.#cellLimits.close();
    this.loop.close();
    // What proposes or waits for agents in the background ends by itself.
    for (const kernel of this.table) kernel.isHandedOver = true;
    this.lifecycle.close();
    this.kernels.close();
  }
}
