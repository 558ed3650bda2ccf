import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PROJECT_ROOT } from '../../support/skip.ts';

const run = promisify(execFile);
const LIMIT_MS = 120_000;

/** The default Python with PyTorch, which the `python3` of the tests lacks. */
export const TORCH_PYTHON = join(PROJECT_ROOT, '.cache/cuda/bin/python');

/** A Python with ipykernel, and which of the packages asked for it has. */
export interface Python {
  readonly path: string;
  /** 15 for Python 3.15 */
  readonly minor: number;
  readonly ipykernel: string;
  readonly packages: readonly string[];
}

const PROBE = `
import json, sys
from importlib import metadata
def version(name):
    try: return metadata.version(name)
    except Exception: return ''
names = 'numpy pandas torch matplotlib joblib tqdm pytest hypothesis ipywidgets loguru'.split()
print(json.dumps({'path': sys.executable, 'minor': sys.version_info[1],
    'ipykernel': version('ipykernel'), 'packages': [n for n in names if version(n)]}))
`;

/** The interpreters that have ipykernel: NBOS_PYTHON, or else by default the user's and Debian's. */
export async function pythons(commands = ['python3', '/usr/bin/python3']): Promise<Python[]> {
  const found = new Map<string, Python>();
  const chosen = process.env['NBOS_PYTHON'];
  for (const command of chosen ? [chosen] : commands) {
    const probed = await run(command, ['-c', PROBE]).catch(() => undefined);
    if (probed === undefined) continue;
    const python = JSON.parse(probed.stdout) as Python;
    if (python.ipykernel !== '') found.set(python.path, python);
  }
  return [...found.values()];
}

/** What a program printed; its errors are in what this throws. */
export async function runPython(
  python: string,
  args: readonly string[],
  limitMs = LIMIT_MS,
): Promise<string> {
  const { stdout } = await run(python, args, { timeout: limitMs, maxBuffer: 1 << 26 });
  return stdout;
}
