import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { JobLog } from '../../../../live/gateway/jobs/job-log.ts';

let folder: string;
test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-job-log-'));
});
test.after.each(() => rmSync(folder, { recursive: true }));

function add(log: JobLog, outputs: number): void {
  log.append('stdout', Buffer.from(`${outputs} `), { attempt: 0, outputs });
}

async function textOf(log: JobLog, from = 0): Promise<string> {
  const { outputs, next, end, isCut } = await log.read(from);
  const text = (isCut ? 'cut ' : '') + outputs.map(({ data }) => atob(data)).join('');
  return next < end ? text + (await textOf(log, next)) : text;
}

test('a full log drops its oldest output, and says so', async () => {
  const log = new JobLog(folder, () => 2_000);
  for (let number = 1; number < 100; number++) add(log, number);
  assert.ok(new JobLog(folder, () => 2_000).bytes <= 2_000);
  assert.match(await textOf(log), /^cut (\d\d ){20,}98 99 $/);
});

test('a log goes on after half a line, and refuses a newer format', async () => {
  add(new JobLog(folder, () => 1e6), 1);
  appendFileSync(join(folder, '0'), '{"v":2');
  const log = new JobLog(folder, () => 1e6);
  assert.is(log.progress()!.outputs, 1);
  const { end } = log;
  add(log, 2);
  assert.is(await textOf(log), '1 2 ');
  appendFileSync(join(folder, `${end}`), '{"v":2}\n');
  assert.throws(
    () => log.progress(),
    ({ code }: { code: string }) => code === 'format-version',
  );
});

test('a log that was dropped whole says so, and keeps its position', async () => {
  const log = new JobLog(folder, () => 1e6);
  add(log, 1);
  log.dropOldest();
  assert.is(await textOf(new JobLog(folder, () => 1e6)), 'cut ');
  add(log, 2);
  assert.is(await textOf(log), 'cut 2 ');
});

test.run();
