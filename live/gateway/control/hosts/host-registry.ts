import type { Logger } from 'pino';
import { backoffMs } from '../../../../core/backoff.ts';
import { totalHostCount } from '../../../../core/hosts/provisioning.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import type { HostGpuMemoryReport } from '../../../protocol/wire/gpu-memory.ts';
import type {
  AgentHello,
  HostMemoryReport,
  HostOptionValues,
  HostVitals,
  ReplicaHeartbeat,
} from '../../../protocol/wire/messages.ts';
import type { UnfitGpu } from '../../../protocol/wire/unfit-gpu.ts';
import type { GatewayLimits } from '../../limits.ts';
import type { AgentConnections } from '../agent-connections.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';
import { DiskForecast } from './disk-forecast.ts';
import { hostTypeFromReport } from './host-type.ts';
import { type HostSchedulingStatus, schedulingStatusText } from './scheduling-status.ts';

const FAILURE_CHARS = 300;
/** How long after the gateway's start a host that it has never heard of counts as retired. */
const UNKNOWN_HOST_MS = 60_000;

export interface HostRegistryOptions
  extends Pick<GatewayLimits, 'unsteadyMs' | 'unsteadyWaitMs' | 'unsteadyMostMs'> {
  loop: SchedulerLoop;
  links: AgentConnections;
  log: Logger;
  /** ids of the configured hosts; a host's index is its preferred host number in the scheduler */
  expected: readonly string[];
  /** silence after which a host gets no new work */
  suspectMs: number;
  beatMs: number;
  /** monotonic clock, in ms */
  monotone: () => number;
  /** public keys of revoked hosts, which are sent to the other hosts */
  revoked: () => readonly string[];
  hostOptions?: HostOptionValues | undefined;
  events: HostRegistryCallbacks;
}

/** A GPU that its host's agent reports as unusable. */
interface OutOfUse extends UnfitGpu {
  /**
   * The device number that the scheduler has excluded in place of this GPU; -1 while no device is
   * free to be excluded.
   */
  readonly device: number;
}

/**
 * A host and its agent. `number` is the scheduler's host number, or -1 while the scheduler does not
 * use it.
 */
export interface LiveHost {
  readonly id: string;
  number: number;
  linked: boolean;
  lastHeartbeatAt: number;
  /**
   * The host has closed its link right after a heartbeat, so its agent has ended. A link that a
   * network outage breaks times out seconds after the last heartbeat.
   */
  hasHungUp?: boolean;
  /** the host missed heartbeats and has not reported since, so it gets no new work */
  isSuspect: boolean;
  /** when the host was last declared lost, in ms on the monotonic clock */
  lostAt: number;
  /** how often in a row the host was lost, each time within `unsteadyMs` of the last */
  losses: number;
  /** the host was declared lost, and has not reported since */
  isLost: boolean;
  /** the operator has revoked the host's key, so it will not return */
  isRevoked: boolean;
  /** `nbos hosts remove` has revoked the host, so the status leaves it out */
  isRemoved?: boolean;
  hello: AgentHello | undefined;
  /**
   * The host's last report of its kernels (`hello`) may be out of date, because the host was lost
   * or released after sending it.
   */
  stale: boolean;
  note: HostSchedulingStatus;
  /** why a kernel last failed to start on the host, on one line */
  startFailure?: string;
  /** health figures, such as free disk space, from the host's latest heartbeat */
  vitals: HostVitals | undefined;
  /** the host's memory as last reported, and when, on the monotonic clock */
  memory?: HostMemoryReport & { at: number };
  /** the memory of the host's real GPUs, from its latest heartbeat */
  gpuReport?: HostGpuMemoryReport | undefined;
  /** the GPU driver's error, while the host's agent cannot query the driver */
  driverError?: string | undefined;
  /** the operator's label for the host's GPUs in `hostTypes`, such as "large" */
  gpuLabel?: string | undefined;
  /** forecast of when the host's disk will be full */
  readonly disk: DiskForecast;
  /** the host's unusable GPUs, by the host's own GPU numbers */
  readonly unfit: Map<number, OutOfUse>;
}

/**
 * Callbacks by which `HostRegistry` tells the rest of the gateway about hosts, and asks how to
 * treat them.
 */
export interface HostRegistryCallbacks {
  /** The agent has reported, and the scheduler uses the host. */
  reported(host: LiveHost, hello: AgentHello): void;
  positions(host: LiveHost, positions: readonly ReplicaHeartbeat[]): void;
  /** The agent has reported, but the scheduler does not need the host now. */
  idle(host: LiveHost, hello: AgentHello): void;
  /** Whether any kernel is still within its grace period for this silent host. */
  awaits(host: LiveHost, silentMs: number): boolean;
  /** All hosts have been checked for missed heartbeats. */
  checked?(): void;
  /** The host has begun to miss heartbeats. */
  suspected?(host: LiveHost): void;
  /** The host was silent for too long. The scheduler has already been told. */
  lost(host: LiveHost): void;
  /** Whether this gateway has taken over the kernels of the hosts that reported at its start. */
  isRecovered(): boolean;
  /** Whether the host may be given work. */
  accepts(host: LiveHost): boolean;
  /** Whether the host is in use whenever it is connected, and not only on request. */
  isOwn(host: LiveHost): boolean;
  /** The name of the host type as which the host was rented. */
  rentedAs?(host: LiveHost): string | undefined;
  /** Whether the host's agent is shutting down and replicas are migrating away from it. */
  isMovedFrom(host: LiveHost): boolean;
}

/**
 * Maps agents' host ids to the scheduler's host numbers, and detects failures by heartbeat. A
 * silent host is first suspect, then lost. A lost host that returns is a new host to the scheduler.
 */
export class HostRegistry {
  readonly #options: HostRegistryOptions;
  readonly #hosts = new Map<string, LiveHost>();
  readonly #byNumber = new Map<number, LiveHost>();
  /** host numbers that the scheduler has requested, and that no host has been assigned yet */
  readonly #wanted: number[] = [];
  /** hosts with a report request in flight */
  readonly #asked = new Set<string>();
  #timer: PeriodicTimer | undefined;
  #closed = false;
  #checkedAt: number;

  constructor(options: HostRegistryOptions) {
    this.#options = options;
    this.#checkedAt = options.monotone();
    for (const id of options.expected) this.#add(id);
  }

  noteFailure(id: string, why: string): void {
    const host = this.#hosts.get(id);
    const line = why.replace(/[\s\p{Cc}]+/gu, ' ').trim();
    if (host !== undefined)
      host.startFailure = line.length > FAILURE_CHARS ? `${line.slice(0, FAILURE_CHARS)}…` : line;
  }

  #add(id: string): LiveHost {
    const host: LiveHost = {
      id,
      number: -1,
      linked: false,
      lastHeartbeatAt: Number.NEGATIVE_INFINITY,
      isSuspect: false,
      lostAt: Number.NEGATIVE_INFINITY,
      losses: 0,
      isLost: false,
      isRevoked: false,
      hello: undefined,
      stale: false,
      note: { kind: 'unreported' },
      vitals: undefined,
      disk: new DiskForecast(),
      unfit: new Map(),
    };
    this.#hosts.set(id, host);
    return host;
  }

  /** Lists a host that has not connected yet, or whose id is given to a new machine. */
  expect(id: string): void {
    const host = this.#hosts.get(id) ?? this.#add(id);
    host.isRevoked = false;
    host.losses = 0;
  }

  start(): void {
    this.#timer = new PeriodicTimer(this.#options.beatMs, () => this.#check());
  }

  close(): void {
    this.#closed = true;
    this.#timer?.stop();
  }

  all(): LiveHost[] {
    return [...this.#hosts.values()];
  }

  /** Whether the site has a single host, and rents no other. */
  get isOneServer(): boolean {
    const known = this.all().filter(({ isRevoked }) => !isRevoked);
    return this.#options.loop.core.state.config.fixed && known.length === 1;
  }

  get(id: string): LiveHost | undefined {
    return this.#hosts.get(id);
  }

  byNumber(number: number): LiveHost | undefined {
    return this.#byNumber.get(number);
  }

  /** Whether the scheduler uses the host, even if it has missed heartbeats; see `isHeard`. */
  isUp(id: string): boolean {
    return (this.#hosts.get(id)?.number ?? -1) !== -1;
  }

  /** Whether the host has left for good. A new gateway is not told of hosts that were revoked. */
  isRetired(id: string): boolean {
    return this.#hosts.get(id)?.isRevoked ?? this.#options.loop.now() > UNKNOWN_HOST_MS;
  }

  isHeard(id: string): boolean {
    const host = this.#hosts.get(id);
    return host !== undefined && this.#isHeard(host);
  }

  /** Records the scheduler's request for a host. The next free host is assigned `number`. */
  wanted(number: number): void {
    this.#wanted.push(number);
    // Deferred: the scheduler is in the middle of a step, and reports must be handled between
    // steps.
    queueMicrotask(() => this.match());
  }

  isWanted(number: number): boolean {
    return this.#wanted.includes(number);
  }

  /**
   * Cancels the scheduler's request for a host with this host number. Returns false if the request
   * is no longer pending.
   */
  withdraw(number: number): boolean {
    const at = this.#wanted.indexOf(number);
    if (at === -1) return false;
    this.#wanted.splice(at, 1);
    return true;
  }

  /** Unassigns the scheduler's host number from a host that the scheduler has released. */
  unbind(host: LiveHost): void {
    this.#byNumber.delete(host.number);
    host.number = -1;
    host.note = { kind: 'released' };
    host.stale = true;
    host.hello = { ...host.hello!, kernels: [], pooled: [] };
  }

  /**
   * Why a connecting agent is refused if a live host at another address has the same host id; '' if
   * there is no such host.
   */
  rivalOf({ host: id, peer }: AgentHello): string {
    const host = this.#hosts.get(id);
    if (host?.hello === undefined || host.hello.peer === peer || !this.#isHeard(host)) return '';
    return `host ${id} is already connected, at ${host.hello.peer}: give each host an id of its own`;
  }

  hello(hello: AgentHello): void {
    const host = this.#hosts.get(hello.host) ?? this.#add(hello.host);
    // An agent that was restarted with other GPUs is a new host to the scheduler.
    if (host.number !== -1 && !hasSameGpus(host.hello!, hello))
      this.#lose(host, this.#options.monotone(), 'its GPUs have changed');
    host.hello = hello;
    host.stale = false;
    host.isRevoked = false;
    host.isRemoved = false;
    host.isLost = false;
    host.hasHungUp = false;
    host.linked = true;
    host.lastHeartbeatAt = this.#options.monotone();
    if (host.number === -1) host.note = { kind: 'waiting' };
    this.#sendAddresses();
    if (host.number !== -1) {
      this.#options.events.reported(host, hello);
      this.#suspect(host, false);
      return;
    }
    this.match();
    if (host.number === -1) this.#options.events.idle(host, hello);
  }

  heartbeat(
    id: string,
    positions: readonly ReplicaHeartbeat[],
    vitals?: HostVitals,
    memory?: HostMemoryReport,
  ): void {
    const host = this.#hosts.get(id);
    if (host === undefined || host.hello === undefined) return;
    if (memory !== undefined) host.memory = { ...memory, at: this.#options.monotone() };
    host.vitals = vitals ?? host.vitals;
    if (vitals !== undefined) host.disk.add(this.#options.monotone(), vitals.diskFreeBytes);
    host.lastHeartbeatAt = this.#options.monotone();
    host.linked = true;
    // Notices may have been lost while the host was silent, so ask for a full report.
    if (host.isSuspect) this.askReport(host);
    else if (host.number !== -1) this.#options.events.positions(host, positions);
    else if (host.stale || host.hello.kernels.length > 0 || this.#hasPlaceFor(host))
      this.askReport(host);
  }

  /**
   * Counts any message from the host as a heartbeat, because the real heartbeat can be stuck behind
   * a flood of kernel output.
   */
  heard(id: string): void {
    const host = this.#hosts.get(id);
    if (host !== undefined && host.number !== -1) host.lastHeartbeatAt = this.#options.monotone();
  }

  /**
   * Sets whether the host is suspected to have failed, and tells the scheduler, which gives such a
   * host no new work.
   */
  #suspect(host: LiveHost, on: boolean): void {
    if (host.isSuspect === on) return;
    host.isSuspect = on;
    this.#options.loop.post({ kind: 'host-suspected', host: host.number, on });
    if (on) this.#options.events.suspected?.(host);
  }

  /**
   * Asks the host for its current kernels and prewarmed processes, and handles the answer as if the
   * host had just connected.
   */
  askReport(host: LiveHost): void {
    if (this.#asked.has(host.id)) return;
    this.#asked.add(host.id);
    const { links } = this.#options;
    Promise.all([
      links.request(host.id, { t: 'report' }),
      links.request(host.id, { t: 'list-pooled' }),
    ])
      .then(([kernels, pooled]) => this.hello({ ...host.hello!, kernels, pooled }))
      .catch((error) =>
        this.#options.log.warn(
          { err: error, host: host.id },
          'a host sent no report of its kernels',
        ),
      )
      .finally(() => this.#asked.delete(host.id));
  }

  /** The host's connection has closed. Only the heartbeat timeout declares it lost. */
  gone(id: string): void {
    const host = this.#hosts.get(id);
    if (host === undefined) return;
    host.hasHungUp = this.#isHeard(host);
    host.linked = false;
  }

  /**
   * Connected hosts that the scheduler does not use yet, that may be given work, and whose report
   * is current. Hosts with kernels come first, so that their replicas are kept.
   */
  free(): LiveHost[] {
    const free = this.all().filter(
      (host) =>
        host.number === -1 &&
        !host.stale &&
        this.#isHeard(host) &&
        this.#isSteady(host) &&
        this.#options.events.accepts(host),
    );
    const isEmpty = ({ hello }: LiveHost): number => Number(hello!.kernels.length === 0);
    return free.sort((a, b) => isEmpty(a) - isEmpty(b));
  }

  /** Gives the scheduler the site's own hosts, and as many others as it has requested. */
  match(): void {
    for (const host of this.free()) if (this.#hasPlaceFor(host)) this.offer(host);
  }

  #hasPlaceFor(host: LiveHost): boolean {
    const { events } = this.#options;
    return this.#wanted.length > 0 || (events.isOwn(host) && events.accepts(host) && this.#hasRoom);
  }

  get #hasRoom(): boolean {
    const { state } = this.#options.loop.core;
    return totalHostCount(state) < state.bounds.max;
  }

  /** Puts a connected, unused host into service, unless the site is at its limit of hosts. */
  offer(host: LiveHost): void {
    const { loop, expected, events } = this.#options;
    // The `host-up` of another host may have re-entered `match` and taken this host.
    if (this.#closed || host.number !== -1) return;
    if (this.#wanted.length === 0 && this.#hasRoom)
      loop.post({ kind: 'host-offered', isRunning: true });
    const { state } = loop.core;
    const type = events.rentedAs?.(host);
    const isItsPlace = (number: number): boolean =>
      type === undefined
        ? number === expected.indexOf(host.id)
        : state.hostTypes[state.hosts[number]!.type]!.name === type;
    const at = Math.max(0, this.#wanted.findIndex(isItsPlace));
    const [number] = this.#wanted.splice(at, 1);
    if (number === undefined) return;
    host.number = number;
    host.note = { kind: 'used' };
    // The scheduler treats this as a new host with no GPUs excluded, so forget old exclusions.
    host.unfit.clear();
    this.#byNumber.set(number, host);
    // Waiting cells must not get the GPUs of cells that have kept running on a returning host.
    const isSuspect = events.isRecovered() && host.hello!.kernels.length > 0;
    host.isSuspect = isSuspect;
    const isOwn = events.isOwn(host);
    // On a site that rents, `gpusPerHost` is the size of the rented machines.
    const isLimited = state.config.fixed && state.config.gpusPerHost > 0;
    const requested = state.hostTypes[state.hosts[number]!.type]!;
    const lendsAll = isOwn && !isLimited;
    const described = hostTypeFromReport(state, requested, host.hello!, lendsAll);
    host.gpuLabel = described?.gpuLabel;
    loop.post({
      kind: 'host-up',
      host: number,
      ...(isSuspect && { isSuspect }),
      ...(isOwn && { isOwn }),
      ...(described && { described }),
    });
    this.#excludeMissing(host, host.hello!);
    events.reported(host, host.hello!);
    this.#suspect(host, false);
  }

  /**
   * With `gpusPerHost`, the scheduler counts that many GPUs, so exclude those that this host lacks.
   */
  #excludeMissing(host: LiveHost, { gpus }: AgentHello): void {
    const { loop, log } = this.#options;
    const { number: at, id } = host;
    const counted = (loop.core.state.hosts[at]?.spec.gpuMillis ?? 0) / 1000;
    for (let device = gpus; device < counted; device++)
      loop.post({ kind: 'device-excluded', host: at, device, reason: 'operator' });
    if (gpus <= counted) return;
    host.note = { kind: 'partly-used', counted, gpus };
    log.warn({ host: id }, schedulingStatusText(host.note));
  }

  /**
   * Whether a host that was lost repeatedly has waited out its exponential backoff. Each loss makes
   * the other hosts replace its replicas, and that load could make them miss heartbeats too.
   */
  #isSteady({ lostAt, losses }: LiveHost): boolean {
    const { unsteadyWaitMs, unsteadyMostMs } = this.#options;
    const waitMs = losses < 2 ? 0 : backoffMs(unsteadyWaitMs, losses - 2, unsteadyMostMs);
    return this.#options.monotone() - lostAt >= waitMs;
  }

  #isHeard(host: LiveHost): boolean {
    const age = this.#options.monotone() - host.lastHeartbeatAt;
    return host.linked && host.hello !== undefined && age < this.#options.suspectMs;
  }

  #check(): void {
    const { suspectMs, beatMs, monotone, links } = this.#options;
    const now = monotone();
    const late = now - this.#checkedAt - beatMs;
    this.#checkedAt = now;
    for (const host of this.#hosts.values()) {
      if (host.hello === undefined) continue;
      // Do not count time in which the gateway's own event loop was stalled.
      if (late > beatMs) host.lastHeartbeatAt = Math.min(now, host.lastHeartbeatAt + late);
      const moves = this.#options.events.isMovedFrom(host);
      if (host.linked) links.notify(host.id, { t: 'gateway-beat', at: Date.now(), moves });
      const silentMs = now - host.lastHeartbeatAt;
      if (host.number === -1 || silentMs <= suspectMs) continue;
      this.#suspect(host, true);
      if (!this.#options.events.awaits(host, silentMs)) this.#lose(host, now);
    }
    this.match();
    this.#options.events.checked?.();
  }

  #lose(host: LiveHost, now: number, why = 'it was silent for too long'): void {
    const { loop, log, events } = this.#options;
    log.warn({ host: host.id }, `host lost: ${why}`);
    const { number } = host;
    this.#byNumber.delete(number);
    host.number = -1;
    host.linked = false;
    host.stale = true;
    host.isSuspect = false;
    host.losses = now - host.lostAt < this.#options.unsteadyMs ? host.losses + 1 : 1;
    host.lostAt = now;
    host.isLost = true;
    host.note = { kind: 'lost' };
    loop.post({ kind: 'host-lost', host: number });
    events.lost(host);
  }

  /** Declares a host with a revoked key lost, and tells the other hosts. */
  revoke(id: string): LiveHost {
    // Add the host if it is unknown: a key may be stolen and revoked before its host has ever
    // joined.
    const host = this.#hosts.get(id) ?? this.#add(id);
    if (host.number !== -1) this.#lose(host, this.#options.monotone());
    host.hello = undefined;
    host.linked = false;
    host.isLost = false;
    host.isRevoked = true;
    host.note = { kind: 'revoked' };
    this.#sendAddresses();
    return host;
  }

  #sendAddresses(): void {
    const hosts = this.all().flatMap(({ id, hello }) =>
      hello === undefined ? [] : [{ host: id, peer: hello.peer, key: hello.key }],
    );
    // A host whose key was renewed works with the old key until its link to the gateway ends.
    const inUse = new Set(this.all().map(({ linked, hello }) => linked && hello?.key));
    const revoked = this.#options.revoked().filter((key) => !inUse.has(key));
    const { links, hostOptions: options } = this.#options;
    for (const { id, linked } of this.#hosts.values())
      if (linked)
        links.notify(id, { t: 'hosts', hosts, revoked, grants: true, ...(options && { options }) });
  }
}

function hasSameGpus(a: AgentHello, b: AgentHello): boolean {
  return a.gpus === b.gpus && String(a.gpuModels) === String(b.gpuModels);
}
