import { execFile } from 'node:child_process';
import { access, constants, stat } from 'node:fs/promises';
import { delimiter, isAbsolute, join, resolve } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import { inheritedEnvironment } from './env-vars.ts';

type Variables = Readonly<Record<string, string | undefined>>;

/** A Python that can run kernels. */
export interface PythonInterpreter {
  path: string;
  /** Python's full version, for example 3.11.7. */
  version: string;
  prefix: string;
  /** Version of the ipykernel package in this interpreter, or '' if it is not installed. */
  ipykernel: string;
  /** folder with the kernel's logos */
  resources: string;
  /** The user site directory, or '' if it is disabled or missing. */
  userSite: string;
}

/** Where `findPython` looks for an interpreter. */
export interface PythonSearchOptions {
  /** The interpreter from --python, or '' to search for one. */
  python: string;
  outer: Variables;
  /** where `nbos up` was started: virtual environments are looked for here */
  cwd: string;
}

const PROBE_MS = 30_000;
const PROBE = `
import json, os, site, sys
found = {'version': '%d.%d.%d' % sys.version_info[:3], 'prefix': sys.prefix, 'path': sys.executable}
found['userSite'] = ''
if site.ENABLE_USER_SITE:
    folder = site.getusersitepackages()
    found['userSite'] = folder if os.path.isdir(folder) else ''
try:
    from importlib import metadata, util
    found['ipykernel'] = metadata.version('ipykernel')
    folder = os.path.dirname(util.find_spec('ipykernel').origin)
    found['resources'] = os.path.join(folder, 'resources')
except Exception:
    found['ipykernel'] = found['resources'] = ''
print(json.dumps(found))
`;
const OLDEST_MINOR = 9;
/** Conventional names of virtual environments in a workspace. */
const ENVIRONMENTS = ['.venv', 'venv'];

/**
 * Finds the interpreter for Python kernels: --python if given, else the first with ipykernel among
 * the active virtual environment, the active conda environment, .venv, venv and the PATH. Throws
 * `python-missing`, which says what each candidate lacks and how to get it.
 */
export async function findPython(search: PythonSearchOptions): Promise<PythonInterpreter> {
  const lacks: string[] = [];
  let pipFor = '';
  for (const candidate of await candidates(search)) {
    const probed = await probe(candidate, search.outer);
    if (typeof probed === 'string') {
      lacks.push(`${candidate}: ${probed}`);
    } else if (probed.ipykernel === '') {
      lacks.push(`${candidate} (${probed.version}) has no ipykernel`);
      pipFor ||= candidate;
    } else if (Number(probed.version.split('.')[1]) < OLDEST_MINOR) {
      lacks.push(`${candidate} is Python ${probed.version}, 3.${OLDEST_MINOR} is needed`);
    } else return probed;
  }
  throw new NbosError(
    'python-missing',
    lacks.length === 0
      ? 'no Python was found: not in an active environment, .venv or on the PATH'
      : `no Python with ipykernel was found: ${lacks.join('; ')}`,
    pipFor === ''
      ? 'Install Python 3.9 or later with ipykernel, or name an interpreter with --python.'
      : `Run: ${pipFor} -m pip install ipykernel (or name another interpreter with --python).`,
  );
}

/** The usable virtual environments in the workspace, and the problems of the others. */
export interface WorkspaceVenvs {
  pythons: PythonInterpreter[];
  problems: string[];
}

/** Probes the virtual environments .venv and venv of a workspace. */
export async function probeWorkspaceVenvs(
  workspace: string,
  outer: Variables,
): Promise<WorkspaceVenvs> {
  const beside: WorkspaceVenvs = { pythons: [], problems: [] };
  for (const name of ENVIRONMENTS) {
    const path = join(workspace, name, 'bin', 'python');
    if (!(await isProgram(path))) continue;
    const probed = await probe(path, outer);
    if (typeof probed === 'string') beside.problems.push(`${path}: ${probed}`);
    else if (probed.ipykernel !== '') beside.pythons.push(probed);
    else
      beside.problems.push(
        `${path} has no ipykernel, so its kernel is not listed; run: ${path} -m pip install ipykernel`,
      );
  }
  return beside;
}

async function candidates({ python, outer, cwd }: PythonSearchOptions): Promise<string[]> {
  if (python !== '') return [await named(python, outer, cwd)];
  const beside = ENVIRONMENTS.map((name) => join(cwd, name));
  const inside = [outer['VIRTUAL_ENV'], outer['CONDA_PREFIX'], ...beside]
    .filter((folder): folder is string => folder !== undefined && folder !== '')
    .map((folder) => join(folder, 'bin', 'python'));
  const found: string[] = [];
  for (const path of [...inside, ...onPath('python3', outer), ...onPath('python', outer)])
    if (!found.includes(path) && (await isProgram(path))) found.push(path);
  return found;
}

async function named(python: string, outer: Variables, cwd: string): Promise<string> {
  const paths = python.includes('/') ? [resolve(cwd, python)] : onPath(python, outer);
  for (const path of paths) {
    if (await isProgram(path)) return path;
    const inside = join(path, 'bin', 'python');
    if (await isProgram(inside)) return inside;
  }
  throw new NbosError(
    'python-missing',
    `--python ${python}: there is no such program`,
    'Name an interpreter, or the folder of a virtual environment.',
  );
}

function onPath(program: string, outer: Variables): string[] {
  const folders = (outer['PATH'] ?? '').split(delimiter).filter((folder) => isAbsolute(folder));
  return folders.map((folder) => join(folder, program));
}

async function isProgram(path: string): Promise<boolean> {
  try {
    await access(path, constants.X_OK);
    return (await stat(path)).isFile();
  } catch {
    return false;
  }
}

/** Runs PROBE in an interpreter. Returns its properties, or an error text. */
function probe(path: string, outer: Variables): Promise<PythonInterpreter | string> {
  const options = { env: inheritedEnvironment(outer), timeout: PROBE_MS };
  return new Promise((answer) => {
    execFile(path, ['-c', PROBE], options, (error, stdout, stderr) => {
      if (error !== null) {
        const line = stderr.trim().split('\n').pop() ?? '';
        if (error.killed) return answer(`no answer within ${PROBE_MS} ms`);
        // Avoid Node's error message, which contains the whole PROBE script.
        return answer(line || `it ends with ${error.signal ?? error.code} and says nothing`);
      }
      try {
        const found = JSON.parse(stdout.trim().split('\n').pop() ?? '') as PythonInterpreter;
        // Prefer sys.executable, because `path` may be a shim that starts another interpreter.
        answer({ ...found, path: found.path || path });
      } catch {
        answer('its output cannot be parsed');
      }
    });
  });
}
