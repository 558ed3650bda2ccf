import { readdir, stat } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { withTimeout } from '../../../util/async/with-timeout.ts';

const PACKAGES = /^(site|dist)-packages$/;
/** What NotebookOS and Python put into a package directory by themselves. */
const OWN_FILES = /^(_nbos_|__pycache__$)/;
/**
 * Timeout of checking a package directory for changes. After a timeout the directory counts as
 * changed, so the prewarmed process that uses it is replaced.
 */
const SILENT_MS = 30_000;

/**
 * Pending modification time checks by folder. Callers share a check, because each call to an
 * unresponsive file server blocks one of Node's threads.
 */
const checks = new Map<string, Promise<number>>();

/**
 * Detects changes in a Python process's package directories since it started. Python reads .pth
 * files only once and has already imported some packages, so it may miss later installs, upgrades
 * and `pip install -e`.
 */
export class PackageChangeDetector {
  readonly #folders: readonly string[];
  readonly #atMs: number;

  /** `path` is the process's sys.path. `atMs` is a time just before its start, in epoch ms. */
  constructor(path: readonly string[], atMs: number) {
    this.#folders = path.filter((folder) => PACKAGES.test(basename(folder)));
    this.#atMs = atMs;
  }

  /**
   * Whether packages have changed since the process started. With `quietMs`, a change counts only
   * once the package directories have been unchanged for that long.
   */
  async hasChanged(quietMs = 0): Promise<boolean> {
    const latest = Math.max(0, ...(await Promise.all(this.#folders.map(checked))));
    if (latest === Number.POSITIVE_INFINITY) return true;
    return latest > this.#atMs && latest <= Date.now() - quietMs;
  }
}

function checked(folder: string): Promise<number> {
  let check = checks.get(folder);
  if (check === undefined) {
    const latest = latestOf(folder).finally(() => checks.delete(folder));
    check = withTimeout(latest, SILENT_MS, () => Number.POSITIVE_INFINITY);
    checks.set(folder, check);
  }
  return check;
}

/** When packages or .pth files of the folder changed last, ms since the epoch. */
async function latestOf(folder: string): Promise<number> {
  const names = await readdir(folder).catch(() => []);
  // A user's first kernel creates the directory without installing anything.
  if (names.every((name) => OWN_FILES.test(name))) return 0;
  const links = names.filter((name) => name.endsWith('.pth')).map((name) => join(folder, name));
  const found = await Promise.all(
    [folder, ...links].map((path) => stat(path).catch(() => undefined)),
  );
  return Math.max(...found.map((each) => each?.mtimeMs ?? 0));
}
