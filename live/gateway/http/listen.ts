import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import { NbosError } from '../../../core/errors.ts';

const FIRST_UNPRIVILEGED_PORT = 1024;
/** After a restart, all pages reconnect at once. Node's default lets only 511 connections wait. */
const BACKLOG = 4096;

/** Listening sockets that wait for their server, by port. */
const reserved = new Map<number, Server>();

/**
 * Binds a port that only root may bind, such as 443, for the next `listen` to take over. Call
 * before the gateway drops root. A gateway that later restarts within its process cannot bind the
 * port again, so it exits, and its service starts it anew as root. Throws as `listen`.
 */
export async function reservePrivilegedPort(at: { host: string; port: number }): Promise<void> {
  if (at.port === 0 || at.port >= FIRST_UNPRIVILEGED_PORT) return;
  const holder = createServer((early) => early.destroy());
  await listen(holder, at);
  reserved.set(at.port, holder.unref());
}

/** Makes the server listen at the given address. @throws NbosError port-taken, config-bad-value */
export async function listen(server: Server, at: { host: string; port: number }): Promise<void> {
  const { host, port } = at;
  const holder = reserved.get(port);
  reserved.delete(port);
  if (holder === undefined) server.listen(port, host, BACKLOG);
  else server.listen(holder.ref(), BACKLOG);
  await once(server, 'listening').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EADDRINUSE')
      throw new NbosError(
        'port-taken',
        `port ${port} on ${host} is in use`,
        'Choose another with --port, or stop what listens there.',
      );
    const why = `cannot listen on ${host} port ${port}: ${error.message}`;
    throw new NbosError('config-bad-value', why, 'Choose another with --host and --port.');
  });
  server.on('error', () => undefined);
}
