import { signal } from '@preact/signals';
import { NbosError } from '../../core/errors.ts';
import type {
  ClosedNotebook,
  EffectiveSettings,
  TokenRecord,
} from '../../live/protocol/api/admin-types.ts';
import {
  type ClassRosterResponse,
  DEFAULT_MAX_TOKEN_DAYS,
  SIGN_IN_TOKEN_LABEL,
  type SignInLink,
  signInLinkOf,
  siteUrlOf,
  tooManyDaysText,
} from '../../live/protocol/api/sign-in-links-and-csv.ts';
import { requestGateway } from '../gateway-request.ts';

/** In base64, a larger class list exceeds the gateway's limit on the body of a request. */
const MAX_LIST_BYTES = 750_000;

/** The sign-in links that this page has made. The gateway cannot show them again. */
export const newSignInLinks = signal<readonly SignInLink[]>([]);

function tokensOf(name: string): string {
  return `nbos/tokens/${encodeURIComponent(name)}`;
}

/** The user names that `nbos users add` would take from these names and this file. */
export async function readClassList(
  names: string[],
  file: File | undefined,
  column: string,
): Promise<ClassRosterResponse> {
  if (file !== undefined && file.size > MAX_LIST_BYTES)
    throw new NbosError(
      'usage',
      `${file.name} has more than ${MAX_LIST_BYTES / 1000} kB. Delete the columns that have no user names.`,
    );
  const bytes = new Uint8Array((await file?.arrayBuffer()) ?? []);
  const data = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
  return requestGateway('nbos/class-list', 'POST', {
    names,
    file: file && { name: file.name, data },
    column: column || undefined,
  });
}

export async function fetchSiteUrl(): Promise<string> {
  const ownUrl = new URL('.', location.href).href;
  return siteUrlOf(await requestGateway<EffectiveSettings>('nbos/settings'), ownUrl);
}

/** @throws NbosError usage, if the gateway would refuse links that work for so long */
export async function checkLinkDays(days: number): Promise<void> {
  const { settings } = await requestGateway<EffectiveSettings>('nbos/settings');
  const maxDays = Number(
    settings.find(({ name }) => name === 'mostTokenDays')?.value ?? DEFAULT_MAX_TOKEN_DAYS,
  );
  if (days > maxDays)
    throw new NbosError('usage', `Nobody was added: ${tooManyDaysText(maxDays)}.`);
}

/** Creates a sign-in link, and its user if needed. */
export async function createSignInLink(
  name: string,
  url: string,
  days: number,
  replaced?: TokenRecord,
): Promise<void> {
  const record = await requestGateway<TokenRecord>('nbos/tokens', 'POST', {
    name,
    days,
    admin: replaced?.admin ?? false,
    replaces: replaced !== undefined,
    label: SIGN_IN_TOKEN_LABEL,
  });
  forgetLink(record.name);
  newSignInLinks.value = [...newSignInLinks.value, signInLinkOf(record, url)];
}

export function renewSignInLink(name: string, days: number): Promise<TokenRecord> {
  return requestGateway(`${tokensOf(name)}/renew`, 'POST', { label: SIGN_IN_TOKEN_LABEL, days });
}

/** Frees a removed user's name, and leaves the files to its next holder. */
export function releaseNameKeepingFiles(name: string): Promise<void> {
  return requestGateway(`${tokensOf(name)}/release`, 'POST', { keepFiles: true });
}

export async function removePerson(name: string, hasAccess: boolean): Promise<void> {
  if (hasAccess) await requestGateway(tokensOf(name), 'DELETE');
  forgetLink(name);
  for (const { id, user } of await requestGateway<ClosedNotebook[]>('nbos/closed'))
    if (user === name) await requestGateway(`nbos/closed/${id}`, 'DELETE');
}

function forgetLink(name: string): void {
  newSignInLinks.value = newSignInLinks.value.filter((each) => each.name !== name);
}
