import { createHash, randomBytes } from 'node:crypto';
import { lstat, mkdir, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import { succeeds } from '../../util/async/succeeds.ts';
import { createFileIfAbsent, writeFileAtomically } from '../../util/files/atomic-write.ts';
import { assertSupportedVersion } from '../../util/files/format-version.ts';

const FORMAT = 1;
const KIND = 'nbos-backup';
/**
 * The files in DATA/gateway to back up, because a new gateway cannot rebuild them from the hosts.
 */
const GATEWAY_FILES = [
  'removed-kernels',
  'drained-hosts.json',
  'rented-hosts.json',
  'stored-kernels.json',
  'kernel-hosts.json',
  'quotas.json',
  'accounts.json',
  'secret-names.json',
  'jobs.json',
  'interventions.json',
  'site-changes.json',
];
export const USAGE_FOLDER = 'gateway/usage';
/** Users' settings in JupyterLab. */
const LAB_FOLDER = 'gateway/lab';
/**
 * Users' encrypted secrets. Backups omit this file, because they contain the key that decrypts it.
 * The file is still replicated to a standby gateway.
 */
export const SECRETS_FILE = 'gateway/secrets.json';
const JOBS_FILE = 'gateway/jobs.json';
const JOBS = z.looseObject({ jobs: z.array(z.record(z.string(), z.unknown())) });
/** The top-level entries of a data directory that a restore replaces. */
const TOP = ['cluster.json', 'keys', 'gateway'];
const FILE_NAME = /^(cluster\.json|(keys|gateway)(\/[A-Za-z0-9_-][A-Za-z0-9._-]*)+)$/;

const HEAD = z.object({ kind: z.literal(KIND), v: z.int(), bytes: z.int(), sha256: z.string() });
const BODY = z.object({
  createdAt: z.string(),
  /** where notebooks' variables are stored; the backup does not contain them */
  state: z.object({
    hosts: z.array(z.string()),
    store: z.string(),
    stores: z.array(z.string()).optional(),
  }),
  files: z.record(z.string().regex(FILE_NAME), z.string()),
  /**
   * Files outside the data directory, such as the site file and TLS certificate, by absolute path.
   */
  outside: z
    .record(z.string().startsWith('/'), z.object({ text: z.string(), mode: z.int() }))
    .optional(),
});

/**
 * The state that would be lost with the gateway's machine: options, keys, tokens, and the lists of
 * drained hosts and archived kernels. The file's first line holds the length and checksum of the
 * rest.
 */
export type Backup = z.infer<typeof BODY>;
type Outside = NonNullable<Backup['outside']>;

/** Creates a backup of a data directory. Its gateway may keep running. */
export async function createBackup(data: string, state: Backup['state']): Promise<Backup> {
  const files = await readFilesForBackup(data, (name) => name !== SECRETS_FILE, [LAB_FOLDER]);
  if (files[JOBS_FILE]) files[JOBS_FILE] = holdJobsForRestore(files[JOBS_FILE]).text;
  return { state, createdAt: new Date().toISOString(), files };
}

/**
 * Holds the unfinished jobs of a list, since they may run or be cancelled after the backup. The
 * values of their variables are left out, for the same reason as secrets.
 */
export function holdJobsForRestore(text: string): { text: string; held: number } {
  const list = JOBS.safeParse(parsed(text)).data;
  const open = list?.jobs.filter((job) => !job['end'] || job['isUnfinished']) ?? [];
  for (const job of open)
    Object.assign(job, { isHeld: true, sealedEnv: undefined, sealedShellEnv: undefined });
  return { text: open.length === 0 ? text : `${JSON.stringify(list)}\n`, held: open.length };
}

export function countHeldJobs({ files }: Backup): number {
  return holdJobsForRestore(files[JOBS_FILE] ?? '').held;
}

/** Reads the gateway's files that cannot be rebuilt from the hosts, filtered by `isWanted`. */
export async function readFilesForBackup(
  data: string,
  isWanted: (name: string) => boolean,
  moreFolders: readonly string[] = [],
): Promise<Backup['files']> {
  const names = ['cluster.json', SECRETS_FILE, ...GATEWAY_FILES.map((name) => `gateway/${name}`)];
  for (const folder of ['keys', USAGE_FOLDER, ...moreFolders])
    names.push(...(await filesIn(data, folder)));
  const files: Record<string, string> = {};
  for (const name of names.filter(isWanted)) {
    const text = await readFile(join(data, name), 'utf8').catch((error) => {
      if (error.code === 'ENOENT') return undefined;
      throw new NbosError('file-not-found', `${join(data, name)}: ${error.message}`);
    });
    if (text !== undefined) files[name] = text;
  }
  return files;
}

/** Lists files recursively, without symbolic links and the temporary files of pending writes. */
async function filesIn(data: string, folder: string): Promise<string[]> {
  const found = await readdir(join(data, folder), { withFileTypes: true }).catch(() => []);
  const names = await Promise.all(
    found.map(async (entry) => {
      const name = `${folder}/${entry.name}`;
      if (entry.isDirectory()) return filesIn(data, name);
      return entry.isFile() && FILE_NAME.test(name) ? [name] : [];
    }),
  );
  return names.flat();
}

/**
 * Writes a backup atomically, readable only by its owner.
 * @throws NbosError file-unwritable
 */
export async function writeBackup(path: string, backup: Backup): Promise<void> {
  const body = `${JSON.stringify(backup, null, 1)}\n`;
  const head = { kind: KIND, v: FORMAT, bytes: Buffer.byteLength(body), sha256: sumOf(body) };
  await writeFileAtomically(path, `${JSON.stringify(head)}\n${body}`).catch((error) => {
    if (error.code !== 'ENOENT')
      throw new NbosError('file-unwritable', `${path}: ${error.message}`);
    throw new NbosError('file-unwritable', `${path}: its directory does not exist`, 'Create it.');
  });
}

/**
 * Reads a backup file, and verifies its format version, length and checksum.
 * @throws NbosError file-not-found, format-version, file-corrupt
 */
export async function readBackup(path: string): Promise<Backup> {
  const text = await readFile(path, 'utf8').catch((error: Error) => {
    throw new NbosError('file-not-found', `${path} cannot be read: ${error.message}`);
  });
  const end = text.indexOf('\n') + 1;
  const head = HEAD.safeParse(parsed(text.slice(0, end)));
  if (!head.success)
    throw new NbosError('file-corrupt', `${path} is no backup`, 'nbos backup FILE writes one.');
  assertSupportedVersion(path, head.data, FORMAT);
  const { bytes, sha256 } = head.data;
  const body = text.slice(end);
  const length = Buffer.byteLength(body);
  const another = 'Take another copy; nothing was changed.';
  if (length !== bytes)
    throw new NbosError('file-corrupt', `${path} has ${length} of ${bytes} bytes`, another);
  if (sumOf(body) !== sha256)
    throw new NbosError('file-corrupt', `${path} has changed since it was written`, another);
  const backup = BODY.safeParse(parsed(body));
  if (backup.success) return backup.data;
  const { path: member, message } = backup.error.issues[0]!;
  throw new NbosError('file-corrupt', `${path}: ${member.join('.')}: ${message}`, another);
}

/**
 * Restores a backup into a data directory that no gateway is using. Returns the folder that the
 * replaced entries were moved to, or undefined if there were none.
 */
export async function restoreBackup(data: string, { files }: Backup): Promise<string | undefined> {
  const mark = randomBytes(4).toString('hex');
  const [coming, before] = [join(data, `restoring-${mark}`), join(data, `before-restore-${mark}`)];
  try {
    for (const [name, text] of Object.entries(files)) {
      await mkdir(dirname(join(coming, name)), { recursive: true, mode: 0o700 });
      // Backups of 0.3.0 do not hold their jobs yet.
      await writeFileAtomically(
        join(coming, name),
        name === JOBS_FILE ? holdJobsForRestore(text).text : text,
      );
    }
    let isReplaced = false;
    for (const name of TOP) {
      if (await isThere(join(data, name))) {
        await mkdir(before, { recursive: true, mode: 0o700 });
        await rename(join(data, name), join(before, name));
        isReplaced = true;
      }
      if (await isThere(join(coming, name))) await rename(join(coming, name), join(data, name));
    }
    return isReplaced ? before : undefined;
  } catch (error) {
    throw new NbosError('file-unwritable', `${data}: ${(error as Error).message}`);
  } finally {
    await rm(coming, { recursive: true, force: true });
  }
}

/** Reads files outside the data directory. Calls `onUnread` for each one that is skipped. */
export async function readExternalFiles(
  paths: readonly string[],
  onUnread: (path: string, error: Error) => void,
): Promise<Outside> {
  const outside: Outside = {};
  for (const path of paths)
    try {
      outside[path] = { text: await readFile(path, 'utf8'), mode: (await stat(path)).mode & 0o644 };
    } catch (error) {
      onUnread(path, error as Error);
    }
  return outside;
}

/**
 * Restores missing files outside the data directory, such as the site file and certificate, but
 * overwrites none. Returns messages for the operator.
 */
export async function restoreExternalFiles(
  data: string,
  { outside = {} }: Backup,
): Promise<string[]> {
  const told: string[] = [];
  for (const [path, { text, mode }] of Object.entries(outside)) {
    if ((await readFile(path, 'utf8').catch(() => undefined)) === text) continue;
    const wasThere = await isThere(path);
    const putBack = async (): Promise<void> => {
      await mkdir(dirname(path), { recursive: true });
      await createFileIfAbsent(path, text, { mode: mode & 0o644 });
    };
    if (!wasThere && (await succeeds(putBack()))) {
      told.push(`${path} is back.`);
      continue;
    }
    const copy = join(data, 'from-backup', resolve(path));
    await mkdir(dirname(copy), { recursive: true, mode: 0o700 });
    await writeFileAtomically(copy, text);
    const why = wasThere ? 'differs from the backup and stays' : 'is needed and cannot be written';
    told.push(`${path} ${why}; the backup's is in ${copy}.`);
  }
  return told;
}

function isThere(path: string): Promise<boolean> {
  return succeeds(lstat(path));
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function sumOf(text: string): string {
  return createHash('sha256').update(text).digest('hex');
}
