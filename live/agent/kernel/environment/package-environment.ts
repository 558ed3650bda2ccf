import { execFile } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import {
  mkdir,
  readdir,
  readFile,
  readlink,
  realpath,
  rename,
  stat,
  symlink,
} from 'node:fs/promises';
import { basename, dirname, join, sep } from 'node:path';
import { shellQuote } from '../../../../core/config/shell-quote.ts';
import { succeeds } from '../../../../util/async/succeeds.ts';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';
import type { UserDirectories } from '../user-folders.ts';
import { inheritedEnvironment, type PackageEnvironment } from './env-vars.ts';
import {
  PIP_LOCK_MODULE,
  PIP_LOCK_PTH_LINE,
  PIP_WRAPPER_SCRIPT,
  VENV_PIP_SCRIPT,
} from './pip-scripts.ts';

type Variables = Readonly<Record<string, string | undefined>>;

/** An interpreter's properties, as printed by PROBE. */
interface Base {
  /** Python's major and minor version, for example 3.11. */
  version: string;
  prefix: string;
  /** The base interpreter, outside any virtual environment. */
  executable: string;
  /** site-packages of the interpreter's virtual environment, if it is in one. */
  sites: string[];
  /** Whether system and user site packages are visible. */
  system: boolean;
  userSite: string;
}

const PROBE_MS = 30_000;
const PROBE = `
import json, os, site, sys, sysconfig
inside = sys.prefix != sys.base_prefix
names = ('purelib', 'platlib')
sites = list(dict.fromkeys(sysconfig.get_path(name) for name in names)) if inside else []
user = site.getusersitepackages() if site.ENABLE_USER_SITE else ''
system = not inside
if inside:
    with open(os.path.join(sys.prefix, 'pyvenv.cfg')) as file:
        words = [line.replace(' ', '').strip().lower() for line in file]
    system = 'include-system-site-packages=true' in words
print(json.dumps({
    'version': '%d.%d' % sys.version_info[:2], 'prefix': sys.prefix, 'sites': sites,
    'executable': getattr(sys, '_base_executable', '') or sys.executable, 'system': system,
    'userSite': user if os.path.isdir(user) else '',
}))
`;
const PYTHON = /^python(\d+(\.\d+)?)?$/;
/** A larger program is no script that pip has generated. */
const SCRIPT_BYTES = 4_096;

/** Jupyter searches these without being told. */
const SYSTEM_PREFIXES = ['/usr', '/usr/local'];
/**
 * Paths that libraries look for below `sys.prefix`. The user's environment links them to the
 * operator's, which is safe because pip installs nothing there. pip does install into Jupyter's
 * folders, so those are passed in JUPYTER_PATH and JUPYTER_CONFIG_PATH instead.
 */
const FOUND_BY_PREFIX = [
  'pip.conf',
  'etc/ipython',
  'etc/dask',
  'nltk_data',
  'share/nltk_data',
  'share/proj',
  'share/gdal',
];

const known = new Map<string, Promise<PackageEnvironment | undefined>>();

/**
 * Returns the package environment for a user's kernels that run `program`, creating it if needed.
 * It is a virtual environment in the workspace, layered on the interpreter's, so installed packages
 * reach all replicas and affect no other user. An interpreter in the user's own directory is used
 * as is. Undefined if `program` is not Python 3. Rejects if the workspace is not writable.
 */
export function ensurePackageEnvironment(
  program: string,
  user: UserDirectories,
  outer: Variables,
): Promise<PackageEnvironment | undefined> {
  const key = `${user.packages}\0${program}`;
  let place = known.get(key);
  if (place === undefined) {
    place = makePlace(program, user, outer);
    known.set(key, place);
    // Do not cache failures: the disk or the program may be fixed later.
    place.then(
      (found) => found ?? known.delete(key),
      () => known.delete(key),
    );
  }
  return place;
}

async function makePlace(
  program: string,
  { reached, packages, earlierPackages }: UserDirectories,
  outer: Variables,
): Promise<PackageEnvironment | undefined> {
  if (!PYTHON.test(basename(program))) return undefined;
  const base = await probe(program, outer);
  if (base === undefined) return undefined;
  const own = join(base.prefix, 'bin');
  if (await liesIn(base.prefix, reached[0]!)) {
    const bins = [own, await pipBeside(packages)];
    return { python: program, prefix: base.prefix, bins };
  }
  const prefix = join(packages, 'packages', nameOf(base));
  const earlier = earlierPackages ? [join(earlierPackages, 'packages', nameOf(base))] : [];
  const below = (await existsAny(earlier)) ? earlier : [];
  const sites = [...below.map((each) => sitePackages(each, base)), ...base.sites];
  await writePlace(prefix, { ...base, sites });
  const bins = [prefix, ...below].map((each) => join(each, 'bin'));
  // The system's own tools in /usr/bin must not see a user's packages.
  await wrapScripts(base.prefix === '/usr' ? '/usr/local/bin' : own, own, bins);
  if (base.sites.length > 0) bins.push(own);
  const place = { python: join(prefix, 'bin', 'python'), prefix, bins };
  if (SYSTEM_PREFIXES.includes(base.prefix)) return place;
  await linkFoundByPrefix(prefix, base.prefix);
  return { ...place, below: base.prefix };
}

/** Links those paths from `prefix` to `base`, except the ones that the user has made herself. */
async function linkFoundByPrefix(prefix: string, base: string): Promise<void> {
  for (const name of FOUND_BY_PREFIX) {
    const [own, shared] = [join(prefix, name), join(base, name)];
    if (!(await existsAny([shared])) || (await existsAny([own]))) continue;
    await mkdir(dirname(own), { recursive: true });
    await linkOnce(own, shared);
  }
}

/** Users' directories may be on a network file system, so nothing waits for them synchronously. */
function existsAny(paths: readonly string[]): Promise<boolean> {
  return succeeds(Promise.any(paths.map((path) => stat(path))));
}

/**
 * A command such as `torchrun` names the interpreter in `baseBin`, which has neither the user's
 * packages nor the numbers of the lease's GPUs. Makes each such command in `folder` run with the
 * Python in `bins[0]`, unless the user has installed one of that name.
 */
async function wrapScripts(
  folder: string,
  baseBin: string,
  bins: readonly string[],
): Promise<void> {
  for (const name of await readdir(folder).catch(() => [])) {
    // Jupyter's commands find their templates below their interpreter's prefix.
    if (name.startsWith('jupyter') || (await existsAny(bins.map((bin) => join(bin, name)))))
      continue;
    const path = join(folder, name);
    const found = await stat(path).catch(() => undefined);
    if (!found?.isFile() || found.size > SCRIPT_BYTES) continue;
    const named = /^#!(\S+)\/python[\d.]*\n/.exec(await readFile(path, 'utf8').catch(String))?.[1];
    if (named === undefined || !(await isSameFolder(named, baseBin))) continue;
    const text = `#!/bin/sh\nexec "\${0%/*}/python" ${shellQuote(path)} "$@"\n`;
    await writeOnce(join(bins[0]!, name), text, 0o755);
  }
}

async function isSameFolder(one: string, other: string): Promise<boolean> {
  const [a, b] = await Promise.all([stat(one).catch(() => undefined), stat(other)]);
  return a?.ino === b.ino && a.dev === b.dev;
}

function sitePackages(prefix: string, { version }: Base): string {
  return join(prefix, 'lib', `python${version}`, 'site-packages');
}

/** Each interpreter gets its own environment: packages built for one may not run in another. */
function nameOf({ version, prefix }: Base): string {
  return `${version}-${createHash('sha256').update(prefix).digest('hex').slice(0, 8)}`;
}

async function liesIn(folder: string, own: string): Promise<boolean> {
  const [inner, outer] = await Promise.all([realpath(folder), realpath(own)]);
  return inner.startsWith(outer + sep);
}

/** Writes each file atomically, because several hosts may do this at the same time. */
async function writePlace(prefix: string, base: Base): Promise<void> {
  const { version, executable, system, sites, userSite } = base;
  const packages = sitePackages(prefix, base);
  const bin = join(prefix, 'bin');
  await mkdir(packages, { recursive: true });
  await mkdir(bin, { recursive: true });
  await writeIgnored(dirname(dirname(prefix)));
  const config = [
    `home = ${dirname(executable)}`,
    `include-system-site-packages = ${system}`,
    `version = ${version}`,
    `executable = ${executable}`,
  ];
  await writeOnce(join(prefix, 'pyvenv.cfg'), `${config.join('\n')}\n`);
  const below = [...sites, ...(userSite === '' ? [] : [userSite])];
  const added = below.map(addingFolder);
  await writeOnce(join(packages, '_nbos_packages.py'), PIP_LOCK_MODULE);
  await writeOnce(join(packages, 'nbos_packages.pth'), [PIP_LOCK_PTH_LINE, ...added].join(''));
  for (const name of ['pip', 'pip3']) await writeOnce(join(bin, name), PIP_WRAPPER_SCRIPT, 0o755);
  await linkOnce(join(prefix, 'lib64'), 'lib');
  await linkOnce(join(bin, 'python'), executable);
  for (const name of ['python3', `python${version}`]) await linkOnce(join(bin, name), 'python');
}

/** A line for a .pth file that also heeds the .pth files of `folder`. */
function addingFolder(folder: string): string {
  return `import site; site.addsitedir(${JSON.stringify(folder)})\n`;
}

const GIT_IGNORE = `# Made by NotebookOS: packages that notebooks of this folder have installed.
# It may be deleted while no kernel runs; then they are gone.
*
`;

/** Keeps our files in the workspace out of the user's version control. */
function writeIgnored(folder: string): Promise<void> {
  return writeOnce(join(folder, '.gitignore'), GIT_IGNORE);
}

/**
 * Writes a `pip` script for the user's own virtual environment, and returns its directory. If that
 * environment has no `pip` executable, PATH would otherwise find another environment's.
 */
async function pipBeside(packages: string): Promise<string> {
  const bin = join(packages, 'bin');
  await mkdir(bin, { recursive: true });
  await writeIgnored(dirname(bin));
  for (const name of ['pip', 'pip3']) await writeOnce(join(bin, name), VENV_PIP_SCRIPT, 0o755);
  return bin;
}

async function writeOnce(path: string, text: string, mode = 0o644): Promise<void> {
  const before = await readFile(path, 'utf8').catch(() => undefined);
  // If the user has upgraded pip, do not overwrite its `pip` command with ours.
  if (before === text || (before !== undefined && text === PIP_WRAPPER_SCRIPT)) return;
  await writeFileAtomically(path, text, { mode, durable: false });
}

async function linkOnce(path: string, to: string): Promise<void> {
  if ((await readlink(path).catch(() => undefined)) === to) return;
  const part = `${path}.${randomUUID().slice(0, 8)}`;
  await symlink(to, part);
  await rename(part, path);
}

function probe(program: string, outer: Variables): Promise<Base | undefined> {
  const options = { env: inheritedEnvironment(outer), timeout: PROBE_MS };
  return new Promise((answer) => {
    execFile(program, ['-c', PROBE], options, (error, stdout) => {
      try {
        answer(error === null ? (JSON.parse(stdout) as Base) : undefined);
      } catch {
        answer(undefined);
      }
    });
  });
}
