import type { Socket } from 'node:net';
import { forkBeside } from '../../../grants/as-account.ts';
import { type Account, refuseRoot } from '../../../grants/grant.ts';
import type { BrokerSettings } from './channel.ts';

/**
 * The program that stays root when the gateway gives root up. It only starts processes of accounts
 * and hands their sockets to the gateway: no request of a client and no file passes through it.
 */

function start(settings: BrokerSettings, id: number, asked: Account): void {
  const { own, minUid } = settings;
  const account = asked.uid === own.uid ? own : asked;
  if (account !== own) refuseRoot(account, minUid);
  const stdio = ['ignore', 'ignore', 'ignore', 'pipe', 'ipc'] as const;
  const child = forkBeside(import.meta.url, 'account-process', [...stdio]);
  child.on('error', (error) => process.send!({ id, failure: error.message }));
  child.once('spawn', () => {
    child.send({ settings, account });
    process.send!({ id }, child.stdio[3] as Socket);
  });
}

// It ends with the gateway, which may still serve after a signal to both.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {});
process.on('disconnect', () => process.exit(0));
process.once('message', (settings: BrokerSettings) => {
  process.on('message', ({ id, account }: { id: number; account: Account }) => {
    try {
      start(settings, id, account);
    } catch (error) {
      process.send!({ id, failure: (error as Error).message });
    }
  });
  process.send!({ id: 0 });
});
