import { readdir, readFile } from 'node:fs/promises';
import { homedir, platform } from 'node:os';
import { basename, delimiter, join } from 'node:path';
import type { PythonInterpreter, WorkspaceVenvs } from './find-python.ts';

type Variables = Readonly<Record<string, string | undefined>>;

/** An installed kernelspec. */
export interface InstalledSpec {
  name: string;
  /** content of kernel.json */
  spec: {
    argv: string[];
    env: Record<string, string>;
    display_name: string;
    language: string;
    interrupt_mode: string;
    metadata: Record<string, unknown>;
    [field: string]: unknown;
  };
  /** Directory that contains the kernelspec's logos. */
  folder: string;
}

/** The kernelspecs found on this machine, by name, and the name of the default one. */
export interface InstalledSpecs {
  default: string;
  specs: Record<string, InstalledSpec>;
  /** one line for each kernel.json that cannot be used */
  problems: string[];
}

const NAME = /^[\w.-]{1,100}$/;
const PYTHONS = /^python(3(\.\d+)?)?$/;
/**
 * Metadata field of the kernelspec that relays to NotebookOS. That kernelspec is skipped, because
 * starting it would only connect back to NotebookOS.
 */
const RELAY_FIELD = 'nbos_relay';

/**
 * Finds this machine's kernelspecs on Jupyter's search path, without running Jupyter. The first of
 * each name wins. `python3` always exists and runs `python`, even if no such spec is installed. A
 * virtual environment in the workspace is listed under its directory name.
 */
export async function findKernelSpecs(
  python: PythonInterpreter,
  outer: Variables,
  beside: WorkspaceVenvs = { pythons: [], problems: [] },
): Promise<InstalledSpecs> {
  const specs = new Map([['python3', specOf(python)]]);
  const problems = [...beside.problems];
  for (const each of beside.pythons) {
    const name = basename(each.prefix).replace(/^\.+/, '');
    if (each.prefix !== python.prefix && NAME.test(name) && !specs.has(name))
      specs.set(name, specOf(each, name));
  }
  for (const folder of specFolders(python, outer)) {
    const names = (await readdir(folder).catch(() => [])).filter((name) => NAME.test(name));
    for (const written of names.sort()) {
      const name = written.toLowerCase();
      if (specs.has(name)) continue;
      const found = await readSpec(join(folder, written), name, python);
      if (typeof found === 'string') problems.push(found);
      else if (found !== undefined) specs.set(name, found);
    }
  }
  return { default: 'python3', specs: Object.fromEntries(specs), problems };
}

/** Folders that may hold kernelspecs, in the order in which Jupyter looks into them. */
function specFolders(python: PythonInterpreter, outer: Variables): string[] {
  const home = outer['HOME'] ?? homedir();
  const xdg = outer['XDG_DATA_HOME'] || join(home, '.local', 'share');
  const own = platform() === 'darwin' ? join(home, 'Library', 'Jupyter') : join(xdg, 'jupyter');
  const data = [
    ...(outer['JUPYTER_PATH'] ?? '').split(delimiter),
    outer['JUPYTER_DATA_DIR'] || own,
    join(python.prefix, 'share', 'jupyter'),
    '/usr/local/share/jupyter',
    '/usr/share/jupyter',
  ];
  const folders = data.filter((folder) => folder !== '').map((folder) => join(folder, 'kernels'));
  return [...new Set(folders)];
}

/**
 * Builds an ipykernel kernelspec for an interpreter. `environment` is the name of its virtual
 * environment, or '' for the default Python.
 */
function specOf(python: PythonInterpreter, environment = ''): InstalledSpec {
  const { path, version, prefix } = python;
  const minor = version.split('.').slice(0, 2).join('.');
  return {
    name: environment === '' ? 'python3' : environment,
    spec: {
      argv: [path, '-m', 'ipykernel_launcher', '-f', '{connection_file}'],
      env: {},
      display_name:
        environment === '' ? 'Python 3 (ipykernel)' : `Python ${minor} (${basename(prefix)})`,
      language: 'python',
      interrupt_mode: 'message',
      metadata: { debugger: true },
    },
    folder: python.resources,
  };
}

/**
 * Reads the kernel.json in `folder`. Returns an error text if it is invalid, and undefined if it is
 * missing or only connects back to NotebookOS.
 */
async function readSpec(
  folder: string,
  name: string,
  python: PythonInterpreter,
): Promise<InstalledSpec | string | undefined> {
  const file = join(folder, 'kernel.json');
  const text = await readFile(file, 'utf8').catch(() => undefined);
  if (text === undefined) return undefined;
  let spec: Partial<InstalledSpec['spec']>;
  try {
    spec = JSON.parse(text) ?? {};
  } catch (error) {
    return `${file}: it is not JSON: ${(error as Error).message}`;
  }
  const { argv, display_name = name, language = '' } = spec;
  const [env, metadata] = [spec.env ?? {}, spec.metadata ?? {}];
  if (!Array.isArray(argv) || argv.length === 0 || !argv.every((part) => typeof part === 'string'))
    return `${file}: argv must be a list of strings`;
  if (!argv.some((part) => part.includes('{connection_file}')))
    return `${file}: argv lacks {connection_file}`;
  if (metadata[RELAY_FIELD] !== undefined) return undefined;
  const program = PYTHONS.test(argv[0]!) ? python.path : argv[0]!;
  const whole = [program, ...argv.slice(1)].map((part) =>
    part.replaceAll('{resource_dir}', folder),
  );
  const { interrupt_mode = 'signal' } = spec;
  return {
    name,
    spec: { ...spec, argv: whole, env, display_name, language, interrupt_mode, metadata },
    folder,
  };
}
