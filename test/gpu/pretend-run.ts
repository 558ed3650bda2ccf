// `node dist/test/gpu/pretend-run.js NAME…`: runs these GPU test files on two pretend GPUs.
import { join } from 'node:path';
import { PROJECT_ROOT } from '../support/skip.ts';
import { missingMachine, onPretendMachine } from './pretend-machine.ts';

if (missingMachine !== '') throw new Error(missingMachine);
const runner = join(PROJECT_ROOT, 'dist/test/run.js');
const { status, output } = await onPretendMachine([runner, '--gpu', ...process.argv.slice(2)]);
process.stdout.write(output);
process.exitCode = status;
