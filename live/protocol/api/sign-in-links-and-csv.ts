import type { EffectiveSettings, MonthlyUsage, TokenRecord } from './admin-types.ts';

/** What `nbos users`, `nbos usage` and the page "People" have in common. */

/** The label of the token in a sign-in link. */
export const SIGN_IN_TOKEN_LABEL = 'link';
/** For how many days a new sign-in link works by default. */
export const DEFAULT_SIGN_IN_LINK_DAYS = 183;

/** The response of POST /nbos/class-list. */
export interface ClassRosterResponse {
  names: string[];
  /** which column was chosen, and which rows were skipped */
  notes: string[];
}

export interface SignInLink {
  name: string;
  link: string;
  /** the last day on which the link works, in UTC */
  until: string;
}

export function isUnexpiredSignInLink({ label, endsAt = '' }: TokenRecord): boolean {
  return label === SIGN_IN_TOKEN_LABEL && Date.parse(endsAt) > Date.now();
}

export function linkExpiryDay({ endsAt = '' }: TokenRecord): string {
  return endsAt.split('T')[0]!;
}

/** The address at which users reach the site: the gateway's `--url`, or else `ownUrl`. */
export function siteUrlOf({ settings }: EffectiveSettings, ownUrl: string): string {
  return String(settings.find(({ flag }) => flag === '--url')?.value || ownUrl).replace(/\/$/, '');
}

/** The default of the setting `mostTokenDays`. */
export const DEFAULT_MAX_TOKEN_DAYS = 366;

export function tooManyDaysText(maxDays: number): string {
  return `a link or token works for at most ${maxDays} days. Choose fewer, or raise the setting mostTokenDays`;
}

/** The sign-in link of a token that was just created. */
export function signInLinkOf(record: TokenRecord, siteUrl: string): SignInLink {
  return {
    name: record.name,
    link: `${siteUrl}/?token=${record.token}`,
    until: linkExpiryDay(record),
  };
}

// User names have no commas or quotes, and cannot begin a spreadsheet formula: none needs escaping.

export function linksCsv(links: readonly SignInLink[]): string {
  const lines = links.map(({ name, link, until }) => `${name},${link},${until}`);
  return ['name,link,until', ...lines].join('\n');
}

export function usageCsv(rows: readonly MonthlyUsage[]): string {
  const lines = rows.map(({ month, user, gpuHours }) => `${month},${user},${gpuHours.toFixed(6)}`);
  return ['month,user,gpu_hours', ...lines].join('\n');
}
