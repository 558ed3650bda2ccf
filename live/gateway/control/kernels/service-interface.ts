import type { Channel, JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { NotebookIdentity } from '../../../protocol/notebook/notebook-identity.ts';
import type { User } from '../../users/known-users.ts';

/** What the Jupyter API asks of the rest of the gateway. Users see their own kernels only. */
export interface KernelService {
  /** The site's kernelspecs. With `asker`, that user's own are included. */
  specs(asker?: KernelSpecRequester): Promise<KernelSpecs>;
  /**
   * Creates a kernel, and resolves once it can take requests. Rejects with NbosError
   * `spec-unknown`, `quota` or `kernel-failed`.
   */
  create(request: CreateKernelRequest): Promise<KernelModel>;
  list(user: User, withJobs?: boolean): KernelModel[];
  /** Looks up a kernel. Returns undefined if it is unknown, or the user may not see it. */
  get(kernel: string, user: User): KernelModel | undefined;
  /**
   * Shuts a kernel down. Its notebook gets it back when reopened, unless `isFinal`, which also
   * deletes the notebook's earlier retained kernels. The kernel that is next created with the same
   * `successor` inherits `%gpus` and the toolbar's choices.
   */
  remove(kernel: string, isFinal?: boolean, successor?: string, by?: User): Promise<void>;
  /** A client is done with the kernel: shuts it down, unless its owner's cells are to continue. */
  leave(kernel: string, how: ClientLeaveReason, user: User): Promise<void>;
  /**
   * Interrupts the kernel. `mayShutDown` means that this may be the interrupt that Jupyter sends
   * before each shutdown.
   */
  interrupt(kernel: string, mayShutDown?: boolean, by?: User): Promise<void>;
  /** Interrupts one cell if it runs, or withdraws it if it waits. An earlier cell continues. */
  interruptCell(kernel: string, msgId: string, by?: User): void;
  /** If `by` is not the owner, here and above, the owner is told. A restart then keeps her variables. */
  restart(kernel: string, by?: User): Promise<KernelModel>;
  /** Stores the path, name and type of the kernel's Jupyter session, as `user` asks. */
  annotate(kernel: string, session: SessionFields, user?: User): Promise<void>;
  /**
   * If the notebook at `path` was replaced by another file, ends the user's Jupyter session of that
   * path, unless a client is connected. The kernel and its variables stay.
   */
  checkNotebook(path: string, user: User): Promise<void>;
  /** The kernel's Jupyter session, as `annotate` or `create` stored it with the kernel. */
  sessionOf(kernel: string): SessionFields;
  /** Connects a client, which gets the kernel's state at once and then all broadcasts. */
  attach(kernel: string, client: ClientTransport): KernelClientHandle;
  /**
   * Outputs of a cell so far in nbformat, with clears and updates folded; undefined when unknown.
   */
  outputsOf(
    kernel: string,
    msgId: string,
    wanted?: { forFile: boolean },
  ): readonly unknown[] | undefined;
}

/**
 * How a client leaves its kernel. `shutdown`: it asked for one. `gone`: it ended without asking, as
 * reported by the relay between Jupyter and the gateway.
 */
export type ClientLeaveReason = 'shutdown' | 'gone';

export const KERNEL_ID_PATTERN = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** The kernelspecs that the gateway offers, by name, and the name of the default one. */
export interface KernelSpecs {
  default: string;
  specs: Record<string, KernelSpec>;
}

/** A kind of kernel that clients can start. `spec` has the fields of Jupyter's kernel.json. */
export interface KernelSpec {
  name: string;
  spec: Record<string, unknown>;
  /** directory with the kernelspec's logos; '' for none */
  folder: string;
  /** the kernelspec's container image, if the gateway knows it */
  image?: string | undefined;
  /** set if the operator defined this kernelspec as an environment in the site file */
  environment?: { prewarm: number };
  /** set if a user has made this kernelspec, or its virtual environment */
  isOwn?: true;
  /** why a user's kernel.json cannot be used */
  problem?: string;
}

/** A user who asks for kernelspecs, and the directory of the notebook or job that needs one. */
export interface KernelSpecRequester {
  user: User;
  near?: string | undefined;
}

/** A request to create a kernel. */
export interface CreateKernelRequest extends SessionFields {
  spec: string;
  user: User;
  /** the KERNEL_* environment variables that the client sent */
  env: Record<string, string>;
  /** the UUID that the client has chosen; NbosError `kernel-exists` when it is taken */
  kernel?: string | undefined;
  /** the new kernel inherits the settings of the kernel that was removed with this `successor` */
  successor?: string | undefined;
  /** the notebook as the client sees it, which counts if the gateway cannot see the file */
  notebook?: NotebookIdentity | undefined;
  /**
   * The client is a guest, such as `nbos exec`. It gets the notebook's kernel even while another
   * client uses that, and never keeps the kernel from the notebook's next client.
   */
  isGuest?: boolean;
  /** the client needs the kernel for a moment, so it displaces no retained kernel */
  isTemporary?: boolean | undefined;
  /** the kernel of a job: it has one replica and no notebook, and `create` does not await it */
  isJob?: boolean;
  /** the scheduler's number of the only host on which the kernel may be placed */
  onlyHost?: number | undefined;
  /** the type or least size of the kernel's GPUs; default: that of its kernelspec */
  gpuType?: string | undefined;
  /** aborting this signal removes the kernel that is being created */
  signal?: AbortSignal;
}

/** The fields of a Jupyter session, which ties a kernel to a notebook or console. */
export interface SessionFields {
  path: string;
  name: string;
  type: string;
  /** id of the Jupyter session, '' for none */
  id: string;
}

/** A kernel as Jupyter's /api/kernels describes it. */
export interface KernelModel {
  id: string;
  name: string;
  /** time of the kernel's last activity, such as 2026-11-23T13:09:56.416462Z */
  last_activity: string;
  execution_state: 'starting' | 'idle' | 'busy' | 'restarting' | 'dead';
  connections: number;
  reason?: string;
}

/** A client's connection to a kernel, independent of the WebSocket framing. */
export interface ClientTransport {
  readonly user: User;
  /** the session id from the URL; '' if none was sent */
  readonly session: string;
  /**
   * The client says that it was connected before. A new gateway otherwise recognises only clients
   * whose cells carry the session id of their connection, which a relay's cells do not.
   */
  readonly reconnects?: boolean;
  /** address of the dashboard, as this client reaches the gateway */
  readonly page?: string | undefined;
  /** Sends a message. Returns false if the client is not reading and is being dropped. */
  send(channel: Channel, message: JupyterMessage): boolean;
  /** the client has stopped answering, like a sleeping laptop: messages to it may be lost */
  readonly isAway: boolean;
  /** bytes queued for this client that are not yet written to the network */
  readonly backlog: number;
  close(code: 1001 | 1011 | 1012, reason: string): void;
}

/** A connected client of a kernel. */
export interface AttachedClient {
  readonly client: ClientTransport;
  /** the client's session id; '' if it has none */
  readonly session: string;
  /** the client was connected to the previous gateway, and has what that gateway delivered */
  readonly isTakenOver?: boolean;
  open: boolean;
  /** index, in the kernel's replay buffer, of the last message sent to the client */
  position: number;
}

/** The handle through which a connected client sends messages to its kernel, and disconnects. */
export interface KernelClientHandle {
  /** Handles a message from the client. Throws NbosError `message-invalid` if it is malformed. */
  receive(channel: Channel, message: JupyterMessage): void;
  /** The index, in the kernel's replay buffer, of the last message sent to the client. */
  position(): number;
  /**
   * Disconnects. `received` is the last replay entry known to have arrived; by default, all sent.
   */
  detach(received?: number): void;
}
