import type { Logger } from 'pino';
import type { KernelMeta } from '../log/entries.ts';
import type { KernelStore } from '../stores/kernel-store.ts';
import type { KeyPair } from '../wire/keys.ts';
import type { HostAddress, MemberAddress } from '../wire/messages.ts';
import type { Nearby } from '../wire/nearby.ts';
import type { Gatekeeper } from '../wire/zap.ts';
import type { GpuAccess } from './gpu/access.ts';
import type { KernelDevices } from './gpu/device-guard.ts';
import type { KernelEvents, KernelRuntime, RuntimeFactory } from './kernel/runtime.ts';
import type { AgentLimits } from './limits.ts';
import type { GatewayPlace } from './links/gateway-link.ts';
import type { Blobs, LogStore, Peers, Replica, Room, Tell } from './ports.ts';
import type { Saver } from './saving/saver.ts';

/** Who belongs to the system, and whose keys were shut out of it. */
export interface HostsKnown {
  readonly hosts: readonly HostAddress[];
  readonly revoked: readonly string[];
}

/** What a host has to give. */
export interface Capacity {
  gpus: number;
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
}

/** Addresses of a host among others. */
export interface Reach {
  /** address to listen on */
  listen: string;
  /** 0: the port of before if it is free, else any */
  port: number;
  /** address by which others know it */
  advertise: string;
  /** 0: the one that is listened on */
  advertisePort: number;
}

export const LOOPBACK: Reach = {
  listen: '127.0.0.1',
  port: 0,
  advertise: '127.0.0.1',
  advertisePort: 0,
};

/** What one replica is made with. */
export interface ReplicaParts {
  kernel: string;
  store: LogStore;
  peers: Peers;
  blobs: Blobs;
  tell: Tell;
  room: Room;
  log: Logger;
  niced: boolean;
  /** the kernel slept before this host restarted: start its process only when the gateway asks */
  rests: boolean;
  /** folder for outputs that do not fit into memory */
  outputs: string;
  devices: KernelDevices;
  saver: Saver | undefined;
  /** A process that is not started; the first one may be a pooled one. */
  makeRuntime(
    meta: KernelMeta,
    niced: boolean,
    first: boolean,
    events: KernelEvents,
  ): KernelRuntime;
}

/** A replica that is new on its host. */
export interface FreshReplica {
  meta: KernelMeta;
  member: number;
  members: readonly MemberAddress[];
  joins: boolean;
}

/**
 * Makes a replica and starts it; without `fresh` from what the store has. Resolves once its Raft
 * member exists; its process is started behind that.
 */
export type OpenReplica = (
  parts: ReplicaParts,
  fresh: FreshReplica | undefined,
) => Promise<Replica>;

export interface AgentOptions {
  /** id of this host */
  host: string;
  /** DATA/hosts/ID: log, blobs, outputs */
  folder: string;
  /** 0700, with a short path: folders of processes with their sockets */
  runtimeDir: string;
  gateway: GatewayPlace;
  keys: KeyPair;
  /** what else of the system is in this process; undefined for nothing */
  nearby?: Nearby | undefined;
  /** agents that may connect */
  allowed: Gatekeeper;
  /** folder that its kernels work in, when the gateway is to compare it with the others' */
  workspace?: string;
  /** where other agents are heard and how they reach it; the loopback when left out */
  reach?: Reach | undefined;
  /** Who else belongs to the system: what was remembered, then what the gateway says. */
  onHosts?: ((known: HostsKnown, from: 'memory' | 'gateway') => void) | undefined;
  /** The gateway does not let this host in; it is asked again. */
  onRefused?: ((why: string) => void) | undefined;
  capacity: Capacity;
  /** how kernels reach the GPUs of `capacity`; undefined where nothing keeps them from any */
  gpuAccess?: GpuAccess | undefined;
  runtimes: RuntimeFactory;
  /** the gateway is asked what each process gets; left out: they get nothing but their kernel's */
  asksGrants?: boolean;
  openReplica: OpenReplica;
  /** where state outlives the hosts that have it; undefined for nowhere */
  store?: KernelStore | undefined;
  /** what the gateway is told of that store, where the gateway has not chosen it */
  storeUrl?: string;
  log: Logger;
  limits?: Partial<AgentLimits>;
}

export interface Agent {
  readonly host: string;
  /** tcp endpoint for other agents */
  readonly peer: string;
  /**
   * The host is to be left: resolves once its cells have ended and its kernels are elsewhere, or
   * after `handOverMs`.
   */
  handOver(): Promise<void>;
  /** Ends processes and links; logs and blobs stay. */
  close(): Promise<void>;
  /** Ends links at once and leaves processes alone, as when it is killed. */
  leave(): Promise<void>;
}
