// Has a release write the files of a host that a recorded site lacks, for host-files.test.ts.
// Usage: node dist/test/compat/record-host.js BUILT_CHECKOUT COMMIT
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { writeVerdict } from '../../live/agent/gpu-trials/stored-verdicts.ts';
import type { DiskFullOverflowFile } from '../../live/agent/raft/disk-full-overflow-file.ts';
import type { withExecJournal } from '../../live/client/exec/sent-cells-journal.ts';
import { dataFile } from '../traces/scratch.ts';

const [checkout = '', commit = ''] = process.argv.slice(2);
if (commit === '') throw new Error('usage: record-host.js BUILT_CHECKOUT COMMIT');
const folder = dataFile(`releases/${commit}/host`);
const load = (path: string) => import(pathToFileURL(resolve(checkout, 'dist/live', path)).href);
mkdirSync(folder, { recursive: true });

const verdicts: { writeVerdict: typeof writeVerdict } = await load(
  'agent/gpu-trials/stored-verdicts.js',
);
const setting = { driver: '580.95.05', kernels: 'processes' } as const;
await verdicts.writeVerdict(folder, { ...setting, model: 'A' }, { state: 'passed' });
await verdicts.writeVerdict(folder, { ...setting, model: 'B' }, { state: 'failed', reason: 'no' });

// An agent reserves megabytes, of which the records take only the beginning.
writeFileSync(join(folder, 'overflow'), Buffer.alloc(512));
const log: { DiskFullOverflowFile: typeof DiskFullOverflowFile } = await load(
  'agent/raft/disk-full-overflow-file.js',
);
const overflow = await log.DiskFullOverflowFile.open(folder);
await overflow.append([{ type: 'put', key: 'kept', value: Buffer.from('value') }]);
await overflow.append([{ type: 'del', key: 'gone' }]);
overflow.close();

const journalModule = resolve(checkout, 'dist/live/client/exec/sent-cells-journal.js');
if (existsSync(journalModule)) {
  const state = mkdtempSync(join(tmpdir(), 'nbos-state-'));
  process.env['XDG_STATE_HOME'] = state;
  const release: { withExecJournal: typeof withExecJournal } = await import(
    pathToFileURL(journalModule).href
  );
  await release.withExecJournal('kernel', (journal) => {
    journal.notebook = 'server:a.ipynb';
    journal.sent.push({ id: 'sent', code: 'y = 2', sentAt: 1 });
    journal.appended.push({ id: 'appended', code: 'x = 1', count: 1 });
    journal.undos.push({ count: 2, to: 0 });
  });
  copyFileSync(join(state, 'nbos/cells/kernel.json'), join(folder, 'appended-cells.json'));
  rmSync(state, { recursive: true });
}
