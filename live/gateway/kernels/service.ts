import type { Channel, JupyterMessage } from '../../jupyter/message.ts';

/** What the Jupyter API asks of the rest of the gateway. Users see their own kernels only. */
export interface KernelService {
  /** Answer of GET /api/kernelspecs, and the folder of each spec's resource files. */
  specs(): Promise<KernelSpecs>;
  /** Resolves once the kernel answers. NbosError `spec-unknown`, `quota`, `kernel-failed`. */
  create(request: CreateKernel): Promise<KernelModel>;
  list(user: User): KernelModel[];
  /** undefined for an unknown one and for another user's */
  get(kernel: string, user: User): KernelModel | undefined;
  /**
   * Its notebook gets the kernel back when it is opened again, unless this `isFinal`: then nothing
   * of the kernel comes back, nor of those that the notebook had before.
   */
  remove(kernel: string, isFinal?: boolean): Promise<void>;
  interrupt(kernel: string): Promise<void>;
  restart(kernel: string): Promise<KernelModel>;
  /** Notebook path, name, type of the Jupyter session that the kernel belongs to. */
  annotate(kernel: string, session: SessionFields): Promise<void>;
  /** What `annotate` or `create` stored, so that sessions live as long as their kernels. */
  sessionOf(kernel: string): SessionFields;
  /** Joins a client: it is told the state at once, and gets what others get from here on. */
  attach(kernel: string, client: KernelClient): Attachment;
  /**
   * Outputs of a cell so far in nbformat, with clears and updates folded; undefined when unknown.
   */
  outputsOf(kernel: string, msgId: string): readonly unknown[] | undefined;
}

export const KERNEL_ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

export interface User {
  id: string;
  admin: boolean;
}

export interface KernelSpecs {
  default: string;
  specs: Record<string, KernelSpec>;
}

export interface KernelSpec {
  name: string;
  spec: Record<string, unknown>;
  /** of its logos, '' for none */
  folder: string;
  /** of its containers, where the gateway knows that */
  image?: string | undefined;
  /** the operator has named it in the site's file */
  environment?: { prewarm: number };
}

export interface CreateKernel extends SessionFields {
  spec: string;
  user: User;
  /** KERNEL_* as sent */
  env: Record<string, string>;
  /** the UUID that the client has chosen; NbosError `kernel-exists` when it is taken */
  kernel?: string | undefined;
  /** aborted when nobody waits for the kernel any more: then it is removed */
  signal?: AbortSignal;
}

export interface SessionFields {
  path: string;
  name: string;
  type: string;
  /** id of the Jupyter session, '' for none */
  id: string;
}

export interface KernelModel {
  id: string;
  name: string;
  /** 2026-11-23T13:09:56.416462Z */
  last_activity: string;
  execution_state: 'starting' | 'idle' | 'busy' | 'restarting' | 'dead';
  connections: number;
  reason?: string;
}

/** One connection, in whatever framing. */
export interface KernelClient {
  readonly user: User;
  /** of the URL; '' when it sent none */
  readonly session: string;
  /** address of the dashboard, as this client reaches the gateway */
  readonly page?: string | undefined;
  /** Hands over a message; false when the client does not read and is being dropped. */
  send(channel: Channel, message: JupyterMessage): boolean;
  /** it has stopped to answer, as a laptop that sleeps: what it is given may be lost */
  readonly isAway: boolean;
  /** bytes accepted and not yet on the wire */
  readonly backlog: number;
  close(code: 1001 | 1011 | 1012, reason: string): void;
}

/** A connected client of a kernel. */
export interface ClientLink {
  readonly client: KernelClient;
  /** the client's own name of itself; '' when it has none */
  readonly session: string;
  open: boolean;
  /** last entry of the replay buffer that it was given */
  position: number;
}

export interface Attachment {
  /** A message of the client; malformed ones throw NbosError `message-invalid`. */
  receive(channel: Channel, message: JupyterMessage): void;
  /** last entry of the replay buffer that the client was given */
  position(): number;
  /** It has entries up to `received`; without it, all that it was given. */
  detach(received?: number): void;
}
