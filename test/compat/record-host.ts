// Has a release write the files of a host that a recorded site lacks, for host-files.test.ts.
// Usage: node dist/test/compat/record-host.js BUILT_CHECKOUT COMMIT
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Overflow } from '../../live/agent/raft/overflow.ts';
import type { writeVerdict } from '../../live/agent/trial/verdicts.ts';
import { dataFile } from '../traces/scratch.ts';

const [checkout = '', commit = ''] = process.argv.slice(2);
if (commit === '') throw new Error('usage: record-host.js BUILT_CHECKOUT COMMIT');
const folder = dataFile(`releases/${commit}/host`);
const load = (path: string) => import(pathToFileURL(resolve(checkout, 'dist/live', path)).href);
mkdirSync(folder, { recursive: true });

const verdicts: { writeVerdict: typeof writeVerdict } = await load('agent/trial/verdicts.js');
const setting = { driver: '580.95.05', kernels: 'processes' } as const;
await verdicts.writeVerdict(folder, { ...setting, model: 'A' }, { state: 'passed' });
await verdicts.writeVerdict(folder, { ...setting, model: 'B' }, { state: 'failed', reason: 'no' });

// An agent reserves megabytes, of which the records take only the beginning.
writeFileSync(join(folder, 'overflow'), Buffer.alloc(512));
const log: { Overflow: typeof Overflow } = await load('agent/raft/overflow.js');
const overflow = await log.Overflow.open(folder);
await overflow.append([{ type: 'put', key: 'kept', value: Buffer.from('value') }]);
await overflow.append([{ type: 'del', key: 'gone' }]);
overflow.close();
