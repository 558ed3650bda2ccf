import { createHash } from 'node:crypto';
import { lstat, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join, sep } from 'node:path';
import { userRuntimeFolder } from '../../../util/files/user-runtime-folder.ts';
import { HELPER_LOADER_FILE, helperFolder } from '../../helper/helper-folder.ts';

/** The Python helper, packaged for injection into a kernel. */
export interface HelperProgram {
  /** JSON of module name → text, for all modules of the Python package `nbos_helper` */
  archive: string;
  /** SHA-256 of `archive`, hex */
  digest: string;
  /** Python source of the loader, which imports the helper's modules from `archive`. */
  loader: string;
}

const PACKAGE = 'nbos_helper';

let program: Promise<HelperProgram> | undefined;

/** Reads the helper's sources once, for all kernels. */
export function loadHelperProgram(): Promise<HelperProgram> {
  program ??= readProgram(helperFolder());
  return program;
}

const sources = new Map<string, string>();

/** The source of a helper module that also runs as a program of its own. */
export async function readHelperModuleSource(module: string): Promise<string> {
  if (!sources.has(module))
    sources.set(module, JSON.parse((await loadHelperProgram()).archive)[`${PACKAGE}.${module}`]);
  return sources.get(module)!;
}

async function readProgram(folder: string): Promise<HelperProgram> {
  const all = await readdir(join(folder, PACKAGE), { recursive: true });
  const files = all.filter((name) => name.endsWith('.py'));
  const modules = files.sort().map(async (name) => {
    const text = await readFile(join(folder, PACKAGE, name), 'utf8');
    const module = `${PACKAGE}.${name.slice(0, -'.py'.length).replaceAll(sep, '.')}`;
    return [module.replace(/\.__init__$/, ''), text];
  });
  const archive = JSON.stringify(Object.fromEntries(await Promise.all(modules)));
  const digest = createHash('sha256').update(archive).digest('hex');
  return { archive, digest, loader: await readFile(join(folder, HELPER_LOADER_FILE), 'utf8') };
}

/**
 * The code for the silent execute_request that loads the helper. The archive is passed as the file
 * `source`, so that it stays out of the user's namespace and history. `cache` may be ''.
 */
export function helperInjectionCode(program: HelperProgram, source: string, cache: string): string {
  const given = JSON.stringify({ source, digest: program.digest, cache });
  return `exec(${JSON.stringify(`${program.loader}\nload(**given)`)}, {'given': ${given}})`;
}

/** How long the compiled helper of another version is kept, which may still be running. */
const STALE_MS = 3_600_000;

/**
 * Cache directory for the compiled helper, shared by this user's agents and kept across restarts.
 * Returns '' unless the directory is private to this user, because its contents are executed.
 */
export async function helperCacheFolder(base = userRuntimeFolder()): Promise<string> {
  const cache = join(base, 'compiled');
  try {
    for (const folder of [base, cache]) {
      await mkdir(folder, { recursive: true, mode: 0o700 });
      const { uid, mode } = await lstat(folder);
      if (uid !== process.getuid?.() || (mode & 0o777) !== 0o700) return '';
    }
    const { digest } = await loadHelperProgram();
    for (const name of await readdir(cache)) {
      const path = join(cache, name);
      if (!name.startsWith(digest) && (await lstat(path)).mtimeMs < Date.now() - STALE_MS)
        await rm(path, { force: true });
    }
    return cache;
  } catch {
    return '';
  }
}
