import type { NbosError } from '../../../../core/errors.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { OutputSequencer } from './output-sequencer.ts';
import { ReplayBuffer } from './replay-buffer.ts';
import type { AttachedClient } from './service-interface.ts';

/** A kernel's clients, and what each has received. Only `delivery/` writes it. */
export class KernelClients {
  readonly links = new Set<AttachedClient>();
  /**
   * By session of a disconnected client: index of the last replay buffer entry that it received, or
   * -1 for a client of an earlier gateway.
   */
  readonly positions = new Map<string, number>();
  /**
   * Session id of the client that last fetched missed outputs itself, as JupyterLab's extension
   * does after a reload. That client needs no note about missed outputs.
   */
  reattached: string | undefined;
  readonly replay = new ReplayBuffer();
  readonly streams = new OutputSequencer();
  /** by Raft member id: sequence number of the last output that an earlier gateway delivered */
  readonly seenBefore = new Map<number, number>();
  /** Raft log index up to which clients have their cells' replies; agents are told this value */
  toldReplied = 0;

  /** Expects a client of an earlier gateway to reconnect. */
  expect(session: string): void {
    if (session !== '') this.positions.set(session, -1);
  }
}

/** Messages other than cells, between clients and the process. Only the router writes it. */
export class MessageRoutingState {
  /** Raft member id of the replica that got the latest client message; 0 before the first */
  addressed = 0;
  /** senders of unanswered shell and control requests, by msg_id */
  readonly asked = new Map<string, { link: AttachedClient; channel: 'shell' | 'control' }>();
  /** client messages held until the kernel has a process */
  readonly held: { channel: 'shell' | 'control' | 'stdin'; message: JupyterMessage }[] = [];
  pendingInput: JupyterMessage | undefined;
  /** the last kernel_info_reply message of the kernel's process */
  info: JupyterMessage | undefined;

  closePrompt(): void {
    this.pendingInput = undefined;
  }
}

/** A user's request to hibernate a kernel. Times are in ms since the epoch. */
export interface HibernationRequest {
  readonly by: string;
  readonly at: number;
  /** when the request succeeded, or failed with `refusal` */
  endedAt?: number;
  refusal?: NbosError;
}

/** Who wants the kernel, and when it was last used. Only `kernel-control/` writes it. */
export class KernelActivity {
  /** performance.now() until which the kernel is reserved for the client that requested it */
  claimedUntil = 0;
  /** number of forks that wait for this kernel to be restored from the store */
  waitingForks = 0;
  lastActivityMs = 0;
  /** when a client was last seen connected, ms since the epoch */
  lastOpenMs = 0;
  /** the latest request to hibernate */
  hibernation: HibernationRequest | undefined;

  used(dateMs: number): void {
    this.lastActivityMs = dateMs;
  }

  seenOpen(dateMs: number): void {
    this.lastOpenMs = dateMs;
  }
}
