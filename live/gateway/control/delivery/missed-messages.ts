import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplayEntry } from '../kernels/replay-buffer.ts';
import type { ClientTransport } from '../kernels/service-interface.ts';

/**
 * The buffered messages that a reconnecting client has missed. A new client gets the messages of
 * the running cell.
 */
export function messagesMissedBy(
  kernel: LiveKernel,
  { session, reconnects }: ClientTransport,
): ReplayEntry[] {
  const position = session === '' ? undefined : kernel.clients.positions.get(session);
  if (position === undefined) {
    return kernel.running === undefined
      ? []
      : [...kernel.clients.replay.ofCell(kernel.running.cell)];
  }
  // A relay's cells carry other session ids than its connection, so it gets all cells' replies.
  const isForClient = ({ to, cell }: ReplayEntry): boolean =>
    to === '' || to === session || (reconnects === true && cell !== -1);
  // Position -1 marks a client of the previous gateway. Skip the messages that the previous gateway
  // has already sent to it (`known`).
  return [...kernel.clients.replay.after(position)].filter(
    (entry) => isForClient(entry) && (position !== -1 || !entry.known),
  );
}

/** A note for a returning client if some of the messages that it missed were evicted. */
export function droppedMessagesNote(
  kernel: LiveKernel,
  session: string,
): JupyterMessage | undefined {
  const { running } = kernel;
  const { replay, positions } = kernel.clients;
  const position = positions.get(session) ?? -1;
  const cut = replay.firstKept(position);
  if (cut === undefined || cut.entry.cell === -1) return undefined;
  if (position === -1 && cut.entry.cell !== running?.cell) return undefined;
  const text =
    `${cut.dropped} messages before this one came while you were away and are not` +
    ' kept for you; nbos logs shows the latest.';
  return buildStreamNote('output-lost', text, cut.entry.message.parent, kernel.id);
}
