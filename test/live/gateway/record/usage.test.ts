import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { Registry } from 'prom-client';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import { quotasFile } from '../../../../live/gateway/control/quotas.ts';
import { UsageHistory } from '../../../../live/gateway/control/usage-history.ts';
import {
  applySharedFiles,
  readSharedFiles,
} from '../../../../live/gateway/leadership/replicated-state-files.ts';
import { registerGpuSecondsCounter } from '../../../../live/gateway/record/usage-metrics.ts';
import { refuses, works } from '../../../cli/live/run-here.ts';
import { Client, create, startKit, stopKit, until } from '../control/control-plane-kit.ts';
import { served } from '../server/http-server.ts';

const test = suite('who used what');
const log = pino({ level: 'silent' });
let data: string;
const historyOf = (top = data) => new UsageHistory({ folder: join(top, 'gateway', 'usage'), log });
const rows = (history: Pick<UsageHistory, 'between'>, from = '1970', to = '9999'): string[] =>
  history.between(from, to).map(({ month, user, gpuHours }) => `${month} ${user} ${gpuHours}`);

test.before.each(() => {
  data = mkdtempSync(join(tmpdir(), 'nbos-usage-'));
});
test.after.each(() => rmSync(data, { recursive: true }));

function someYears(): UsageHistory {
  const history = historyOf();
  history.count(
    'constructor',
    0.5,
    Date.parse('2026-01-15T00:00Z'),
    Date.parse('2026-01-15T01:00Z'),
  );
  history.count('ann', 2, Date.parse('2025-12-31T21:00Z'), Date.parse('2026-01-02T01:00Z'));
  history.count('ann', 1, Date.parse('2019-03-01T00:00Z'), Date.parse('2019-03-01T01:00Z'));
  history.save();
  return history;
}

test('hours go to the days on which they were used, and stay for years', () => {
  someYears();
  const history = historyOf();
  assert.equal(rows(history), [
    '2019-03 ann 1',
    '2025-12 ann 6',
    '2026-01 ann 50',
    '2026-01 constructor 0.5',
  ]);
  assert.equal(rows(history, '2025', '2025'), ['2025-12 ann 6']);
  assert.equal(rows(history, '2026-01-02', '2026-01-14'), ['2026-01 ann 2']);
  assert.equal(rows(history, '2026-01-15', '2026-01'), ['2026-01 constructor 0.5']);
});

test('a damaged year is put aside, and the others are read', () => {
  someYears();
  const folder = join(data, 'gateway', 'usage');
  writeFileSync(join(folder, '2026.json'), '{"v":1,"mon');
  assert.equal(rows(historyOf()), ['2019-03 ann 1', '2025-12 ann 6']);
  assert.match(readdirSync(folder).join(), '2026.json.damaged-');
});

test('the other gateway gets the history, and keeps it while an older one leads', async () => {
  const expected = rows(someYears());
  const other = join(data, 'other');
  await applySharedFiles(other, await readSharedFiles(data));
  await applySharedFiles(other, {});
  assert.equal(rows(historyOf(other)), expected);
});

test('the week of an earlier version is taken over, and a cell counts while it runs', async () => {
  const quotas = quotasFile(data, log);
  quotas.write({ v: 1, own: {}, days: { 0: { bo: 3_600_000 * 2000 } } });
  const witness = (controlPlane: ControlPlane) => ({ observers: [controlPlane.quotas.observe] });
  const kit = startKit({ witness, files: { quotas, usage: historyOf() } });
  try {
    const { controlPlane } = kit;
    const registry = new Registry();
    registerGpuSecondsCounter(
      registry,
      controlPlane.table,
      () => controlPlane.quotas.history().sinceStart,
    );
    const id = await create(kit, { KERNEL_GPUS: '1' });
    assert.match(await registry.metrics(), 'counter\nnbos_user_gpu_seconds_total{user="ann"} 0\n');
    new Client('s').attach(controlPlane, id).run('hang');
    const seconds = (): number => controlPlane.quotas.history().sinceStart.get('ann') ?? 0;
    await until(() => seconds() > 0, 'the cell counts');
    controlPlane.quotas.save();
    assert.match(rows(historyOf()).join(), /^1970-01 bo 2,\S+ ann /);
  } finally {
    stopKit(kit);
  }
});

test('users see their own, dates are checked, and only a removal ends kernels', async () => {
  const http = await served();
  try {
    const env = { NBOS_URL: http.server.url, NBOS_TOKEN: http.token };
    const { token } = await http.users.add('ann', false);
    assert.match(
      await works(['usage', '--from', '2026-01'], env),
      /admin +1\.00\n.*ann.*\ntotal +2\.00/,
    );
    const own = await works(['usage', '--from', '2026-01', '--csv'], { ...env, NBOS_TOKEN: token });
    assert.is(own, 'month,user,gpu_hours\n2026-01,ann,1.000000\n');
    for (const date of ['2026-02-30', '2026-13', 'May', ''])
      await refuses(['usage', '--to', date], env, /to: expected a date/);
    await refuses(['usage', '--from', '2026-02', '--to', '2026-01'], env, /is after/);

    await http.ask('/api/kernels', { method: 'POST' });
    http.admin.kernelsOf = () => [...http.service.kernels.keys()];
    await http.users.add('ann', false, 1, 'ci');
    await works(['token', 'remove', 'ann', '--label', 'ci'], env);
    await works(['token', 'remove', 'ann', '--keep-kernels'], env);
    assert.is(http.service.kernels.size, 1);
    await works(['token', 'remove', 'ann'], env);
    assert.is(http.service.kernels.size, 0);
  } finally {
    await http.stop();
  }
});

test.run();
