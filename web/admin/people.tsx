import { useState } from 'preact/hooks';
import { pluralize } from '../../core/number-text.ts';
import type {
  QuotaUsage,
  SystemStatus,
  TokenRecord,
  UserUsage,
} from '../../live/protocol/api/admin-types.ts';
import { isQuotaShown, QUOTA_DEFINITIONS, QUOTA_KINDS } from '../../live/protocol/api/quotas.ts';
import {
  linkExpiryDay,
  SIGN_IN_TOKEN_LABEL,
} from '../../live/protocol/api/sign-in-links-and-csv.ts';
import { askForConfirmation } from '../dialog.tsx';
import { useWatched } from '../use-watched.ts';
import { AddedPeopleResult, AddPeopleForm } from './add-people.tsx';
import { type PersonRecord, QuotaDialog, SignInLinkDialog } from './person-dialogs.tsx';
import { removePerson } from './requests.ts';
import { UsagePage } from './usage.tsx';

const ORDER = new Intl.Collator('en', { numeric: true });
const DIALOGS = { Quotas: QuotaDialog, Link: SignInLinkDialog };
type Opened = { dialog: keyof typeof DIALOGS; person: PersonRecord } | 'add';

/** The administrator's page of users: one table, with each everyday action in its row. */
export function PeoplePage({ status }: { status: SystemStatus }) {
  const [users, trouble] = useWatched<UserUsage[]>('users');
  const [tokens] = useWatched<TokenRecord[]>('tokens');
  const [wanted, setWanted] = useState('');
  const [opened, setOpened] = useState<Opened>();
  if (users === undefined || tokens === undefined)
    return <p class="help">{trouble || 'Loading …'}</p>;
  const tokensByUser = Map.groupBy(tokens, ({ name }) => name);
  const people = users
    .map((usage): PersonRecord => ({ usage, tokens: tokensByUser.get(usage.name) ?? [] }))
    .filter(({ usage }) => usage.name.includes(wanted.trim().toLowerCase()))
    .sort((a, b) => ORDER.compare(a.usage.name, b.usage.name));
  const kinds = QUOTA_KINDS.filter((kind) => users.some((user) => isQuotaShown(kind, user)));
  const close = (): void => setOpened(undefined);
  const PersonDialog = typeof opened === 'object' && DIALOGS[opened.dialog];
  return (
    <main class="admin people">
      <AddedPeopleResult tokens={tokens} />
      <section class="listing" aria-labelledby="people">
        <div class="title">
          <h2 id="people">
            People <span class="help">{pluralize(users.length, 'user')}</span>
          </h2>
          <input
            type="search"
            aria-label="Search people"
            placeholder="Search by name"
            onInput={({ currentTarget }) => setWanted(currentTarget.value)}
          />
          <button type="button" class="main" onClick={() => setOpened('add')}>
            Add people
          </button>
        </div>
        <table>
          <thead>
            <tr>
              <th>Name</th>
              <th>Signs in with</th>
              {kinds.map((kind) => (
                <th key={kind} class="figure">
                  {QUOTA_DEFINITIONS[kind].column}
                </th>
              ))}
              <th class="buttons">Actions</th>
            </tr>
          </thead>
          <tbody>
            {people.map((person) => (
              <tr key={person.usage.name}>
                <td class="in-name">
                  {person.usage.name}
                  {person.tokens.some(({ admin }) => admin) && <small>administrator</small>}
                </td>
                <td>{person.tokens.map(accessText).join(', ') || 'nothing: removed'}</td>
                {kinds.map((kind) => (
                  <td key={kind} class="figure" data-label={QUOTA_DEFINITIONS[kind].column}>
                    <UsedOf {...person.usage[kind]} />
                  </td>
                ))}
                <Buttons person={person} status={status} open={setOpened} />
              </tr>
            ))}
          </tbody>
        </table>
        {people.length === 0 && <p class="empty">Nobody matches.</p>}
      </section>
      <UsagePage />
      {opened === 'add' && <AddPeopleForm tokens={tokens} onClose={close} />}
      {PersonDialog && <PersonDialog person={opened.person} onClose={close} />}
    </main>
  );
}

function accessText(token: TokenRecord): string {
  const { label, endsAt } = token;
  const what = label === SIGN_IN_TOKEN_LABEL ? 'link' : (label ?? 'token');
  if (endsAt === undefined) return what;
  return `${what} ${Date.parse(endsAt) > Date.now() ? 'until' : 'that expired on'} ${linkExpiryDay(token)}`;
}

function UsedOf({ used, most }: QuotaUsage) {
  const limitText = most.toLocaleString('en-US', { maximumSignificantDigits: 6 });
  const digits = used < 0.1 ? 3 : 2;
  return (
    <>
      {used.toLocaleString('en-US', { maximumFractionDigits: digits })}
      {most > 0 && <span class="help"> of {limitText}</span>}
    </>
  );
}

interface ButtonsProps {
  person: PersonRecord;
  status: SystemStatus;
  open: (opened: Opened) => void;
}

function Buttons({ person, status, open }: ButtonsProps) {
  const { name } = person.usage;
  const hasAccess = person.tokens.length > 0;
  // The first administrator, whose token alone never ends, cannot be removed.
  const stays =
    name === status.user?.id || person.tokens.some(({ endsAt }) => endsAt === undefined);
  const silent = status.hosts
    .filter(({ state, isRetired }) => state === 'down' && !isRetired)
    .map(({ id }) => id);
  const remove = (): void =>
    askForConfirmation({
      title: `Remove ${name}?`,
      warning:
        `${name} is signed out for good. Running cells, terminals and jobs end, and all variables and secrets are deleted. The files stay.` +
        (silent.length === 0
          ? ''
          : ` Processes on ${silent.join(', ')} may run until the agent there connects again.`),
      action: 'Remove',
      run: () => removePerson(name, hasAccess),
    });
  return (
    <td class="buttons">
      <button
        type="button"
        aria-label={`Quotas of ${name}`}
        disabled={!hasAccess}
        onClick={() => open({ dialog: 'Quotas', person })}
      >
        Quotas
      </button>
      <button
        type="button"
        aria-label={`Link of ${name}`}
        disabled={!hasAccess || stays}
        onClick={() => open({ dialog: 'Link', person })}
      >
        Link
      </button>
      <button type="button" aria-label={`Remove ${name}`} disabled={stays} onClick={remove}>
        Remove
      </button>
    </td>
  );
}
