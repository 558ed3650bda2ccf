import type { Socket } from 'node:net';
import { forkSiblingModule } from '../../../protocol/grants/child-as-account.ts';
import {
  assertUnprivilegedAccount,
  type UnixAccount,
} from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import { readAccountExpiry } from '../../../protocol/grants/unix-user-lookup.ts';
import type { BrokerSettings } from './protocol.ts';

/**
 * The helper process that stays root after the gateway drops its privileges. It starts account
 * processes, passes their sockets to the gateway, and looks up account expiry. No client request or
 * file content passes through it.
 */

function start(settings: BrokerSettings, id: number, asked: UnixAccount): void {
  const { own, minUid } = settings;
  const account = asked.uid === own.uid ? own : asked;
  if (account !== own) assertUnprivilegedAccount(account, minUid);
  const stdio = ['ignore', 'ignore', 'ignore', 'pipe', 'ipc'] as const;
  const child = forkSiblingModule(import.meta.url, 'account-process', [...stdio]);
  child.on('error', (error) => process.send!({ id, failure: error.message }));
  child.once('spawn', () => {
    child.send({ settings, account });
    process.send!({ id }, child.stdio[3] as Socket);
  });
}

// Exit only with the gateway, which may keep serving after a signal to the process group.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {});
process.on('disconnect', () => process.exit(0));
process.once('message', (settings: BrokerSettings) => {
  process.on('message', async ({ id, account }: { id: number; account: UnixAccount | string }) => {
    try {
      if (typeof account === 'string')
        process.send!({ id, expiresAt: await readAccountExpiry(account) });
      else start(settings, id, account);
    } catch (error) {
      process.send!({ id, failure: (error as Error).message });
    }
  });
  process.send!({ id: 0 });
});
