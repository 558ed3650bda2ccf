import { NbosError } from '../../../core/errors.ts';
import { refuseReservedName } from '../../../live/gateway/index.ts';
import { InstallActionRunner } from '../../../live/launch/install/install-action-runner.ts';
import { CHECKSUMS_FILE } from '../../../live/launch/install/installed-paths.ts';
import {
  isUnexpiredSignInLink,
  linkExpiryDay,
  linksCsv,
  SIGN_IN_TOKEN_LABEL,
  signInLinkOf,
  siteUrlOf,
} from '../../../live/protocol/api/sign-in-links-and-csv.ts';
import { NSS_USER_LOOKUP } from '../../../live/protocol/grants/unix-user-lookup.ts';
import {
  getNumber,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { connectAdminClient } from '../inspect/inspect-actions.ts';
import { warnOfDownHosts } from '../inspect/migrate-sleep-and-recover.ts';
import { readUserNames } from './read-user-names.ts';

/** `nbos users add`. Skips users who have a link, so that a longer list can be given again. */
export async function addPeople(given: ParsedArguments): Promise<void> {
  const names = await readUserNames(given);
  const createsAccounts = isFlagSet(given, 'create-accounts');
  if (createsAccounts && process.getuid?.() !== 0)
    throw new NbosError('usage', '--create-accounts needs root', 'Run it with sudo on the server.');
  const client = connectAdminClient();
  const links = (await client.tokens()).filter(isUnexpiredSignInLink);
  const known = names.filter((name) => links.some((link) => link.name === name));
  if (known.length > 0) printNote(given, `these users keep their links: ${known.join(', ')}`);
  const url = siteUrlOf(await client.settings(), client.url);
  const added = await forEach(
    names.filter((name) => !known.includes(name)),
    async (name) => {
      refuseReservedName(name);
      if (createsAccounts) await createAccount(given, name);
      const record = await client.addToken(
        name,
        false,
        getNumber(given, 'days'),
        SIGN_IN_TOKEN_LABEL,
      );
      return signInLinkOf(record, url);
    },
  );
  if (added.length > 0)
    printNote(given, 'the links are shown only now; send each to its owner alone:');
  // Even --quiet prints the links, which cannot be shown again.
  printResult({ ...given, quiet: false }, linksCsv(added), added);
}

/** `nbos users renew` */
export async function renewSignInLinks(given: ParsedArguments): Promise<void> {
  const names = await readUserNames(given);
  const client = connectAdminClient();
  const renewed = await forEach(names, async (name) => ({
    name,
    until: linkExpiryDay(
      await client.renewToken(name, SIGN_IN_TOKEN_LABEL, getNumber(given, 'days')!),
    ),
  }));
  const lines = renewed.map(({ name, until }) => `${name}: the link works until ${until}`);
  printResult(given, lines.join('\n'), renewed);
}

/** `nbos users remove` */
export async function removePeople(given: ParsedArguments): Promise<void> {
  const names = await readUserNames(given);
  const client = connectAdminClient();
  const removed = await forEach(names, async (name) => {
    await client.removeToken(name);
    const closed = isFlagSet(given, 'keep-variables') ? [] : await client.closedNotebooks();
    for (const { id, user } of closed) if (user === name) await client.deleteClosed(id);
    return { name };
  });
  if (removed.length > 0) await warnOfDownHosts(given, removed.map(({ name }) => name).join(', '));
  printResult(given, removed.map(({ name }) => `${name}: removed`).join('\n'), removed);
}

/** Goes on after a name that fails, which it reports and turns into the exit status 1. */
async function forEach<Result>(
  names: readonly string[],
  work: (name: string) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const name of names)
    try {
      results.push(await work(name));
    } catch (error) {
      const { message, hint = '' } = error as NbosError;
      process.stderr.write(`nbos: ${name}: ${message}. ${hint}\n`);
      process.exitCode = 1;
    }
  return results;
}

/** Creates an account without a password, and with a home that is closed to others. */
async function createAccount(given: ParsedArguments, name: string): Promise<void> {
  if (await NSS_USER_LOOKUP.user(name)) return;
  const machine = new InstallActionRunner(CHECKSUMS_FILE, false, (text) => printNote(given, text));
  // useradd refuses a student number unless it is told otherwise.
  const lenient = /^\d+$/.test(name) ? ['--badname'] : [];
  machine.run(['useradd', '--create-home', '--shell', '/bin/bash', ...lenient, name]);
  machine.run(['chmod', '700', (await NSS_USER_LOOKUP.user(name))!.home]);
}
