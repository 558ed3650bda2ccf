import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The command `nbos`, as users have it. */
export const PROGRAM = join(dirname(fileURLToPath(import.meta.url)), '../../cli/main.js');
