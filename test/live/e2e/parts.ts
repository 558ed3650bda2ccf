import { spawnSync } from 'node:child_process';

const FINDS_IPYKERNEL = "import importlib.util; assert importlib.util.find_spec('ipykernel')";

/** Why no kernel can be started here; '' when one can. */
export const missingKernel =
  spawnSync('python3', ['-c', FINDS_IPYKERNEL]).status === 0
    ? ''
    : 'python3 has no ipykernel (pip install ipykernel)';
