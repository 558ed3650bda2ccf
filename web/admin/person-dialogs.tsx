import type { QuotaChange, TokenRecord, UserUsage } from '../../live/protocol/api/admin-types.ts';
import { QUOTA_DEFINITIONS, QUOTA_KINDS } from '../../live/protocol/api/quotas.ts';
import {
  linkExpiryDay,
  SIGN_IN_TOKEN_LABEL,
} from '../../live/protocol/api/sign-in-links-and-csv.ts';
import { Dialog } from '../dialog.tsx';
import { requestGateway } from '../gateway-request.ts';
import { SignInLinkDaysField } from './add-people.tsx';
import { createSignInLink, fetchSiteUrl, newSignInLinks, renewSignInLink } from './requests.ts';

export interface PersonRecord {
  readonly usage: UserUsage;
  /** empty for a removed user whose variables remain */
  readonly tokens: readonly TokenRecord[];
}

interface PersonProps {
  person: PersonRecord;
  onClose: () => void;
}

/** Changes a user's limits, as `nbos quota` does. Untouched fields keep following the site's defaults. */
export function QuotaDialog({ person: { usage }, onClose }: PersonProps) {
  const fields = [
    ...QUOTA_KINDS.map((kind) => ({
      kind,
      label: QUOTA_DEFINITIONS[kind].help,
      value: usage[kind].most,
      min: 0,
    })),
    {
      kind: 'weight',
      label: 'share of GPU time when users take turns',
      value: usage.weight,
      min: 0.001,
    },
    {
      kind: 'priority',
      label: 'priority: a higher one goes first',
      value: usage.priority,
      min: undefined,
    },
  ] as const;
  const submit = (form: FormData): Promise<unknown> => {
    const change: QuotaChange = {};
    for (const { kind, value } of fields) {
      const text = form.get(kind);
      if (text !== String(value)) change[kind] = text === '' ? null : Number(text);
    }
    return requestGateway(`nbos/users/${encodeURIComponent(usage.name)}`, 'PUT', change);
  };
  return (
    <Dialog title={`Quotas of ${usage.name}`} action="Save" onSubmit={submit} onClose={onClose}>
      <p class="help">
        A limit of 0 means no limit. Empty a field to return to the site’s default.
      </p>
      {fields.map(({ kind, label, value, min }) => (
        <label key={kind} class="quota">
          <span>{label}</span>
          <input
            name={kind}
            type="number"
            min={min}
            step="any"
            placeholder="default"
            defaultValue={value}
          />
        </label>
      ))}
    </Dialog>
  );
}

/** Extends a user's sign-in link, or makes a new one. */
export function SignInLinkDialog({ person: { usage, tokens }, onClose }: PersonProps) {
  const { name } = usage;
  const link = tokens.find(({ label }) => label === SIGN_IN_TOKEN_LABEL);
  const submit = async (form: FormData): Promise<void> => {
    const days = Number(form.get('days'));
    if (form.get('change') === 'renew') {
      const until = linkExpiryDay(await renewSignInLink(name, days));
      newSignInLinks.value = newSignInLinks.value.map((each) =>
        each.name === name ? { ...each, until } : each,
      );
      return;
    }
    const url = await fetchSiteUrl();
    await createSignInLink(name, url, days, link);
    scrollTo(0, 0);
  };
  return (
    <Dialog
      title={`Sign-in link of ${name}`}
      action={link ? 'Apply' : 'Make a link'}
      onSubmit={submit}
      onClose={onClose}
    >
      {link !== undefined && (
        <>
          <label class="choice">
            <input type="radio" name="change" value="renew" defaultChecked /> Keep the link that{' '}
            {name} has. Its time starts again today.
          </label>
          <label class="choice">
            <input type="radio" name="change" value="replace" /> Replace it. The old link stops
            working, and {name} must sign in again.
          </label>
        </>
      )}
      <SignInLinkDaysField />
    </Dialog>
  );
}
