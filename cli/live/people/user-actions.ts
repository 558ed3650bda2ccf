import { NbosError } from '../../../core/errors.ts';
import type {
  MonthlyUsage,
  QuotaChange,
  QuotaUsage,
  UserUsage,
} from '../../../live/protocol/api/admin-types.ts';
import { isQuotaShown, QUOTA_DEFINITIONS, QUOTA_KINDS } from '../../../live/protocol/api/quotas.ts';
import { usageCsv } from '../../../live/protocol/api/sign-in-links-and-csv.ts';
import { formatShortNumber, textTable } from '../../../util/text/text-table.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printResult,
  requireString,
} from '../../arguments.ts';
import { connectAdminClient } from '../inspect/inspect-actions.ts';

/** `nbos users`: prints usage and quotas. Administrators see all users, others only themselves. */
export async function listUsers(given: ParsedArguments): Promise<void> {
  const users = await connectAdminClient().users();
  printResult(given, usersText(users), users);
}

/** `nbos quota NAME`: sets a user's quotas, fair-share weight or priority. */
export async function changeQuota(given: ParsedArguments): Promise<void> {
  const change: QuotaChange = {};
  for (const kind of QUOTA_KINDS) {
    const option = QUOTA_DEFINITIONS[kind].flag;
    const text = getString(given, option);
    if (text !== undefined) change[kind] = text === 'default' ? null : numberIn(option, text);
  }
  for (const kind of ['weight', 'priority'] as const) {
    const text = getString(given, kind);
    if (text !== undefined) change[kind] = text === 'default' ? null : shareIn(kind, text);
  }
  const user = await connectAdminClient().setQuota(requireString(given, 'name'), change);
  printResult(given, usersText([user]), user);
}

/**
 * `nbos usage`: prints GPU-hours per user and month. Administrators see all users, even removed
 * ones. Other users see only themselves.
 */
export async function showUsage(given: ParsedArguments): Promise<void> {
  const dates = ['from', 'to'].filter((name) => given[name] !== undefined);
  const rows = await connectAdminClient().usage(
    Object.fromEntries(dates.map((name) => [name, getString(given, name)])),
  );
  printResult(given, isFlagSet(given, 'csv') ? usageCsv(rows) : usageText(rows), rows);
}

function usageText(rows: readonly MonthlyUsage[]): string {
  if (rows.length === 0) return 'no GPUs were used in this time';
  const total = rows.reduce((sum, { gpuHours }) => sum + gpuHours, 0);
  const all = [...rows, { month: 'total', user: '', gpuHours: total }];
  const cells = all.map(({ month, user, gpuHours }) => [month, user, gpuHours.toFixed(2)]);
  return textTable(['month', 'user', 'GPU-hours'], cells, { right: [2] });
}

function numberIn(option: string, text: string): number {
  const value = Number(text);
  if (text.trim() !== '' && Number.isFinite(value) && value >= 0) return value;
  throw new NbosError('usage', `--${option}: expected a number from 0 or default, found "${text}"`);
}

function shareIn(option: 'weight' | 'priority', text: string): number {
  const value = text.trim() === '' ? Number.NaN : Number(text);
  if (Number.isFinite(value) && (option === 'priority' || value > 0)) return value;
  const expected = option === 'weight' ? 'a number above 0' : 'a number';
  throw new NbosError('usage', `--${option}: expected ${expected} or default, found "${text}"`);
}

type Column = [heading: string, text: (user: UserUsage) => string];

/** Columns that say nothing about any user are left out. Older gateways do not report them. */
function usersText(users: readonly UserUsage[]): string {
  const kinds = QUOTA_KINDS.filter((kind) => users.some((user) => isQuotaShown(kind, user)));
  const columns: Column[] = [
    ['user', ({ name }) => name],
    ...kinds.map(
      (kind): Column => [QUOTA_DEFINITIONS[kind].column, (user) => usedText(user[kind])],
    ),
  ];
  if (users.some(({ weight = 1, priority = 0 }) => weight !== 1 || priority !== 0))
    columns.push(
      ['weight', ({ weight }) => `${weight}`],
      ['priority', ({ priority }) => `${priority}`],
    );
  if (users.some(({ closedMb, jobLogsMb }) => closedMb || jobLogsMb))
    columns.push(
      ['closed notebooks, MB', ({ closedMb = 0 }) => formatShortNumber(closedMb)],
      ['job logs, MB', ({ jobLogsMb = 0 }) => formatShortNumber(jobLogsMb)],
    );
  const rows = users.map((user) => columns.map(([, text]) => text(user)));
  return textTable(
    columns.map(([heading]) => heading),
    rows,
  );
}

function usedText({ used, most }: QuotaUsage): string {
  return most === 0
    ? formatShortNumber(used)
    : `${formatShortNumber(used)} of ${formatShortNumber(most)}`;
}
