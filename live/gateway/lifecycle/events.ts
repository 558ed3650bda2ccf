import type { Annotation, KernelMeta } from '../../log/entries.ts';
import type { Replica } from './life.ts';

/** What a client, an agent or the timer says of a kernel, or the outcome of an effect. */
export type LifeEvent =
  | { kind: 'tick' }
  /** A cell or a message waits for a process. */
  | { kind: 'needed' }
  | { kind: 'sleep-asked'; force: boolean }
  | { kind: 'shut-down'; isFinal: boolean }
  /** The kernel has other names. With `removedAt: 0`, its notebook has it back. */
  | { kind: 'annotated'; fields: Annotation }
  | { kind: 'annotation-ended' }
  /** The log has applied names, which may come from a gateway before this one. */
  | { kind: 'annotation-applied'; meta: KernelMeta }
  | { kind: 'restart-asked' }
  | { kind: 'reset-committed'; epoch: number }
  | { kind: 'reset-applied'; epoch: number }
  | { kind: 'process-ready' }
  /** The process of a kernel whose variables are not in its log has died. */
  | { kind: 'state-died' }
  /** `unknown`: the link failed, so the host may or may not have ended the process. */
  | { kind: 'rest-ended'; replica: Replica; outcome: 'ended' | 'refused' | 'unknown' }
  | { kind: 'wake-failed'; replica: Replica }
  | { kind: 'read-back'; op: number }
  | { kind: 'listed'; op: number }
  | { kind: 'archiving-failed'; op: number }
  /** A host has the log that it began from the store. */
  | { kind: 'restored' };

/** What has to be done, in order. */
export type LifeEffect =
  /** Ends the process; `rest-ended` follows. */
  | { kind: 'rest'; replica: Replica; force: boolean }
  | { kind: 'wake'; replica: Replica }
  /** Saves the kernel and reads it back; `read-back` or `archiving-failed` follows. */
  | { kind: 'save'; replica: Replica; op: number }
  /** Adds the kernel to the list of archived kernels; `listed` or `archiving-failed` follows. */
  | { kind: 'list'; op: number }
  | { kind: 'update-list' }
  /** Removes the logs of an archived kernel, and has core free its hosts. */
  | { kind: 'leave-hosts' }
  /** Has core find hosts for an archived kernel. */
  | { kind: 'find-hosts' }
  /** Proposes the names as they are now; `annotation-ended` follows. */
  | { kind: 'propose-annotation' }
  /** Proposes RESET; `reset-committed` follows. */
  | { kind: 'propose-reset'; epoch: number }
  /** Takes back the cells that wait, because the kernel was restarted. */
  | { kind: 'withdraw-cells' }
  /** Ends all cells and disconnects all clients. */
  | { kind: 'dismiss' }
  /** Tells clients the kernel's state: the given one, or else the one it has now. */
  | { kind: 'tell-state'; state?: 'restarting' | 'died' }
  /** Removes the kernel from hosts, store and gateway. */
  | { kind: 'delete' };
