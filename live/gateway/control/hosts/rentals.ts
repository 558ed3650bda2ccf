import { createHash, randomBytes } from 'node:crypto';
import type { Logger } from 'pino';
import { backoffMs } from '../../../../core/backoff.ts';
import { NbosError } from '../../../../core/errors.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import type { HostDifference } from '../../../protocol/api/admin-types.ts';
import type { GatewayLimits } from '../../limits.ts';
import type { Provisioner, ProvisionerHostView } from './provisioner.ts';
import type { RentalsFile, RentedMachineRecord } from './rented-machines-file.ts';

/** Starts and stops machines. Both calls reject on failure, and promptly after `signal` aborts. */
export interface CloudProvider {
  /** Starts a machine. `secret` is the secret of the machine's one-time invitation. */
  up(host: string, order: { type: string; secret: string }, signal: AbortSignal): Promise<void>;
  down(host: string, signal: AbortSignal): Promise<void>;
}

export interface RentalsOptions {
  cloud: CloudProvider;
  hosts: ProvisionerHostView;
  file: RentalsFile;
  /** hosts that have joined before; those without a rental record are the site's own */
  joined: readonly string[];
  /** hosts that count as rented because a gateway before 0.6.0 started and stopped them */
  inherited?: readonly string[] | undefined;
  /** Resolves once a standby gateway would find the current list of rented machines. */
  share?: (() => Promise<void>) | undefined;
  limits: Pick<GatewayLimits, 'releaseMs' | 'provisionMs' | 'backoffMs' | 'mostBackoffMs'>;
  log: Logger;
}

/** A rented machine with its state in memory. Times are on the monotonic clock. */
interface Machine {
  rental: RentedMachineRecord;
  /** `up` or `down` is under way, or the machine's agent is awaited */
  isBusy: boolean;
  /** when the machine was last of use, or was released */
  usedAt: number;
  failedReleases: number;
  releaseAgainAt: number;
}

const REVIEW_MS = 1_000;
/** After so many machines in a row were paid for and could not be used, renting stops. */
const MAX_USELESS_MACHINES = 3;
/** The longest wait for a machine that an earlier gateway has asked for. */
const MAX_ORPHAN_WAIT_MS = 900_000;

/**
 * Rents machines, and sees to it that each is given back. A machine is stored before it is asked
 * for, and counts as rented until a `down` has succeeded. No other host is ever stopped.
 */
export class MachineRentals implements Provisioner {
  readonly #options: RentalsOptions;
  readonly #machines = new Map<string, Machine>();
  readonly #closing = new AbortController();
  readonly #timer: PeriodicTimer;
  #useless: { count: number; host: string; failure: string } | undefined;

  constructor(options: RentalsOptions) {
    this.#options = options;
    const { file, inherited = [] } = options;
    const { machines: stored, useless } = file.read() ?? {};
    this.#useless = useless;
    for (const rental of stored ?? []) this.#add(rental);
    if (stored === undefined && inherited.length > 0) {
      for (const host of inherited) this.#add({ host, state: 'released', since: Date.now() });
      this.#store();
    }
    this.#timer = new PeriodicTimer(REVIEW_MS, () => this.#review()).unref();
  }

  close(): void {
    this.#timer.stop();
    this.#closing.abort();
  }

  #add(rental: RentedMachineRecord): Machine {
    const usedAt = rental.state === 'released' ? Number.NEGATIVE_INFINITY : performance.now();
    const machine = { rental, isBusy: false, usedAt, failedReleases: 0, releaseAgainAt: 0 };
    this.#machines.set(rental.host, machine);
    this.#options.hosts.expect(rental.host);
    return machine;
  }

  /** Says for users that renting has stopped; '' if it has not. */
  get stoppedText(): string {
    const { count = 0 } = this.#useless ?? {};
    if (count < MAX_USELESS_MACHINES) return '';
    return `Renting has stopped, because ${count} machines in a row were started and could not be used.`;
  }

  /** Tells administrators why renting has stopped, if this host's machine was the last to fail. */
  differenceOf(host: string): HostDifference[] {
    if (this.stoppedText === '' || this.#useless!.host !== host) return [];
    return [
      {
        what: `${this.stoppedText} The last failure: ${this.#useless!.failure}.`,
        advice: "Correct the machines' image, mounts or firewall, and run nbos hosts resume.",
        stopsWork: true,
      },
    ];
  }

  resume(): void {
    this.#useless = undefined;
    this.#store();
  }

  /** The record of a host's latest rental; undefined if the host was never rented. */
  get(host: string): Readonly<RentedMachineRecord> | undefined {
    return this.#machines.get(host)?.rental;
  }

  /**
   * Whether the host may get work. A machine that is being given back may not, although its agent
   * can outlive `down` briefly.
   */
  accepts(host: string): boolean {
    const machine = this.#machines.get(host);
    if (machine === undefined) return true;
    const { hosts, limits } = this.#options;
    const { state, type } = machine.rental;
    if (state === 'released') return performance.now() - machine.usedAt >= limits.releaseMs;
    return state === 'running' || (state === 'starting' && hosts.mismatchOf(host, type) === '');
  }

  /** Stores that a replica of the kernel is about to start on the host, if the host is rented. */
  noteReplica(host: string, kernel: string): void {
    const machine = this.#machines.get(host);
    const kernels = machine?.rental.kernels ?? [];
    if (machine === undefined || kernels.includes(kernel)) return;
    this.#update(machine, { kernels: [...kernels, kernel] });
  }

  /**
   * The kernels that an earlier gateway put on a silent machine, and that no other host has
   * reported. The machine may have their only copies.
   */
  unknownKernelsOn(host: string): string[] {
    const kernels = this.get(host)?.kernels ?? [];
    return kernels.filter((kernel) => this.#options.hosts.isAwaitedFor(host, kernel));
  }

  /** Whether this is the secret that `up` was last given for the host. */
  hasInvited(host: string, secret: string): boolean {
    return this.get(host)?.invitation === hashOf(secret);
  }

  /**
   * Binds a starting machine's host id to the first key that asks. Returns whether `key` has the
   * id.
   */
  claim(host: string, key: string): boolean {
    const machine = this.#machines.get(host);
    if (machine?.rental.state !== 'starting' || (machine.rental.key ?? key) !== key) return false;
    this.#update(machine, { key });
    return true;
  }

  /**
   * The ids that `up` can be run for. Machines that may still exist come last: starting one of them
   * again is better than leaving cells without a host.
   */
  available(): string[] {
    const { hosts, joined } = this.#options;
    const mayExist = (host: string): number =>
      Number((this.get(host)?.state ?? 'released') !== 'released');
    const isFree = (host: string): boolean => {
      const machine = this.#machines.get(host);
      return machine ? !machine.isBusy : !joined.includes(host) && !hosts.hasReported(host);
    };
    return hosts
      .silent()
      .filter(isFree)
      .sort((a, b) => mayExist(a) - mayExist(b));
  }

  async enable(signal: AbortSignal, type: string): Promise<{ host: string }> {
    if (this.stoppedText !== '') throw new NbosError('provision-failed', this.stoppedText);
    const [host] = this.available();
    if (host === undefined)
      throw new NbosError(
        'provision-failed',
        `no host is left to be brought up: ${this.#options.hosts.described()}`,
        'Allow more with --hosts, or enable one with nbos hosts enable HOST.',
      );
    const machine =
      this.#machines.get(host) ?? this.#add({ host, state: 'released', since: Date.now() });
    const before = machine.rental;
    const since = before.state === 'released' ? Date.now() : before.since;
    const secret = randomBytes(32).toString('base64url');
    machine.rental = {
      host,
      state: 'starting',
      since,
      type,
      failure: before.failure,
      kernels: before.kernels,
      invitation: hashOf(secret),
    };
    machine.isBusy = true;
    let stateOnFailure = before.state;
    try {
      this.#store();
      await this.#options.share?.();
      // Run `down` after a failed `up`, which may have created a machine. Spare a machine that was
      // already running, because it may hold a kernel's state.
      if (before.state !== 'running') stateOnFailure = 'releasing';
      await this.#start(host, { type, secret }, signal);
      this.#noteRunning(machine);
      return { host };
    } catch (error) {
      // An agent can join, and get kernels, although `up` fails afterwards.
      const state = this.#options.hosts.isInUse(host) ? 'running' : stateOnFailure;
      this.#update(machine, { state, failure: (error as Error).message, invitation: undefined });
      if (state === 'releasing') await this.#release(machine);
      throw error;
    } finally {
      machine.isBusy = false;
    }
  }

  async #start(
    host: string,
    order: Parameters<CloudProvider['up']>[1],
    signal: AbortSignal,
  ): Promise<void> {
    const { cloud, hosts } = this.#options;
    hosts.expect(host);
    await cloud.up(host, order, signal);
    const hasJoined = await hosts.until(() => hosts.isHeard(host), signal);
    const failure = hasJoined
      ? hosts.mismatchOf(host, order.type)
      : `up ${host} succeeded, but no agent of ${host} has joined in time`;
    if (failure === '') return;
    // A failing `up` is not counted: a cloud that has no capacity now charges nothing.
    this.#useless = { count: (this.#useless?.count ?? 0) + 1, host, failure };
    if (this.stoppedText !== '' && !this.#closing.signal.aborted)
      this.#options.log.error(`${this.stoppedText} To go on, run nbos hosts resume`);
    const hint =
      'The machine must run nbos agent --host HOST, with NBOS_INVITATION or keys of this site.';
    throw new NbosError('provision-failed', failure, hasJoined ? undefined : hint);
  }

  #noteRunning(machine: Machine): void {
    machine.usedAt = performance.now();
    this.#useless = undefined;
    const since = machine.rental.state === 'released' ? Date.now() : machine.rental.since;
    this.#update(machine, { state: 'running', since, failure: undefined, invitation: undefined });
  }

  /**
   * Gives a machine back. Resolves after one `down`; a failed one is repeated in the background.
   */
  async disable(host: string): Promise<void> {
    const machine = this.#machines.get(host);
    if (machine !== undefined && !machine.isBusy) await this.#release(machine);
  }

  async #release(machine: Machine): Promise<void> {
    const { cloud, hosts, limits, log } = this.#options;
    const { host } = machine.rental;
    if (this.#closing.signal.aborted) return;
    machine.isBusy = true;
    this.#update(machine, { state: 'releasing', invitation: undefined });
    try {
      await cloud.down(host, this.#closing.signal);
      if (!this.#closing.signal.aborted) hosts.givenBack(host);
      this.#update(machine, {
        state: 'released',
        kernels: undefined,
        ...(machine.failedReleases > 0 && { failure: undefined }),
      });
      machine.failedReleases = 0;
      machine.usedAt = performance.now();
    } catch (error) {
      log.warn({ err: error, host }, 'a machine is still rented: down will be run again');
      const waitMs = backoffMs(limits.backoffMs, machine.failedReleases++, limits.mostBackoffMs);
      machine.releaseAgainAt = performance.now() + waitMs;
      this.#update(machine, { failure: (error as Error).message });
    }
    machine.isBusy = false;
  }

  /** Repeats failed releases, and releases the machines that the scheduler does not know of. */
  #review(): void {
    const { hosts, limits } = this.#options;
    const now = performance.now();
    for (const machine of this.#machines.values()) {
      const { host, state } = machine.rental;
      if (machine.isBusy) continue;
      if (state !== 'running' && hosts.isHeard(host) && this.accepts(host))
        this.#noteRunning(machine);
      else if (state === 'releasing') {
        if (now >= machine.releaseAgainAt) void this.#release(machine);
      } else if (state !== 'released') {
        this.#updateKernels(machine);
        if (hosts.isInUse(host) || (state === 'running' && !hosts.areKernelsKnown()))
          machine.usedAt = now;
        const waitMs =
          state === 'running' ? limits.releaseMs : Math.min(limits.provisionMs, MAX_ORPHAN_WAIT_MS);
        if (now - machine.usedAt >= waitMs) void this.#release(machine);
      }
    }
  }

  #updateKernels(machine: Machine): void {
    const { host, kernels: stored = [] } = machine.rental;
    const kernels = [...this.#options.hosts.kernelsOn(host), ...this.unknownKernelsOn(host)];
    if (kernels.length !== stored.length || kernels.some((kernel) => !stored.includes(kernel)))
      this.#update(machine, { kernels });
  }

  #update(machine: Machine, fields: Partial<RentedMachineRecord>): void {
    // After this gateway has closed, only its successor may write the list of rented machines.
    if (this.#closing.signal.aborted) return;
    machine.rental = { ...machine.rental, ...fields };
    try {
      this.#store();
    } catch (error) {
      // The stored list still has the machine, so the next gateway will release it.
      this.#options.log.warn({ err: error }, 'the list of rented machines was not updated');
    }
  }

  #store(): void {
    const machines = Array.from(this.#machines.values(), ({ rental }) => rental);
    this.#options.file.write({ v: 1, machines, ...(this.#useless && { useless: this.#useless }) });
  }
}

function hashOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex');
}
