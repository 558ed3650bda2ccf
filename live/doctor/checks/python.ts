import { findPython } from '../../agent/index.ts';
import { type Check, ok } from '../finding.ts';
import { localProbe, probeTold } from '../python-probe.ts';

/**
 * Checks the Python of kernels that run as plain processes. Also runs a diagnostic script with that
 * Python, which tests access to the workspace.
 */
export const PYTHON: Check = {
  name: 'python',
  applies: ({ engine }) => engine === undefined,
  async run({ python, env, workspace, grants }) {
    const hasAccounts = grants?.accounts !== undefined;
    const found = await findPython({ python, outer: env, cwd: hasAccounts ? '/' : workspace });
    const told = ok(`${found.path}: Python ${found.version}, ipykernel ${found.ipykernel}`);
    return [told, ...probeTold(await localProbe(found.path, workspace, env), hasAccounts)];
  },
};
