import { setTimeout as sleep } from 'node:timers/promises';
import { backoffMs } from '../../../../core/backoff.ts';
import { gpuBitsMatchingType } from '../../../../core/state/gpu-type-matching.ts';
import type { PickDependencies } from '../dependencies.ts';
import { scalesToZero } from '../kernels/lifecycle/scale-to-zero.ts';
import type { DrainedHosts } from './drained-hosts.ts';
import type { HostRegistry, LiveHost } from './host-registry.ts';
import { gpuListOf, gpuListText, isGpuTypeLabel } from './host-type.ts';
import type { Provisioner, ProvisionerHostView } from './provisioner.ts';
import { MachineRentals } from './rentals.ts';
import { schedulingStatusText } from './scheduling-status.ts';
import { SpareHostProvisioner } from './spare-host-provisioner.ts';

export interface ProvisioningControllerOptions
  extends PickDependencies<'loop' | 'table' | 'log' | 'limits' | 'waiters'> {
  hosts: HostRegistry;
  drains: DrainedHosts;
  /** undefined if the set of hosts is fixed: the gateway then just waits for hosts to connect */
  provisioner: ((hosts: ProvisionerHostView) => Provisioner) | undefined;
  /** largest number of hosts that the system may have at once */
  max: number;
  /** resolves when it is known which hosts have kernels */
  recovered: () => Promise<void>;
  isRecovered: () => boolean;
  /** whether the host is still removing a replica */
  isDiscardingOn: (host: string) => boolean;
}

/**
 * Acquires hosts when the scheduler asks for them, and stops them when the scheduler releases them.
 */
export class ProvisioningController {
  readonly #options: ProvisioningControllerOptions;
  readonly #provisioner: Provisioner | undefined;
  readonly #closing = new AbortController();
  /** hosts that the provisioner is stopping */
  readonly #leaving = new Set<string>();
  #failures = 0;
  /** number of host starts that the provisioner is working on */
  #underWay = 0;
  #ready: Promise<void> | undefined;

  constructor(options: ProvisioningControllerOptions) {
    this.#options = options;
    const { hosts, drains, table } = options;
    this.#provisioner = options.provisioner?.({
      free: () => hosts.free().map(({ id }) => id),
      silent: () => this.#silent(),
      isHeard: (id) => hosts.isHeard(id),
      hasReported: (id) => hosts.get(id)?.hello !== undefined,
      isInUse: (id) => hosts.isUp(id) || this.dependentsOf(id).length > 0,
      kernelsOn: (id) => this.#kernelsOn(id),
      isAwaitedFor: (id, kernel) => {
        const { hello, isRevoked } = hosts.get(id) ?? {};
        const isUnknown = table.get(kernel)?.life.isUnreported ?? !table.wasRemoved(kernel);
        return isUnknown && hello === undefined && !isRevoked;
      },
      areKernelsKnown: options.isRecovered,
      mismatchOf: (id, type) => this.#mismatchOf(id, type),
      expect: (id) => hosts.expect(id),
      givenBack: (id) => {
        // A drain ends with its rented machine.
        if (drains.has(id) && this.startsHosts) drains.end(hosts.get(id)!);
      },
      until: (holds, signal) => options.waiters.until(holds, undefined, signal),
      described: () =>
        hosts
          .all()
          .map(
            ({ id, number, note }) =>
              `${id} ${number === -1 ? `(${schedulingStatusText(note)})` : 'is in use'}`,
          )
          .join(', '),
    });
  }

  close(): void {
    this.rentals?.close();
    this.#closing.abort();
  }

  get rentals(): MachineRentals | undefined {
    return this.#provisioner instanceof MachineRentals ? this.#provisioner : undefined;
  }

  /** Ids of the kernels that would lose variables or a running cell if the host never returned. */
  dependentsOf(id: string): string[] {
    const { table, hosts } = this.#options;
    if (hosts.get(id)?.isRevoked) return [];
    const dependents = [...table].filter((kernel) => {
      const voters = [...kernel.members.values()].filter(({ joined }) => joined);
      const own = voters.find(({ host }) => host === id);
      if (own === undefined) return false;
      if (kernel.life.awaited === own || kernel.running?.executor === own.member) return true;
      return (
        voters.length > 1 &&
        kernel.reachable((host) => hosts.isUp(host)).length * 2 <= voters.length
      );
    });
    return [
      ...dependents.map((kernel) => kernel.id),
      ...(this.rentals?.unknownKernelsOn(id) ?? []),
    ];
  }

  /**
   * How a rented machine's GPUs differ from its entry in `hostTypes`; '' if they match. If such a
   * machine were kept, the waiting cell would rent further machines up to the limit.
   */
  #mismatchOf(id: string, name: string | undefined): string {
    const { hosts, loop } = this.#options;
    const { gpuType = '' } =
      loop.core.state.config.hostTypes.find((each) => each.name === name) ?? {};
    const hello = hosts.get(id)?.hello;
    const real = hello && gpuListOf(hello);
    if (isGpuTypeLabel(gpuType)) return '';
    if (!real || gpuBitsMatchingType(real, gpuType) !== 0) return '';
    return `${id} has ${gpuListText(real)}, but hostTypes promises ${gpuType} for "${name}"`;
  }

  /** Whether machines can be started that have never connected. */
  get startsHosts(): boolean {
    return this.#provisioner !== undefined && !(this.#provisioner instanceof SpareHostProvisioner);
  }

  /** Whether the host belongs to the site, and is in use whenever it is connected. */
  isOwn({ id }: LiveHost): boolean {
    return this.rentals ? this.rentals.get(id) === undefined : this.#provisioner === undefined;
  }

  /** The number of further hosts that a new kernel can expect for its standby replicas. */
  get spareHosts(): number {
    if (this.#provisioner === undefined || this.startsHosts) return 0;
    const { hosts } = this.#options;
    return hosts
      .all()
      .filter((host) => host.number === -1 && hosts.isHeard(host.id) && this.accepts(host)).length;
  }

  /** Whether the host may be given work. */
  accepts(host: LiveHost): boolean {
    if (this.rentals?.accepts(host.id) === false) return false;
    return !this.#leaving.has(host.id) && !this.#options.drains.keepsOut(host);
  }

  /** Ids of hosts that could be started: known ones first, then h1, h2, … up to `most`. */
  #silent(): string[] {
    const { hosts, drains, max } = this.#options;
    const known = hosts.all().flatMap(({ id, isRevoked }) => (isRevoked ? [] : id));
    // The id of a revoked own server is not rented, so it must not use up one of the `most` ids.
    const revoked = hosts.all().filter((host) => host.isRevoked && this.isOwn(host));
    const numbered = Array.from({ length: max + revoked.length }, (_, at) => `h${at + 1}`);
    const others = numbered.filter((id) => !revoked.some((host) => host.id === id));
    const ids = [...new Set([...known, ...others])].slice(0, Math.max(max, known.length));
    return ids.filter(
      (id) => !hosts.isHeard(id) && !hosts.isUp(id) && !this.#leaving.has(id) && !drains.has(id),
    );
  }

  /**
   * Handles the scheduler's request for one more host, which is to get the host number `number`.
   */
  wanted(number: number): void {
    const { hosts, loop, log } = this.#options;
    hosts.wanted(number);
    if (this.#provisioner === undefined) return;
    this.#bring(number, this.#provisioner).catch((error) => {
      if (this.#closing.signal.aborted) return;
      this.#failures++;
      log.warn({ err: error, attempts: this.#failures }, 'a further host could not be started');
      if (hosts.withdraw(number)) loop.post({ kind: 'host-failed', host: number });
    });
  }

  async #bring(number: number, provisioner: Provisioner): Promise<void> {
    const { hosts, recovered, limits } = this.#options;
    const { recoveryMs, provisionMs, backoffMs: firstMs, mostBackoffMs } = limits;
    const closing = { signal: this.#closing.signal };
    // Provision nothing until the previous gateway's hosts have had time to reconnect: one
    // `recoveryMs` for the first agent, and one for the others.
    this.#ready ??= Promise.race([recovered(), sleep(2 * recoveryMs, undefined, closing)]);
    await this.#ready;
    if (!hosts.isWanted(number)) return;
    if (this.#failures > 0)
      await sleep(backoffMs(firstMs, this.#failures - 1, mostBackoffMs), undefined, closing);
    const signal = AbortSignal.any([closing.signal, AbortSignal.timeout(provisionMs)]);
    await this.#fill(number, provisioner, signal);
    this.#failures = 0;
  }

  async #fill(number: number, provisioner: Provisioner, signal: AbortSignal): Promise<void> {
    const { hosts, waiters, loop } = this.#options;
    const { state } = loop.core;
    const { name } = state.hostTypes[state.hosts[number]!.type]!;
    // Stop when the gateway closes: hosts are then no longer assigned, so this loop would spin.
    while (hosts.isWanted(number) && !this.#closing.signal.aborted) {
      signal.throwIfAborted();
      this.#underWay++;
      await provisioner.enable(signal, name).finally(() => this.#underWay--);
      // The new host may be assigned to another pending request. The loop then tries again.
      hosts.match();
      // If another request took the new host, the host being started for that request can serve
      // this one. So start a further host only when fewer are starting than are needed.
      const isDue = (): boolean =>
        !hosts.isWanted(number) || this.#underWay < loop.core.state.pending.length;
      if (this.startsHosts) await waiters.until(isDue, undefined, signal);
    }
  }

  /** Handles a host that the scheduler no longer needs: waits until it is empty, then stops it. */
  released(number: number): void {
    const { loop, hosts, log } = this.#options;
    const host = hosts.byNumber(number);
    if (host === undefined) {
      loop.post({ kind: 'host-released', host: number });
      return;
    }
    this.#release(number, host).catch((error) => {
      if (!this.#closing.signal.aborted)
        log.error({ err: error, host: host.id }, 'a host was not released');
    });
  }

  async #release(number: number, host: LiveHost): Promise<void> {
    const { loop, hosts, log, waiters, drains, isDiscardingOn } = this.#options;
    const { releaseMs } = this.#options.limits;
    const isEmpty = (): boolean =>
      !isDiscardingOn(host.id) && this.#kernelsOn(host.id).length === 0;
    const wasDrained = drains.has(host.id);
    const isEnabled = (): boolean => wasDrained && !drains.has(host.id);
    await waiters.until(() => isEmpty() || isEnabled(), releaseMs, this.#closing.signal);
    this.#closing.signal.throwIfAborted();
    // The host was lost meanwhile, and the scheduler has been told.
    if (host.number !== number) return;
    hosts.unbind(host);
    const kernels = this.#kernelsOn(host.id);
    if (kernels.length > 0) {
      // The host may hold the only copies of these kernels, so keep it running. It is offered to
      // the scheduler again at its next report.
      if (!isEnabled())
        log.warn(
          { host: host.id, kernels },
          'a host was not rid of its replicas in time: it stays',
        );
      loop.post({ kind: 'host-released', host: number });
      return;
    }
    this.#leaving.add(host.id);
    try {
      const limit = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(releaseMs)]);
      await this.#provisioner?.disable(host.id, limit);
      // The agent may live on briefly after the provisioning program's `down` command. Wait until
      // it is silent, so that it does not get the next kernel.
      if (this.startsHosts && !this.isOwn(host) && scalesToZero(loop.core.state))
        for (
          const end = performance.now() + releaseMs;
          hosts.isHeard(host.id) && performance.now() < end;
        )
          await sleep(this.#options.limits.beatMs, undefined, { signal: this.#closing.signal });
    } catch (error) {
      log.warn({ err: error, host: host.id }, 'a host that is not needed any more was not ended');
    }
    this.#leaving.delete(host.id);
    loop.post({ kind: 'host-released', host: number });
  }

  /** Ids of the kernels that have a replica on the host. */
  #kernelsOn(id: string): string[] {
    return [...this.#options.table]
      .filter((kernel) => [...kernel.members.values()].some(({ host }) => host === id))
      .map((kernel) => kernel.id);
  }

  /**
   * Handles a connected host that the scheduler does not use. One with kernels is offered to the
   * scheduler.
   */
  idle(host: LiveHost): void {
    const { drains, hosts, loop } = this.#options;
    if (this.isOwn(host) || this.#leaving.has(host.id) || this.rentals?.accepts(host.id) === false)
      return;
    // The scheduler stops only hosts that it knows. So also offer it a host that came up after it
    // was no longer needed, or that host would keep running.
    const isSurplus = this.startsHosts && scalesToZero(loop.core.state) && this.accepts(host);
    // Offer only a host that is usable now, or the scheduler would rent a machine in its place.
    if ((host.hello!.kernels.length > 0 || isSurplus) && hosts.free().includes(host))
      hosts.offer(host);
    if (host.number === -1 && !drains.has(host.id) && this.accepts(host))
      host.note = { kind: 'unneeded' };
  }

  /** Brings a connected spare host into use, if it has a type of GPU that no host in use has. */
  useSpareWith(gpuType: string): void {
    const { hosts } = this.#options;
    if (gpuType === '' || this.#provisioner === undefined) return;
    const suits = ({ hello }: LiveHost): boolean =>
      gpuBitsMatchingType(gpuListOf(hello!) ?? {}, gpuType) !== 0;
    // Offer the spare host later, because the scheduler may be in the middle of a step.
    queueMicrotask(() => {
      const spare = hosts.free().find(suits);
      if (spare && !hosts.all().some((host) => host.number !== -1 && suits(host)))
        hosts.offer(spare);
    });
  }

  /** Tells users that no machine is coming; '' if one may be. */
  get stoppedNotice(): string {
    const text = this.rentals?.stoppedText;
    return text ? `${text} Ask an administrator: nbos hosts says more.` : '';
  }

  resumeRenting(): void {
    this.rentals?.resume();
    this.#failures = 0;
  }

  /** Offers the scheduler a host that an operator has enabled. */
  enable(host: LiveHost): void {
    const { hosts, loop } = this.#options;
    hosts.match();
    if (host.number === -1 && hosts.isHeard(host.id) && !this.isOwn(host) && this.accepts(host))
      loop.post({ kind: 'host-offered' });
  }
}
