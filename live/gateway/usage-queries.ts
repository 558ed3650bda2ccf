import { NbosError } from '../../core/errors.ts';
import type { MonthlyUsage, UserUsage } from '../protocol/api/admin-types.ts';
import type { AdminService } from './admin.ts';
import type { User } from './users/known-users.ts';
import type { UserTokenStore } from './users/user-tokens.ts';

const DATE = /^\d{4}(-\d\d){0,2}$/;

/** @throws NbosError request-invalid unless `text` is a valid year, month or day */
function checkedDate(name: string, text: string): string {
  if (DATE.test(text) && new Date(text).toJSON()?.startsWith(text)) return text;
  throw new NbosError(
    'request-invalid',
    `${name}: expected a date such as 2026-11-23, 2026-11 or 2026, found "${text.slice(0, 40)}"`,
  );
}

/** The quotas and current usage of the users whom `asker` may see. */
export function usersSeenBy(
  asker: User,
  { admin, users }: { admin: AdminService; users: UserTokenStore },
): UserUsage[] {
  const all = asker.admin ? users.list().map(({ name }) => name) : [asker.id];
  // A removed user is listed as long as variables remain.
  all.push(...admin.closedNotebooks(asker).map(({ user }) => user));
  return admin.usageOfEach([...new Set(all)]);
}

/** @throws NbosError request-invalid */
export function monthlyUsageSeenBy(
  asker: User,
  admin: AdminService,
  dates: { from?: string; to?: string },
): MonthlyUsage[] {
  const from = checkedDate('from', dates.from ?? '1970');
  const to = checkedDate('to', dates.to ?? '9999');
  if (from.slice(0, to.length) > to)
    throw new NbosError('request-invalid', `from (${from}) is after to (${to})`);
  return admin.usageBetween(from, to).filter(({ user }) => asker.admin || user === asker.id);
}
