import type { Logger } from 'pino';
import type { AgentHello, HostVitals, KernelPosition, KernelReport } from '../../wire/messages.ts';
import type { UnfitGpu } from '../../wire/unfit-gpu.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { GatewayLimits } from '../limits.ts';
import type { Agents } from '../links.ts';
import { DiskForecast } from './disk-forecast.ts';

export interface HostsOptions
  extends Pick<GatewayLimits, 'unsteadyMs' | 'unsteadyWaitMs' | 'unsteadyMostMs'> {
  loop: CoreLoop;
  links: Agents;
  log: Logger;
  /** ids of the hosts that belong to the system, in order: core's first numbers */
  expected: readonly string[];
  /** ms without a word after which a host gets no new work */
  suspectMs: number;
  beatMs: number;
  /** ms on a clock that never jumps */
  monotone: () => number;
  /** public keys of hosts that were shut out: the others are told */
  revoked: () => readonly string[];
  events: HostEvents;
}

/** A GPU that the agent of its host finds unfit. */
interface OutOfUse extends UnfitGpu {
  /** the device that was taken out of core's books for it; -1 while cells have all devices */
  readonly device: number;
}

/** A host with its agent. `number` is core's; -1 while it is not in core's books. */
export interface LiveHost {
  readonly id: string;
  number: number;
  linked: boolean;
  lastBeatAt: number;
  /** it was not heard for a moment, and has not reported since: it gets no new work */
  isSuspect: boolean;
  /** when it was lost last, and how often of late */
  lostAt: number;
  losses: number;
  /** it was lost, and has not been heard since */
  isLost: boolean;
  hello: AgentHello | undefined;
  /** what its hello said may be wrong by now: it was lost, or given back */
  stale: boolean;
  note: string;
  /** as its agent told last */
  vitals: HostVitals | undefined;
  /** when its disk will be full */
  readonly disk: DiskForecast;
  /** its GPUs that are not to be used, by the host's numbers */
  readonly unfit: Map<number, OutOfUse>;
}

export interface HostEvents {
  /** Its agent said hello and the host is in core's books. */
  reported(host: LiveHost, hello: AgentHello): void;
  positions(host: LiveHost, positions: readonly KernelPosition[]): void;
  /** Its agent said hello, and core has no use for it now. */
  idle(host: LiveHost, hello: AgentHello): void;
  /** It is silent: whether something on it is still worth waiting for. */
  awaits(host: LiveHost, silentMs: number): boolean;
  /** It was silent for too long; core knows. */
  lost(host: LiveHost): void;
  /** Whether it may have work. */
  accepts(host: LiveHost): boolean;
  /** Its agent is to end, and replicas are on their way from it to other hosts. */
  isMovedFrom(host: LiveHost): boolean;
}

/**
 * Hosts as core numbers them and as agents name them; failure detection by beats. A host that falls
 * silent is suspect at first. One that comes back after it was lost is a new one to core.
 */
export class Hosts {
  readonly #options: HostsOptions;
  readonly #hosts = new Map<string, LiveHost>();
  readonly #byNumber = new Map<number, LiveHost>();
  /** numbers that core has asked for, without a host yet */
  readonly #wanted: number[] = [];
  /** hosts that are asked for a report */
  readonly #asked = new Set<string>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;
  #checkedAt: number;

  constructor(options: HostsOptions) {
    this.#options = options;
    this.#checkedAt = options.monotone();
    for (const id of options.expected) this.#add(id);
  }

  #add(id: string): LiveHost {
    const host: LiveHost = {
      id,
      number: -1,
      linked: false,
      lastBeatAt: Number.NEGATIVE_INFINITY,
      isSuspect: false,
      lostAt: Number.NEGATIVE_INFINITY,
      losses: 0,
      isLost: false,
      hello: undefined,
      stale: false,
      note: 'its agent has not reported yet',
      vitals: undefined,
      disk: new DiskForecast(),
      unfit: new Map(),
    };
    this.#hosts.set(id, host);
    return host;
  }

  start(): void {
    this.#timer = setInterval(() => this.#check(), this.#options.beatMs);
  }

  close(): void {
    this.#closed = true;
    clearInterval(this.#timer);
  }

  all(): LiveHost[] {
    return [...this.#hosts.values()];
  }

  get(id: string): LiveHost | undefined {
    return this.#hosts.get(id);
  }

  byNumber(number: number): LiveHost | undefined {
    return this.#byNumber.get(number);
  }

  /** In core's books: its agent is heard. */
  isUp(id: string): boolean {
    return (this.#hosts.get(id)?.number ?? -1) !== -1;
  }

  isHeard(id: string): boolean {
    const host = this.#hosts.get(id);
    return host !== undefined && this.#isHeard(host);
  }

  /** Core asks for a host: the next that is heard and has no number. */
  wanted(number: number): void {
    this.#wanted.push(number);
    // Core is in the middle of a step, and what a host reports is to be taken in between steps.
    queueMicrotask(() => this.match());
  }

  isWanted(number: number): boolean {
    return this.#wanted.includes(number);
  }

  /** Nobody will get the number; false when somebody has it. */
  withdraw(number: number): boolean {
    const at = this.#wanted.indexOf(number);
    if (at === -1) return false;
    this.#wanted.splice(at, 1);
    return true;
  }

  /** Core has given the host back, and nothing of ours is on it. */
  unbind(host: LiveHost): void {
    this.#byNumber.delete(host.number);
    host.number = -1;
    host.note = 'given back';
    host.stale = true;
    host.hello = { ...host.hello!, kernels: [], pooled: [] };
  }

  /**
   * Why a hello may not be the host that it names: that one is there and heard at another address.
   * '' when it may be.
   */
  rivalOf({ host: id, peer }: AgentHello): string {
    const host = this.#hosts.get(id);
    if (host?.hello === undefined || host.hello.peer === peer || !this.#isHeard(host)) return '';
    return `host ${id} is there already, at ${host.hello.peer}: give each host an id of its own`;
  }

  hello(hello: AgentHello): void {
    const host = this.#hosts.get(hello.host) ?? this.#add(hello.host);
    host.hello = hello;
    host.stale = false;
    host.isLost = false;
    host.linked = true;
    host.lastBeatAt = this.#options.monotone();
    if (host.number === -1) host.note = 'waits for a place in the cluster';
    this.#tellAddresses();
    if (host.number !== -1) {
      this.#options.events.reported(host, hello);
      this.#suspect(host, false);
      return;
    }
    this.match();
    if (host.number === -1) this.#options.events.idle(host, hello);
  }

  beat(id: string, positions: readonly KernelPosition[], vitals?: HostVitals): void {
    const host = this.#hosts.get(id);
    if (host === undefined || host.hello === undefined) return;
    host.vitals = vitals ?? host.vitals;
    if (vitals !== undefined) host.disk.add(this.#options.monotone(), vitals.diskFreeBytes);
    host.lastBeatAt = this.#options.monotone();
    host.linked = true;
    // What it told while it was not heard may be lost.
    if (host.isSuspect) this.#askReport(host);
    else if (host.number !== -1) this.#options.events.positions(host, positions);
    else if (host.stale || host.hello.kernels.length > 0 || this.#wanted.length > 0)
      this.#askReport(host);
  }

  /** Whatever an agent says, its host lives: beats wait behind the outputs that a kernel floods. */
  heard(id: string): void {
    const host = this.#hosts.get(id);
    if (host !== undefined && host.number !== -1) host.lastBeatAt = this.#options.monotone();
  }

  /** Core gives a silent host nothing new, until that has reported. */
  #suspect(host: LiveHost, on: boolean): void {
    if (host.isSuspect === on) return;
    host.isSuspect = on;
    this.#options.loop.post({ kind: 'host-suspected', host: host.number, on });
  }

  /** It is heard again: what its hello said is old. */
  #askReport(host: LiveHost): void {
    if (this.#asked.has(host.id)) return;
    this.#asked.add(host.id);
    const { links } = this.#options;
    Promise.all([
      links.request(host.id, { t: 'report' }) as Promise<KernelReport[]>,
      links.request(host.id, { t: 'list-pooled' }) as Promise<string[]>,
    ])
      .then(([kernels, pooled]) => this.hello({ ...host.hello!, kernels, pooled }))
      .catch((error) => this.#options.log.warn({ err: error, host: host.id }, 'no report'))
      .finally(() => this.#asked.delete(host.id));
  }

  /** Its connection ended; the lease decides what that means. */
  gone(id: string): void {
    const host = this.#hosts.get(id);
    if (host !== undefined) host.linked = false;
  }

  /**
   * Hosts that may have work and have none, of which it is known what they hold. Those with
   * kernels come first: they lose no copies.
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

  /** Gives hosts that are heard the numbers that core has asked for. */
  match(): void {
    if (this.#closed) return;
    for (const host of this.free()) {
      if (this.#wanted.length === 0) return;
      // What follows from a host that is up may have asked for this one.
      if (host.number !== -1) continue;
      const own = this.#options.expected.indexOf(host.id);
      const at = Math.max(0, this.#wanted.indexOf(own));
      const number = this.#wanted.splice(at, 1)[0]!;
      host.number = number;
      host.note = '';
      // To core it is a new host with all its GPUs.
      host.unfit.clear();
      this.#byNumber.set(number, host);
      this.#options.loop.post({ kind: 'host-up', host: number });
      this.#excludeMissing(host, host.hello!);
      this.#options.events.reported(host, host.hello!);
    }
  }

  /** Core counts with the same GPUs on all hosts; those that one lacks are never given out. */
  #excludeMissing(host: LiveHost, { gpus }: AgentHello): void {
    const { loop, log } = this.#options;
    const { number: at, id } = host;
    const counted = (loop.core.state.hosts[at]?.spec.gpuMillis ?? 0) / 1000;
    for (let device = gpus; device < counted; device++)
      loop.post({ kind: 'device-excluded', host: at, device, reason: 'operator' });
    if (gpus <= counted) return;
    host.note = `${counted} of its ${gpus} GPUs are used: start the gateway with --gpus-per-host ${gpus}`;
    log.warn({ host: id }, host.note);
  }

  /**
   * Replacing what a host had is work for all others: one that comes and goes has to stay for a
   * while, longer each time, or a load that has made it late would make all of them late.
   */
  #isSteady({ lostAt, losses }: LiveHost): boolean {
    const { unsteadyWaitMs, unsteadyMostMs } = this.#options;
    const waitMs = losses < 2 ? 0 : Math.min(unsteadyMostMs, unsteadyWaitMs * 2 ** (losses - 2));
    return this.#options.monotone() - lostAt >= waitMs;
  }

  #isHeard(host: LiveHost): boolean {
    const age = this.#options.monotone() - host.lastBeatAt;
    return host.linked && host.hello !== undefined && age < this.#options.suspectMs;
  }

  #check(): void {
    const { suspectMs, beatMs, monotone, links } = this.#options;
    const now = monotone();
    const late = now - this.#checkedAt - beatMs;
    this.#checkedAt = now;
    for (const host of this.#hosts.values()) {
      if (host.hello === undefined) continue;
      // While this process itself stood still, nobody could be heard.
      if (late > beatMs) host.lastBeatAt = Math.min(now, host.lastBeatAt + late);
      const moves = this.#options.events.isMovedFrom(host);
      if (host.linked) links.tell(host.id, { t: 'gateway-beat', at: Date.now(), moves });
      const silentMs = now - host.lastBeatAt;
      if (host.number === -1 || silentMs <= suspectMs) continue;
      this.#suspect(host, true);
      if (!this.#options.events.awaits(host, silentMs)) this.#lose(host, now);
    }
    if (this.#wanted.length > 0) this.match();
  }

  #lose(host: LiveHost, now: number): void {
    const { loop, log, events } = this.#options;
    log.warn({ host: host.id }, 'host lost: it was silent for too long');
    const { number } = host;
    this.#byNumber.delete(number);
    host.number = -1;
    host.linked = false;
    host.stale = true;
    host.isSuspect = false;
    host.losses = now - host.lostAt < this.#options.unsteadyMs ? host.losses + 1 : 1;
    host.lostAt = now;
    host.isLost = true;
    host.note = 'no beats: the host, its agent or the network is down';
    loop.post({ kind: 'host-lost', host: number });
    events.lost(host);
  }

  /** Its key counts no more: what it had is lost now, and the others hear of that. */
  revoke(id: string): LiveHost {
    // A key can be stolen before its host has ever joined.
    const host = this.#hosts.get(id) ?? this.#add(id);
    if (host.number !== -1) this.#lose(host, this.#options.monotone());
    host.hello = undefined;
    host.linked = false;
    host.isLost = false;
    host.note = 'its key was revoked';
    this.#tellAddresses();
    return host;
  }

  #tellAddresses(): void {
    const hosts = this.all().flatMap(({ id, hello }) =>
      hello === undefined ? [] : [{ host: id, peer: hello.peer, key: hello.key }],
    );
    // A host whose key was renewed works with the old key until its link to the gateway ends.
    const inUse = new Set(this.all().map(({ linked, hello }) => linked && hello?.key));
    const revoked = this.#options.revoked().filter((key) => !inUse.has(key));
    for (const { id, linked } of this.#hosts.values())
      if (linked) this.#options.links.tell(id, { t: 'hosts', hosts, revoked, grants: true });
  }
}
