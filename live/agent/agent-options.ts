import type { Logger } from 'pino';
import type { KeyPair } from '../keys/keys.ts';
import type { Gatekeeper } from '../keys/zap.ts';
import type { KernelMeta } from '../log/entries.ts';
import type { KernelStore } from '../stores/kernel-store.ts';
import type { HostAddress, MemberAddress } from '../wire/messages.ts';
import type { Nearby } from '../wire/nearby.ts';
import type { GpuAccess } from './gpu/access.ts';
import type { KernelDevices } from './gpu/device-guard.ts';
import type { KernelEvents, KernelRuntime, RuntimeFactory } from './kernel/runtime.ts';
import type { AgentLimits } from './limits.ts';
import type { GatewayPlace } from './links/gateway-link.ts';
import type { Blobs, LogStore, Peers, Replica, Room, Tell } from './ports.ts';
import type { Saver } from './saving/saver.ts';

/** The system's hosts, and the revoked public keys. */
export interface HostsKnown {
  readonly hosts: readonly HostAddress[];
  readonly revoked: readonly string[];
}

/** The resources that a host offers to kernels. */
export interface Capacity {
  gpus: number;
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
}

/** Where an agent listens for peers, and the address that it advertises to them. */
export interface Reach {
  listen: string;
  /** Port to listen on. 0 reuses the agent's previous port if it is free, or else picks any. */
  port: number;
  advertise: string;
  /** Port that peers are told to connect to. 0 means the listening port. */
  advertisePort: number;
}

export const LOOPBACK: Reach = {
  listen: '127.0.0.1',
  port: 0,
  advertise: '127.0.0.1',
  advertisePort: 0,
};

/** The dependencies that an agent gives each replica. */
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
  /**
   * Creates the runtime of a kernel process without starting it. A replica's first runtime
   * (`first`) may use a prewarmed process.
   */
  makeRuntime(
    meta: KernelMeta,
    niced: boolean,
    first: boolean,
    events: KernelEvents,
    isTemporary?: boolean,
  ): KernelRuntime;
}

/** Parameters for creating a replica that has no log on this host yet. */
export interface FreshReplica {
  meta: KernelMeta;
  member: number;
  members: readonly MemberAddress[];
  joins: boolean;
}

/**
 * Creates and starts a replica; without `fresh`, from its log on this host. Resolves once the Raft
 * member exists. The process starts in the background.
 */
export type OpenReplica = (
  parts: ReplicaParts,
  fresh: FreshReplica | undefined,
) => Promise<Replica>;

export interface AgentOptions {
  /** id of this host */
  host: string;
  /** This host's data directory, DATA/hosts/ID, which holds its Raft logs, blobs and outputs. */
  folder: string;
  /** Holds each process's directory and sockets. Must have mode 0700 and a short path. */
  runtimeDir: string;
  gateway: GatewayPlace;
  keys: KeyPair;
  /** Other servers of the system in this process, if any. */
  nearby?: Nearby | undefined;
  /** agents that may connect */
  allowed: Gatekeeper;
  /** The kernels' workspace directory, if the gateway should compare it across hosts. */
  workspace?: string;
  /** Where the agent listens for other agents. Defaults to the loopback interface. */
  reach?: Reach | undefined;
  /** Receives the list of hosts: first the copy on disk, then each update from the gateway. */
  onHosts?: ((known: HostsKnown, from: 'memory' | 'gateway') => void) | undefined;
  /** The gateway has refused this host. The agent keeps retrying. */
  onRefused?: ((why: string) => void) | undefined;
  /** No gateway has been heard for `withoutGatewayMs`. */
  onAbandoned?: () => void;
  capacity: Capacity;
  /** Controls access to the GPUs of `capacity`. Undefined if access is not controlled. */
  gpuAccess?: GpuAccess | undefined;
  runtimes: RuntimeFactory;
  /**
   * Whether to ask the gateway for a grant (the user's account, environment and secrets) before
   * starting each kernel process. Otherwise processes get an empty grant.
   */
  asksGrants?: boolean;
  openReplica: OpenReplica;
  /** The store in which kernel state survives the loss of its hosts, if there is one. */
  store?: KernelStore | undefined;
  /** The store's URL to report to the gateway, unless the gateway chose the store. */
  storeUrl?: string;
  log: Logger;
  limits?: Partial<AgentLimits>;
}

/** A running agent, which manages the replicas and kernel processes of one host. */
export interface Agent {
  readonly host: string;
  /** tcp endpoint for other agents */
  readonly peer: string;
  /**
   * Drains the host. Resolves once its cells have ended and its kernels have moved, or after
   * `handOverMs`.
   */
  handOver(): Promise<void>;
  /** Ends processes and links; logs and blobs stay. */
  close(): Promise<void>;
  /** Closes links at once and leaves processes running, as if the agent had been killed. */
  leave(): Promise<void>;
}
