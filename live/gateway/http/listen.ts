import { once } from 'node:events';
import type { Server } from 'node:http';
import { NbosError } from '../../../core/errors.ts';

/** Makes the server listen at the given address. @throws NbosError port-taken, config-bad-value */
export async function listen(server: Server, at: { host: string; port: number }): Promise<void> {
  const { host, port } = at;
  await once(server.listen(port, host), 'listening').catch((error: NodeJS.ErrnoException) => {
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
