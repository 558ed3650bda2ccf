import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The command `nbos`, as users have it. */
export const SHIPPED_PROGRAM = join(dirname(fileURLToPath(import.meta.url)), '../cli/main.js');

/** The command that tests start. */
export const PROGRAM = process.env['NBOS_TEST_PROGRAM'] || SHIPPED_PROGRAM;

/** The runner's program for slow and real files. The shipped command loads its own bundle. */
export async function bundleProgram(_folder: string): Promise<string> {
  return SHIPPED_PROGRAM;
}
