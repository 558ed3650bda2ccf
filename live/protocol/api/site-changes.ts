import type { QuotaChange } from './admin-types.ts';
import { QUOTA_DEFINITIONS, type QuotaKind } from './quotas.ts';
import { SIGN_IN_TOKEN_LABEL } from './sign-in-links-and-csv.ts';

/** Something that an administrator has changed about a person or a host. */
export interface SiteChange {
  /** in ms since the epoch */
  readonly at: number;
  /** the administrator */
  readonly by: string;
  readonly action: keyof typeof SITE_CHANGES;
  /** the user's name, or the host's id; '' for the gateway */
  readonly subject: string;
  /** the label of the token that was made, renewed or revoked */
  readonly label?: string | undefined;
  /** whether that token has an administrator's rights */
  readonly isAdmin?: boolean | undefined;
  readonly quota?: QuotaChange | undefined;
}

interface SiteChangeKind {
  readonly of: 'user' | 'host' | 'gateway';
  /** continues a sentence that begins with the subject */
  readonly text: (change: SiteChange) => string;
}

export const SITE_CHANGES = {
  'add-user': { of: 'user', text: (change) => `was added, with ${tokenText(change)},` },
  'remove-user': { of: 'user', text: () => 'was removed' },
  'release-name': { of: 'user', text: () => 'was released as a name' },
  'add-token': { of: 'user', text: (change) => `was given ${tokenText(change)}` },
  'renew-token': { of: 'user', text: (change) => `had ${tokenText(change)} renewed` },
  'replace-token': { of: 'user', text: (change) => `had ${tokenText(change)} replaced` },
  'revoke-token': { of: 'user', text: (change) => `had ${tokenText(change)} revoked` },
  'set-quota': { of: 'user', text: ({ quota = {} }) => `had limits changed (${quotaText(quota)})` },
  'drain-host': { of: 'host', text: () => 'was told to drain' },
  'enable-host': { of: 'host', text: () => 'was enabled' },
  'remove-host': { of: 'host', text: () => 'was removed' },
  'revoke-host': { of: 'host', text: () => 'had its key revoked' },
  'drain-gateway': { of: 'gateway', text: () => 'was drained' },
} as const satisfies Record<string, SiteChangeKind>;

function tokenText({ label = '', isAdmin }: { label?: string | undefined; isAdmin?: unknown }) {
  const named = label === '' ? 'a token' : `the token "${label}"`;
  const what = label === SIGN_IN_TOKEN_LABEL ? 'a sign-in link' : named;
  return isAdmin ? `${what} with an administrator's rights` : what;
}

function quotaText(quota: QuotaChange): string {
  const parts = Object.entries(quota).map(([kind, value]) => {
    const name = QUOTA_DEFINITIONS[kind as QuotaKind]?.column ?? kind;
    return `${name}: ${value ?? 'the default'}`;
  });
  return parts.join('; ');
}
