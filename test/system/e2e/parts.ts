import { spawnSync } from 'node:child_process';

/** Why `python3` cannot be run here; '' when it can. */
export const missingPython =
  spawnSync('python3', ['--version']).status === 0
    ? ''
    : 'there is no python3 (install Python 3.9 or later)';

/** Why `python3` cannot import `module`, which the package `from` provides; '' when it can. */
export function missingModule(module: string, from = module): string {
  const find = `import importlib.util; assert importlib.util.find_spec('${module}')`;
  if (spawnSync('python3', ['-c', find]).status === 0) return '';
  return `there is no python3 with ${module} (pip install ${from})`;
}

/** Why no kernel can be started here; '' when one can. */
export const missingKernel = missingModule('ipykernel');
