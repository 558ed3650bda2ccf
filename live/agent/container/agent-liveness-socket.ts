import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';

/**
 * The signal with which Docker stops a Python kernel's container: a real-time signal that no common
 * library uses. The signal kills a process that has no lifeline, so Docker never waits for a
 * container that no agent will end. Keep the number in sync with shell/lifetime.py of the helper.
 */
export const STOP_SIGNAL = '37';

/**
 * A socket that ties a container to the life of its agent. The Python helper connects, and has
 * Linux kill the kernel on any event of the connection: never write to it.
 */
export interface AgentLivenessSocket {
  readonly path: string;
  /**
   * Resolves when the kernel reports STOP_SIGNAL. The kernel then waits for the agent to end it.
   */
  readonly stopRequested: Promise<void>;
  /** Call only when the container is to end. */
  close(): void;
}

/** Listens in the kernel's socket directory for one connection. */
export async function openLivenessSocket(folder: string): Promise<AgentLivenessSocket> {
  const path = join(folder, 'l');
  let held: Socket | undefined;
  const server = createServer();
  const stopRequested = new Promise<void>((resolve) => {
    server.on('connection', (socket) => {
      held = socket.on('error', () => undefined).unref();
      server.close();
      socket.once('data', () => {
        // Read no more, so that a kernel cannot keep the agent busy.
        socket.pause();
        resolve();
      });
    });
  });
  server.on('error', () => undefined).unref();
  await once(server.listen(path), 'listening');
  const close = (): void => {
    server.close();
    held?.destroy();
  };
  return { path, stopRequested, close };
}
