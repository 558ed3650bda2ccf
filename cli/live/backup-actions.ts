import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import {
  type Backup,
  backupOf,
  readBackup,
  readOutside,
  restoreBackup,
  restoreOutside,
  SECRETS_FILE,
  writeBackup,
} from '../../live/backup.ts';
import {
  type Arguments,
  demandedText,
  isSet,
  printNote,
  printResult,
  textOf,
} from '../arguments.ts';
import { assumedStores, usedStores } from './options/used-stores.ts';
import { dataFolder, knownCluster, servedFolder } from './serve/cluster-file.ts';
import { lockData } from './serve/data-lock.ts';
import { outsideFiles } from './site/remembered.ts';
import { gatewayData } from './site/site-flags.ts';

/** `nbos backup FILE`: what a lost gateway machine would take with it. */
export async function backUp(given: Arguments): Promise<void> {
  const data = servedFolder(gatewayData(given));
  const cluster = knownCluster(data);
  const stores = usedStores(data, cluster);
  if (assumedStores(cluster) !== '') printNote(given, assumedStores(cluster));
  const path = resolve(demandedText(given, 'file'));
  const state = { hosts: cluster.hosts.map(({ id }) => id), store: stores[0] ?? 'none', stores };
  const outside = await readOutside(outsideFiles(cluster), (file, { message }) =>
    printNote(given, `${file} is not in the backup, and a restored gateway needs it: ${message}`),
  );
  await writeBackup(path, { ...(await backupOf(data, state)), outside });
  const more = Object.keys(outside).map((file) => `, ${file}`);
  if (existsSync(join(data, SECRETS_FILE)))
    printNote(given, 'secrets of users are left out: after a restore, users set them again');
  const text =
    `${path}: keys, tokens and options of the system in ${data}${more.join('')}. Keep it secret.\n` +
    `Variables of notebooks are not in it: ${placesOf(state)}.`;
  printResult(given, text, { path, ...state });
}

/**
 * `nbos restore FILE`: a data directory with which a gateway takes up where the lost one left.
 * @throws NbosError file-corrupt, format-version, file-exists, data-locked: nothing is changed
 */
export async function restore(given: Arguments): Promise<void> {
  const data = dataFolder(textOf(given, 'data'));
  const path = resolve(demandedText(given, 'file'));
  const backup = await readBackup(path);
  const there = await readdir(data).catch(() => []);
  if (there.length > 0 && !isSet(given, 'replace'))
    throw new NbosError(
      'file-exists',
      `${data} is not empty`,
      'Name another folder with --data, or give --replace: what is there is moved aside.',
    );
  const unlock = await lockData(data);
  const before = await restoreBackup(data, backup).finally(unlock);
  const lines = [`${data} is as it was on ${backup.createdAt}.`];
  if (before !== undefined) lines.push(`What was there is in ${before}.`);
  lines.push(
    ...(await restoreOutside(data, backup)),
    `Variables of notebooks come back from where they are: ${placesOf(backup.state)}.`,
    `Start the gateway: nbos gateway --data ${data}`,
  );
  printResult(given, lines.join('\n'), { data, before, ...backup.state });
}

function placesOf({ hosts, store, stores = [store] }: Backup['state']): string {
  const named = hosts.length === 0 ? 'on its hosts' : `on the hosts ${hosts.join(', ')}`;
  return store === 'none' ? named : `${named}, and in ${stores.join(' and ')}`;
}
