import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace, readReport } from '../../experiments/index.ts';
import { escapeCsv } from '../../util/files/csv.ts';
import { works } from './here.ts';
import { filesBelow, inFolder } from './nbos.ts';

const NAMES = ['=1+1', '+3', '-1+1', '@SUM(1)', "'=2", "''@", "'plain", '-5', '=a,"b"'].sort();
const COLUMNS = 'submit=submit:s,duration=runtime:s,gpus=gpus,user=user,id=id,model=model';

async function imported(folder: string): Promise<string> {
  const [table, trace] = [join(folder, 'jobs.csv'), join(folder, 'out', 'trace')];
  const rows = NAMES.map(escapeCsv).map((name, at) => `${name},${name},${name},${at},60,1\n`);
  writeFileSync(table, `id,user,model,submit,runtime,gpus\n${rows.join('')}`);
  await works(['trace', 'import', table, '--columns', COLUMNS, '--out', trace]);
  rmSync(join(trace, 'columns.bin'));
  return trace;
}

async function usersOf(path: string): Promise<string[]> {
  return (await loadTrace(path)).trace.users.filter((user) => user !== '').sort();
}

test('CSV reports escape names that look like formulas, and the readers unescape them', () =>
  inFolder(async (folder) => {
    const trace = await imported(folder);
    const [out, run] = [join(folder, 'out'), join(folder, 'out', 'run')];
    await works(['simulate', '--trace', trace, '--policy', 'notebookos', '--out', run]);
    const fields = filesBelow(out)
      .filter((name) => name.endsWith('.csv'))
      .flatMap((name) => (parse(readFileSync(join(out, name))) as string[][]).flat());
    assert.ok(fields.includes("'=1+1"));
    assert.equal(
      fields.filter((field) => /^[=+@-]/.test(field) && !/^-[\d.]+$/.test(field)),
      [],
    );
    assert.equal(await usersOf(trace), NAMES);
    assert.equal(await usersOf(run), NAMES);
    assert.equal([...(await readReport(run, 'sessions.csv')).texts('user_id')].sort(), NAMES);
  }));

test('reading a version 1 trace does not strip leading apostrophes from names', () =>
  inFolder(async (folder) => {
    const trace = await imported(folder);
    writeFileSync(join(trace, 'trace.json'), '{"format":"nbos-trace","version":1}');
    assert.ok((await usersOf(trace)).includes("'=1+1"));
  }));

test.run();
