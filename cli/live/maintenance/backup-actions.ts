import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import {
  type Backup,
  countHeldJobs,
  createBackup,
  readBackup,
  readExternalFiles,
  restoreBackup,
  restoreExternalFiles,
  SECRET_NAMES_SCHEMA,
  SECRETS_FILE,
  userNamesInTokenFile,
  writeBackup,
} from '../../../live/gateway/index.ts';
import { lockDataFolder } from '../../../live/launch/data-lock.ts';
import { CHECKSUMS_FILE, SITE_FILE } from '../../../live/launch/install/installed-paths.ts';
import {
  dataFolder,
  gatewayDataFolder,
  requireClusterFile,
} from '../../../live/site/cluster-file.ts';
import { requiredExternalFiles } from '../../../live/site/start-settings.ts';
import { assumedStoresNote, storeUrlsInUse } from '../../../live/site/store-urls-in-use.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { dataFolderFromFlags } from '../setting-flags.ts';

/** `nbos backup FILE`: saves the state that would be lost with the gateway's machine. */
export async function runBackupCommand(given: ParsedArguments): Promise<void> {
  const data = gatewayDataFolder(dataFolderFromFlags(given));
  const cluster = requireClusterFile(data);
  const stores = storeUrlsInUse(data, cluster);
  if (assumedStoresNote(cluster) !== '') printNote(given, assumedStoresNote(cluster));
  const path = resolve(requireString(given, 'file'));
  const state = { hosts: cluster.hosts.map(({ id }) => id), store: stores[0] ?? 'none', stores };
  const isInstalled = cluster.site?.path === SITE_FILE && existsSync(CHECKSUMS_FILE);
  const files = [...requiredExternalFiles(cluster), ...(isInstalled ? [CHECKSUMS_FILE] : [])];
  const outside = await readExternalFiles(files, (file, { message }) =>
    printNote(given, `${file} is not in the backup, and a restored gateway needs it: ${message}`),
  );
  await writeBackup(path, { ...(await createBackup(data, state)), outside });
  const more = Object.keys(outside).map((file) => `, ${file}`);
  if (existsSync(join(data, SECRETS_FILE)))
    printNote(given, 'secrets of users are left out: after a restore, users set them again');
  const text =
    `${path}: keys, tokens and options of the system in ${data}${more.join('')}. Keep it secret.\n` +
    `Variables of notebooks are not in it: ${placesOf(state)}.`;
  printResult(given, text, { path, ...state });
}

/**
 * `nbos restore FILE`: creates a data directory from a backup, for a replacement gateway.
 * @throws NbosError file-corrupt, format-version, file-exists, data-locked: nothing is changed
 */
export async function runRestoreCommand(given: ParsedArguments): Promise<void> {
  const data = dataFolder(getString(given, 'data'));
  const path = resolve(requireString(given, 'file'));
  const backup = await readBackup(path);
  const { users, missingSecrets } = peopleIn(path, backup);
  const there = await readdir(data).catch(() => []);
  if (there.length > 0 && !isFlagSet(given, 'replace'))
    throw new NbosError(
      'file-exists',
      `${data} is not empty`,
      'Name another folder with --data, or give --replace: what is there is moved aside.',
    );
  const unlock = await lockDataFolder(data);
  const before = await restoreBackup(data, backup).finally(unlock);
  const lines = [`${data} is as it was on ${backup.createdAt}.`];
  if (before !== undefined) lines.push(`What was there is in ${before}.`);
  const held = countHeldJobs(backup);
  if (held > 0)
    lines.push(
      `Unfinished jobs (${held}) are held, as they may have run since. Their owners decide: nbos release, or nbos cancel.`,
    );
  lines.push(
    ...(await restoreExternalFiles(data, backup)),
    `These users can get in again: ${users.join(', ') || 'none'}.`,
    'Remove those who have left since the backup: nbos token remove NAME.',
    'Secrets are not in a backup, so users must set theirs again.',
    ...missingSecrets.map(({ user, names }) => `  ${user} lacks ${names.join(', ')}`),
    `Variables are not in a backup. Notebooks get them back only if they are still ${placesOf(backup.state)}.`,
    backup.outside?.[CHECKSUMS_FILE] === undefined
      ? `Start the gateway: nbos gateway --data ${data}`
      : `Start the server, once "data" in ${SITE_FILE} names ${data}: sudo nbos install`,
  );
  printResult(given, lines.join('\n'), { data, before, ...backup.state, users, missingSecrets });
}

/** The users in a backup, and the names of their secrets. Backups from 0.2.0 lack the names. */
function peopleIn(path: string, { files }: Backup) {
  const [tokens, secrets] = [files['keys/tokens.json'], files['gateway/secret-names.json']];
  const users =
    tokens === undefined ? [] : userNamesInTokenFile(`${path}: keys/tokens.json`, tokens);
  const all = secrets === undefined ? [] : SECRET_NAMES_SCHEMA.parse(JSON.parse(secrets)).names;
  const set = all.filter(({ goneAt }) => goneAt === undefined);
  const missingSecrets = [...new Set(set.map(({ user }) => user))].sort().map((user) => ({
    user,
    names: set.filter((each) => each.user === user).map(({ name }) => name),
  }));
  return { users, missingSecrets };
}

function placesOf({ hosts, store, stores = [store] }: Backup['state']): string {
  const named = hosts.length === 0 ? 'on its hosts' : `on the hosts ${hosts.join(', ')}`;
  return store === 'none' ? named : `${named}, or in ${stores.join(' and ')}`;
}
