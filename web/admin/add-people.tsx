import { signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import { shellQuote } from '../../core/config/shell-quote.ts';
import { NbosError } from '../../core/errors.ts';
import { pluralize } from '../../core/number-text.ts';
import type { TokenRecord } from '../../live/protocol/api/admin-types.ts';
import {
  type ClassRosterResponse,
  DEFAULT_SIGN_IN_LINK_DAYS,
  isUnexpiredSignInLink,
  linksCsv,
} from '../../live/protocol/api/sign-in-links-and-csv.ts';
import { CopyButton } from '../copy-button.tsx';
import { askForConfirmation, Dialog } from '../dialog.tsx';
import { GatewayResponseError } from '../gateway-request.ts';
import { DownloadCsvButton } from './download-csv-button.tsx';
import {
  checkLinkDays,
  createSignInLink,
  fetchSiteUrl,
  newSignInLinks,
  readClassList,
  releaseNameKeepingFiles,
} from './requests.ts';

interface Failure {
  readonly name: string;
  readonly days: number;
  readonly error: Error;
}

/** The people of the last list who were not added. */
const failures = signal<readonly Failure[]>([]);

// Closing the page loses the links.
addEventListener(
  'beforeunload',
  (event) => newSignInLinks.peek().length > 0 && event.preventDefault(),
);

/** The field for how long a sign-in link works. */
export function SignInLinkDaysField() {
  return (
    <label>
      Days for which a link works
      <input name="days" type="number" min={1} required defaultValue={DEFAULT_SIGN_IN_LINK_DAYS} />
    </label>
  );
}

interface AddProps {
  tokens: readonly TokenRecord[];
  onClose: () => void;
}

/** Adds typed names at once, and the names of a class list after it has shown them. */
export function AddPeopleForm({ tokens, onClose }: AddProps) {
  const [file, setFile] = useState<File>();
  const [list, setList] = useState<ClassRosterResponse>();
  const hasLink = (name: string): boolean =>
    tokens.some((each) => each.name === name && isUnexpiredSignInLink(each));
  const submit = async (form: FormData): Promise<'stay' | undefined> => {
    const typed = String(form.get('names'))
      .split(/[\n,;]/)
      .filter((name) => name.trim() !== '');
    const read =
      list ?? (await readClassList(typed, file, String(form.get('column') ?? '').trim()));
    if (read.names.length === 0)
      throw new NbosError('usage', 'Type a user name, or choose a class list that has some.');
    if (list === undefined && (file !== undefined || read.names.some(hasLink))) {
      setList(read);
      return 'stay';
    }
    await addAll(
      read.names.filter((name) => !hasLink(name)),
      Number(form.get('days')),
    );
    return undefined;
  };
  const fresh = list?.names.filter((name) => !hasLink(name));
  const known = list?.names.filter(hasLink) ?? [];
  const first = file === undefined ? 'Add' : 'Read the list';
  return (
    <Dialog
      title="Add people"
      action={fresh === undefined ? first : `Add ${pluralize(fresh.length, 'user')}`}
      isDisabled={fresh?.length === 0}
      onSubmit={submit}
      onClose={onClose}
    >
      <div onInput={() => setList(undefined)}>
        <label>
          User names, one on each line
          <textarea name="names" rows={3} autocapitalize="off" spellcheck={false} />
        </label>
        <label>
          or a class list, saved as CSV
          <input type="file" onChange={({ currentTarget }) => setFile(currentTarget.files?.[0])} />
        </label>
        {file !== undefined && (
          <label>
            Column
            <input name="column" placeholder="found by its heading" />
          </label>
        )}
      </div>
      <SignInLinkDaysField />
      <div role="status" class="preview">
        {list?.notes.map((note) => (
          <p key={note} class="help">
            {note}
          </p>
        ))}
        {fresh !== undefined && fresh.length > 0 && (
          <p>
            <b>New:</b> {fresh.join(', ')}
          </p>
        )}
        {known.length > 0 && (
          <p>
            <b>These keep their links:</b> {known.join(', ')}
          </p>
        )}
      </div>
    </Dialog>
  );
}

/** Goes on after a name that fails, as `nbos users add` does. */
async function addAll(names: readonly string[], days: number): Promise<void> {
  await checkLinkDays(days);
  const url = await fetchSiteUrl();
  failures.value = [];
  for (const name of names)
    await createSignInLink(name, url, days).catch((error: Error) => {
      failures.value = [...failures.value, { name, days, error }];
    });
}

/** The new sign-in links, and the people who got none. */
export function AddedPeopleResult({ tokens }: Pick<AddProps, 'tokens'>) {
  const links = newSignInLinks.value;
  const hide = (): void =>
    askForConfirmation({
      title: 'Hide the links?',
      warning: 'They keep working, but nobody can show them again. Send or download them first.',
      action: 'Hide',
      run: async () => (newSignInLinks.value = []),
    });
  return (
    <>
      <NotAdded tokens={tokens} />
      {links.length > 0 && (
        <section class="listing" aria-labelledby="links">
          <div class="title">
            <h2 id="links">New sign-in links</h2>
            <CopyButton text={linksCsv(links)} title="Copy all" />
            <DownloadCsvButton name="sign-in-links.csv" text={linksCsv(links)} />
            <button type="button" onClick={hide}>
              Hide
            </button>
          </div>
          <p class="help" role="status">
            The links are shown only now. Each works like a password, so send it to its owner alone.
          </p>
          <table>
            <tbody>
              {links.map(({ name, link }) => (
                <tr key={name}>
                  <td class="in-name">{name}</td>
                  <td class="link">
                    <input readOnly value={link} aria-label={`Sign-in link of ${name}`} />
                  </td>
                  <td class="buttons">
                    <CopyButton text={link} label={`Copy the link of ${name}`} />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </section>
      )}
    </>
  );
}

function codeOf({ error }: Failure): string | undefined {
  return error instanceof GatewayResponseError ? error.refusal : undefined;
}

function NotAdded({ tokens }: Pick<AddProps, 'tokens'>) {
  // A command in a terminal may have added somebody since.
  const isAdded = (failure: Failure): boolean =>
    codeOf(failure) === 'account-refused' && tokens.some(({ name }) => name === failure.name);
  const open = failures.value.filter((each) => !isAdded(each));
  if (open.length === 0) return null;
  const unknown = open.filter((each) => codeOf(each) === 'account-refused');
  const names = unknown.map(({ name }) => shellQuote(name)).join(' ');
  return (
    <section aria-labelledby="not-added">
      <div class="title">
        <h2 id="not-added">Not added</h2>
        <button type="button" onClick={() => (failures.value = [])}>
          Dismiss
        </button>
      </div>
      <div role="alert">
        {open.map((failure) => (
          <p key={failure.name} class="refusal">
            <b>{failure.name}:</b> {failure.error.message}{' '}
            {codeOf(failure) === 'user-exists' &&
              !tokens.some(({ name }) => name === failure.name) && (
                <button type="button" onClick={() => readmit(failure)}>
                  It is the same person
                </button>
              )}
          </p>
        ))}
      </div>
      {unknown.length > 0 && (
        <p class="command">
          Only root can create Unix accounts. To create those that are missing, with their links,
          run this on the server:
          <code>sudo nbos users add --create-accounts {names}</code>
        </p>
      )}
    </section>
  );
}

function readmit(failure: Failure): void {
  const { name, days } = failure;
  askForConfirmation({
    title: `Add ${name} again?`,
    warning: `Whoever gets the new link can read and change all files that ${name} has left.`,
    action: 'Add again',
    run: async () => {
      await releaseNameKeepingFiles(name);
      await createSignInLink(name, await fetchSiteUrl(), days);
      failures.value = failures.value.filter((each) => each !== failure);
    },
  });
}
