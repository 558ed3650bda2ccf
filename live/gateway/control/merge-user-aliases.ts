import { join } from 'node:path';
import type { Logger } from 'pino';
import type { UserTokenStore } from '../users/user-tokens.ts';
import { quotasFile } from './quotas.ts';
import { UsageHistory } from './usage-history.ts';

interface MergeParts {
  users: UserTokenStore;
  /** `merge` resolves with the new names of the secrets that both users had. */
  secrets: { merge(from: string, to: string): Promise<string[]> };
  accounts: { merge(from: string, to: string): void } | undefined;
}

/**
 * Merges each pair of users NAME and NAME@domain into NAME. Must run before the gateway reads
 * quotas and usage from `folder`. Tokens are merged last, so the next start finishes an interrupted
 * merge. Kernels get the new name when their hosts report them.
 */
export async function mergeDomainAliases(
  folder: string,
  { users, secrets, accounts }: MergeParts,
  log: Logger,
): Promise<void> {
  for (const [from, to] of users.twins()) {
    const usage = new UsageHistory({ folder: join(folder, 'usage'), log });
    usage.merge(from, to);
    usage.save();
    const file = quotasFile(folder, log);
    const quotas = file.read();
    if (quotas !== undefined) {
      mergeKey(quotas.own, from, to, (dropped, kept) => ({ ...dropped, ...kept }));
      for (const day of Object.values(quotas.days)) mergeKey(day, from, to, (a, b) => a + b);
      file.write(quotas);
    }
    const renamed = await secrets.merge(from, to);
    accounts?.merge(from, to);
    await users.merge(from, to);
    const both = renamed.length === 0 ? '' : `; older secrets are now ${renamed.join(', ')}`;
    // Log as an error: warnings do not reach the terminal.
    log.error(
      `${from} and ${to} are now one user, ${to}: use that name in userWeights and ` +
        `userPriorities${both}`,
    );
  }
}

function mergeKey<Value>(
  byUser: Record<string, Value>,
  from: string,
  to: string,
  both: (dropped: Value, kept: Value) => Value,
): void {
  if (!Object.hasOwn(byUser, from)) return;
  byUser[to] = Object.hasOwn(byUser, to) ? both(byUser[from]!, byUser[to]!) : byUser[from]!;
  delete byUser[from];
}
