import { connect } from 'node:net';
import { parseAddress } from '../../protocol/wire/addresses.ts';

/**
 * Whether a gateway process answers at a link endpoint. ZeroMQ greets every new connection, so the
 * first byte tells a live process from a frozen one, or from a proxy with nothing behind it.
 */
export function isGatewayListening(endpoint: string, timeoutMs: number): Promise<boolean> {
  const address = parseAddress(endpoint);
  if (address === undefined) return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect({ ...address, timeout: timeoutMs });
    const end = (answers: boolean): void => {
      socket.destroy();
      resolve(answers);
    };
    socket.once('data', () => end(true));
    for (const failure of ['error', 'timeout', 'close']) socket.on(failure, () => end(false));
  });
}
