/**
 * ipykernel imports debugpy at each start if it is installed, which slows the start.
 * The tests start over a thousand kernels, so the runner hides it from most files.
 */
import { delimiter } from 'node:path';
import { fileURLToPath } from 'node:url';

const FOLDER = fileURLToPath(new URL('../../../test/support/no-debugger', import.meta.url));

/** A value of PYTHONPATH with which `import debugpy` fails. */
export function withoutDebugger(pythonPath: string | undefined): string {
  return pythonPath ? `${pythonPath}${delimiter}${FOLDER}` : FOLDER;
}

export function isDebuggerHidden(): boolean {
  return (process.env['PYTHONPATH'] ?? '').split(delimiter).includes(FOLDER);
}
