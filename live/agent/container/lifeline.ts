import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';

/**
 * A socket that ties a container to the life of its agent. The Python helper connects, and has
 * Linux kill the kernel on any event of the connection: never write to it.
 */
export interface Lifeline {
  readonly path: string;
  /** Call only when the container is to end. */
  close(): void;
}

/** Listens in the kernel's socket directory for one connection. */
export async function openLifeline(folder: string): Promise<Lifeline> {
  const path = join(folder, 'l');
  let held: Socket | undefined;
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    held = socket.on('error', () => undefined).unref();
    server.close();
  });
  server.on('error', () => undefined).unref();
  await once(server.listen(path), 'listening');
  const close = (): void => {
    server.close();
    held?.destroy();
  };
  return { path, close };
}
