import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { writeRunHistory } from '../../cli/simulate/view/write-journal.ts';
import { memoryByState } from '../../core/gpus/usage.ts';
import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { CELL_STEPS } from '../../core/state/execution.ts';
import { withAmpleHosts } from '../../sim/ample-cores-and-ram.ts';
import { fitToCluster } from '../../sim/fit-to-cluster.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import { type ReportTable, readReport } from '../../traces/runs/run-folder.ts';
import type { CellView } from '../../web/model/view-types.ts';
import {
  Dice,
  type RandomRun,
  randomFairShareRun,
  randomGangRun,
  randomNewSiteRun,
  randomRun,
  randomSharingRun,
} from '../core/random-run.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { followedFolder } from '../web/followed.ts';

/** What `nbos view` shows of random runs must be what their CSV files say. */

const SCRATCH = scratchFolder();
const MAX_RUN_MS = 12 * 3_600_000;
const MOMENTS = 6;

type Page = Awaited<ReturnType<typeof followedFolder>>;
type Row = (column: string) => number;

function rowsOf(table: ReportTable): Row[] {
  return Array.from({ length: table.rows }, (_, row) => (column) => table.numbers(column)[row]!);
}

/** A drawn workload with its faults, under a built-in policy with that policy's defaults. */
function runUnder(name: string, seed: number): RandomRun {
  const { trace, config } = randomSharingRun(seed);
  const { hostLossPerDay, containerCrashPerDay, faults, gpusPerHost, retryAborted } = config;
  const policy = POLICIES[name]!;
  const options = { hostLossPerDay, containerCrashPerDay, faults, gpusPerHost, retryAborted, seed };
  return { trace, policy, config: buildRunConfig(policy, { hosts: 3, ...options }) };
}

async function assertCellsAgree(
  run: string,
  { at, chart }: Page,
  { dynamicRequests }: Policy,
  place: string,
  isRepeated: boolean,
): Promise<number> {
  const table = await readReport(run, 'cells.csv');
  const shown = new Map<string, CellView>();
  for (const id of new Set(table.texts('session_id')))
    for (const cell of (await at(-1, id)).cells) shown.set(`${id} ${cell.cell}`, cell);
  assert.is(shown.size, table.rows, `cells of ${place}`);
  const hostRows = rowsOf(await readReport(run, 'hosts.csv'));
  const gpusOfHost = new Map(hostRows.map((value) => [`host ${value('host')}`, value('gpus')]));
  const waits: number[] = [];
  const freeAt = new Map<string, number>();
  const rows = rowsOf(table).map((value, row) => ({ value, row }));
  for (const { value, row } of rows.sort((a, b) => a.value('cell_index') - b.value('cell_index'))) {
    const [id, status] = [table.texts('session_id')[row]!, table.texts('status')[row]!];
    const cell = shown.get(`${id} ${value('cell_index')}`)!;
    const name = `${id}, cell ${value('cell_index')} of ${place}`;
    assert.equal(
      [cell.submittedAt, cell.count],
      [value('submit_ms'), value('cell_index') + 1],
      name,
    );
    // Where a notebook reserves its GPUs, the page shows those, and cells.csv those of the trace.
    if (dynamicRequests) assert.is(cell.gpus, value('gpus'), name);
    if (status === 'unfinished') {
      assert.is(cell.endedAt, -1, name);
      waits.push(Number.NaN);
      continue;
    }
    const steps = Object.fromEntries(CELL_STEPS.map((step) => [step, value(`${step}_ms`)]));
    // The page shows the last run of an aborted cell as a run, and not as a delay.
    const ranMs = status === 'aborted' ? steps['lost']! : 0;
    Object.assign(steps, { lost: steps['lost']! - ranMs, run: steps['run']! + ranMs });
    const hosts = cell.host.split(', ');
    // cells.csv names only the first host of a job.
    if (status === 'completed' && isRepeated) {
      const gpus = hosts.reduce((sum, host) => sum + gpusOfHost.get(host)!, 0);
      assert.ok(gpus >= cell.gpus, `${cell.host} are too few for ${name}`);
    }
    if (status === 'completed' && cell.refusals.length > 0 && cell.unlistedHosts === 0)
      assert.ok(
        hosts.length === 1 || cell.refusals.some(({ why }) => why !== 'too-small'),
        `all hosts are too small for ${name}`,
      );
    assert.equal(
      [cell.status, cell.reason, hosts[0], cell.endedAt, cell.attempt, cell.migrations, cell.steps],
      [
        status,
        table.texts('reason')[row],
        value('host') === -1 ? '' : `host ${value('host')}`,
        value('submit_ms') + value('tct_ms'),
        value('attempts'),
        value('migrations'),
        Object.entries(steps).flatMap(([step, ms]) => (ms > 0 ? [{ step, ms }] : [])),
      ],
      name,
    );
    const behindMs = Math.max(0, (freeAt.get(id) ?? 0) - cell.submittedAt);
    freeAt.set(id, Math.max(freeAt.get(id) ?? 0, cell.endedAt));
    const delayMs = value('delay_ms') - ranMs;
    waits.push(Math.max(0, delayMs - behindMs) + value('suspended_ms'));
    // The parts also have the waits within a run that was lost, which is a part itself.
    if (value('lost_ms') === 0)
      assert.is(
        cell.waits.reduce((sum, { ms }) => sum + ms, 0),
        delayMs + value('suspended_ms'),
        `parts of ${name}`,
      );
  }
  if (!waits.includes(Number.NaN)) {
    const longest = waits.filter((ms) => ms >= 1_000).sort((a, b) => b - a);
    assert.equal(
      chart.waits.map(({ waitedMs }) => waitedMs),
      longest.slice(0, 10),
      `longest waits of ${place}`,
    );
  }
  return table.rows;
}

async function assertHostsAgree(
  run: string,
  { at }: Page,
  dice: Dice,
  endMs: number,
  place: string,
) {
  const hosts = rowsOf(await readReport(run, 'hosts.csv'));
  for (let left = MOMENTS; left > 0; left--) {
    const moment = dice.between(0, endMs);
    const up = hosts.filter((value) => value('up_ms') <= moment && !(value('end_ms') <= moment));
    const shown = (await at(moment)).hosts.filter(({ state }) => state !== 'coming');
    assert.equal(
      shown.map(({ id }) => id),
      up.map((value) => `host ${value('host')}`),
      `hosts at ${moment} of ${place}`,
    );
  }
}

/** A row of gpus.csv describes the moment before the events of its time. */
async function assertGpusAgree(
  run: string,
  { at }: Page,
  dice: Dice,
  endMs: number,
  place: string,
) {
  const rows = rowsOf(await readReport(run, 'gpus.csv'));
  const times = [...new Set(rows.map((value) => value('time_ms')))].filter(
    (ms) => ms > 0 && ms <= endMs,
  );
  for (let left = times.length === 0 ? 0 : MOMENTS; left > 0; left--) {
    const time = dice.of(times);
    const sample = rows.filter((value) => value('time_ms') === time);
    const { gpus, waiting } = (await at(time - 1)).gpuUsage;
    const columns = ['running_mb', 'idle_mb', 'waiting_mb', 'running_cells'];
    assert.equal(
      gpus.map((gpu) => {
        const mb = memoryByState(gpu);
        const cells = gpu.holders.filter((each) => each.state === 'running' && !each.isArriving);
        return [gpu.host, gpu.gpu, mb.running, mb.idle, mb.waiting, cells.length];
      }),
      sample
        .slice(0, -1)
        .map((value) => [`host ${value('host')}`, value('gpu'), ...columns.map(value)]),
      `GPUs at ${time} of ${place}`,
    );
    assert.is(waiting.length, sample.at(-1)!('waiting_cells'), `queue at ${time} of ${place}`);
  }
}

/** Returns the number of cells that it has compared. */
async function assertViewerAgrees(drawn: RandomRun, seed: number, name: string): Promise<number> {
  const { policy } = drawn;
  // A run stores the options with which it ran, and is repeated with those.
  const config = withAmpleHosts({ ...drawn.config, untilMs: MAX_RUN_MS }, drawn.trace);
  const trace = fitToCluster(drawn.trace, policy, config, new ImportNoteList());
  const dice = new Dice(seed);
  const dir = mkdtempSync(join(SCRATCH, 'viewed-'));
  const run = join(dir, 'run');
  const reports = ['cells.csv', 'sessions.csv', 'hosts.csv', 'gpus.csv', 'summary.csv'] as const;
  const { summary } = await simulateToFolder({ trace, policy, config, out: run, reports });
  let cells = 0;
  for (const again of [{ trace, policy, policyName: policy.name, config }, 'its trace is gone']) {
    const isRepeated = typeof again !== 'string';
    const place = `${name}, ${isRepeated ? 'repeated' : 'from its CSV files'} (NBOS_SEED=${seed})`;
    const folder = join(dir, String(isRepeated));
    mkdirSync(folder);
    const note = await writeRunHistory({ quiet: true }, folder, run, again);
    assert.is(note === '', isRepeated, `${place}: ${note}`);
    const page = await followedFolder(folder);
    const endMs = (await page.at(-1)).at;
    cells += await assertCellsAgree(run, page, policy, place, isRepeated);
    await assertHostsAgree(run, page, dice, endMs - 1, place);
    assert.is(page.chart.totals.cells, summary['completed'], place);
    if (!isRepeated) continue;
    if (config.deviceIds) await assertGpusAgree(run, page, dice, endMs, place);
    const { provisionedGpuHours, heldGpuHours } = page.chart.totals;
    for (const [hours, column] of [
      [provisionedGpuHours, 'provisioned_gpu_hours'],
      [heldGpuHours, 'allocated_gpu_hours'],
    ] as const)
      assert.ok(
        Math.abs(hours - Number(summary[column])) < 1e-6,
        `${hours} for ${column} ${summary[column]} of ${place}`,
      );
  }
  rmSync(dir, { recursive: true });
  return cells;
}

for (const name of Object.keys(POLICIES))
  test(`the viewer's rows are those of the CSV files under ${name}`, async () => {
    let cells = 0;
    for (const seed of seedsWith(seedCount(2, 1), []))
      cells += await assertViewerAgrees(runUnder(name, seed), seed, name);
    assert.ok(cells > 0);
  });

for (const draw of [
  randomRun,
  randomGangRun,
  randomFairShareRun,
  randomSharingRun,
  randomNewSiteRun,
])
  test(`the viewer's rows are those of the CSV files for ${draw.name}`, async () => {
    let cells = 0;
    for (const seed of seedsWith(seedCount(8), [777_001]))
      cells += await assertViewerAgrees(draw(seed), seed, draw.name);
    assert.ok(cells > 0);
  });

test.run();
