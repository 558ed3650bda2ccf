import type { Logger } from 'pino';
import type { KeyPair } from '../protocol/keys/keys.ts';
import type { KeyAuthorizer } from '../protocol/keys/zap-authentication.ts';
import type { KernelMeta } from '../protocol/log/entries.ts';
import type { InProcessTransport } from '../protocol/wire/in-process-transport.ts';
import type { DeferredEndpoint } from '../protocol/wire/link-server.ts';
import type { HostAddress, HostOptionValues, MemberAddress } from '../protocol/wire/messages.ts';
import type { KernelStore } from '../stores/kernel-store.ts';
import type { GpuAccessControl } from './gpu/access-control-types.ts';
import type { KernelGpuHandle } from './gpu/kernel-gpu-handle.ts';
import type { HostSetupService } from './grants/report-accounts-and-pythons.ts';
import type {
  HostBlobStore,
  NotifyGateway,
  OutputBackpressure,
  PeerTransport,
  RaftLogStore,
  ReplicaHandle,
} from './interfaces.ts';
import type {
  KernelEvents,
  KernelRuntime,
  RuntimeFactory,
  RuntimeOptions,
} from './kernel/runtime.ts';
import type { AgentLimits } from './limits.ts';
import type { GatewayEndpoint } from './links/gateway-link.ts';
import type { AgentLogReader } from './links/log-reader.ts';
import type { HostStoreSaver } from './saving/host-saver.ts';
import type { SpareMemoryBudget } from './supervisor/spare-ram-budget.ts';
import type { ImportPreloader } from './undo/import-preloader.ts';

/** The system's hosts, the revoked public keys, and the options that the gateway has sent. */
export interface HostListAndOptions {
  readonly hosts: readonly HostAddress[];
  readonly revoked: readonly string[];
  readonly options?: HostOptionValues | undefined;
}

/** The resources that a host offers to kernels. */
export interface OfferedResources {
  gpus: number;
  hasSimulatedGpus?: boolean;
  gpuModels?: readonly string[];
  gpuList?: readonly { model: string; memoryMb: number }[];
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
}

/** Where an agent listens for peers, and the address that it advertises to them. */
export interface PeerListenAddress {
  listen: string;
  /** Port to listen on. 0 reuses the agent's previous port if it is free, or else picks any. */
  port: number;
  advertise: string;
  /** Port that peers are told to connect to. 0 means the listening port. */
  advertisePort: number;
  /** The endpoint for other machines, on a site that listens only once it has invited one. */
  deferred?: DeferredEndpoint;
}

export const LOOPBACK_PEER_ADDRESS: PeerListenAddress = {
  listen: '127.0.0.1',
  port: 0,
  advertise: '127.0.0.1',
  advertisePort: 0,
};

/** The dependencies that an agent gives each replica. */
export interface AgentReplicaDependencies {
  kernel: string;
  store: RaftLogStore;
  peers: PeerTransport;
  blobs: HostBlobStore;
  notify: NotifyGateway;
  room: OutputBackpressure;
  log: Logger;
  niced: boolean;
  /**
   * True if the kernel was hibernated before this host restarted. The kernel's process then starts
   * only when the gateway asks for it.
   */
  rests: boolean;
  /** folder for outputs that do not fit into memory */
  outputs: string;
  devices: KernelGpuHandle;
  memory: SpareMemoryBudget;
  /**
   * Starts processes in advance for an undo or a fork. If undefined, none are started in advance.
   */
  preloader?: ImportPreloader;
  saver: HostStoreSaver | undefined;
  /**
   * Creates the runtime of a kernel process without starting it. A replica's first runtime
   * (`first`) may use a prewarmed process.
   */
  makeRuntime(
    meta: KernelMeta,
    niced: boolean,
    first: boolean,
    events: KernelEvents,
    role?: RuntimeRoleOptions,
  ): KernelRuntime;
}

/** Options for a runtime that is not an ordinary, newly started process of a kernel. */
export interface RuntimeRoleOptions extends Pick<RuntimeOptions, 'isTemporary' | 'isAhead'> {
  /** A runtime that was started in advance, and whose process the new runtime takes over. */
  readonly inherited?: KernelRuntime | undefined;
}

/** Parameters for creating a replica that has no log on this host yet. */
export interface NewReplicaOptions {
  meta: KernelMeta;
  member: number;
  members: readonly MemberAddress[];
  joins: boolean;
}

/**
 * Creates and starts a replica; without `fresh`, from its log on this host. Resolves once the Raft
 * member exists. The process starts in the background.
 */
export type ReplicaOpener = (
  parts: AgentReplicaDependencies,
  fresh: NewReplicaOptions | undefined,
) => Promise<ReplicaHandle>;

/** Settings and dependencies that `startAgent` needs to run one host. */
export interface AgentOptions {
  /** id of this host */
  host: string;
  /** for a host of plain processes that may differ from the site's other machines */
  setup?: HostSetupService | undefined;
  /** This host's data directory, DATA/hosts/ID, which holds its Raft logs, blobs and outputs. */
  folder: string;
  /**
   * Parent directory of the kernel processes' socket directories. Must have mode 0700, and a path
   * short enough for Unix sockets.
   */
  runtimeDir: string;
  gateway: GatewayEndpoint;
  keys: KeyPair;
  /**
   * NotebookOS servers, such as the gateway or other agents, that run in this same Node process.
   */
  nearby?: InProcessTransport | undefined;
  /** Decides by public key which other agents may connect to this one. */
  allowed: KeyAuthorizer;
  /** The kernels' workspace directory, if the gateway should compare it across hosts. */
  workspace?: string;
  /** Where the agent listens for other agents. Defaults to the loopback interface. */
  reach?: PeerListenAddress | undefined;
  /** Receives the list of hosts: first the copy on disk, then each update from the gateway. */
  onHosts?: ((known: HostListAndOptions, from: 'memory' | 'gateway') => void) | undefined;
  /** Called when the gateway refuses this host's connection. The agent keeps retrying. */
  onRefused?: ((why: string) => void) | undefined;
  /** Called on each heartbeat once no gateway has been heard from for `withoutGatewayMs`. */
  onAbandoned?: () => void;
  capacity: OfferedResources;
  /** Controls access to the GPUs of `capacity`. Undefined if access is not controlled. */
  gpuAccess?: GpuAccessControl | undefined;
  runtimes: RuntimeFactory;
  /**
   * Whether to ask the gateway for a grant (the user's account, environment and secrets) before
   * starting each kernel process. Otherwise processes get an empty grant.
   */
  asksGrants?: boolean;
  openReplica: ReplicaOpener;
  /** The store in which kernel state survives the loss of its hosts, if there is one. */
  store?: KernelStore | undefined;
  /**
   * URL of the store for kernel state, which the agent reports to the gateway. Left out if the
   * gateway itself chose the store.
   */
  storeUrl?: string;
  log: Logger;
  /** Lets the gateway copy the log of a host that has its own data directory. */
  logReader?: AgentLogReader | undefined;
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
  /** Ends the kernel processes and closes all connections. Raft logs and blobs stay on disk. */
  close(): Promise<void>;
  /** Closes links at once and leaves processes running, as if the agent had been killed. */
  leave(): Promise<void>;
}
