import { findPython } from '../../agent/index.ts';
import { type DoctorCheck, okResult } from '../finding.ts';
import { checkProbe, runLocalProbe } from '../python-probe.ts';

/**
 * Checks the Python of kernels that run as plain processes. Also runs a diagnostic script with that
 * Python, which tests access to the workspace.
 */
export const PYTHON_CHECK: DoctorCheck = {
  name: 'python',
  applies: ({ engine }) => engine === undefined,
  async run({ python, env, workspace, grants }) {
    const hasAccounts = grants?.accounts !== undefined;
    const found = await findPython({ python, outer: env, cwd: hasAccounts ? '/' : workspace });
    const told = okResult(`${found.path}: Python ${found.version}, ipykernel ${found.ipykernel}`);
    return [told, ...checkProbe(await runLocalProbe(found.path, workspace, env), hasAccounts)];
  },
};
