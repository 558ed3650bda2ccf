import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { sharedPolicy } from '../../../../core/policies/shared.ts';
import type { JournalLine, JournalStart } from '../../../../core/record/journal.ts';
import { currentGpuUsage } from '../../../../live/gateway/control/hosts/gpu-usage.ts';
import { DriverMemoryRecorder } from '../../../../live/gateway/record/driver-memory-recorder.ts';
import { JournalRecorder } from '../../../../live/gateway/record/journal.ts';
import { KernelFactsRecorder } from '../../../../live/gateway/record/kernel-state-recorder.ts';
import type { NamedClusterGpuUsage } from '../../../../live/protocol/api/gpu-usage.ts';
import type { AgentNotification } from '../../../../live/protocol/wire/messages.ts';
import { cellName } from '../../../../web/display-text.ts';
import { notebookRows } from '../../../../web/host-and-notebook-rows.ts';
import { cellsOfNotebook, joinSegments } from '../../../../web/model/cells-across-parts.ts';
import { LoadedJournalPart } from '../../../../web/model/journal-part.ts';
import { longestWaits } from '../../../../web/model/longest-waits.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from '../control/control-plane-kit.ts';

/** A gateway writes its journal, and the dashboard reads it. */

const USES_GPU = '# reaches 1 cards\n';
const OWNER = 'ann-the-owner';
let folder: string;
let kit: Kit;
let journal: JournalRecorder;
/** Changes what an agent tells the gateway, or drops it. */
let intercept: (notice: AgentNotification) => AgentNotification | undefined;

const witness: KitOptions['witness'] = ({ loop, table, hosts, states }) => {
  const { core, epochMs } = loop;
  journal = new JournalRecorder({
    folder,
    policy: 'shared',
    core,
    epochMs,
    log: pino({ level: 'silent' }),
  });
  const facts = new KernelFactsRecorder({ loop, table, states, journal });
  const memory = new DriverMemoryRecorder({ loop, table, hosts, journal });
  return {
    observers: [(event, effects) => journal.append(event, effects)],
    named: (kernel) => {
      const { id, session } = kernel;
      journal.session({
        t: 'session',
        session,
        kernel: id,
        user: OWNER,
        path: 'thesis.ipynb',
        name: '',
      });
      facts.record(kernel);
    },
    tick: () => {
      facts.tick();
      memory.tick();
    },
    ended: (session, cell, outcome, { count }) =>
      journal.outcome({ session, cell, at: loop.now(), outcome, count }),
  };
};

test.before.each(() => {
  folder = mkdtempSync(join(tmpdir(), 'nbos-history-'));
  const config = { gpusPerHost: 1, replicas: 1, timeSliceMs: 3_600_000 };
  kit = startKit({ hosts: 1, policy: sharedPolicy, config, witness });
  kit.agents.installGpus({
    sizesMb: { h1: [8_000] },
    parkableMb: 90_000,
    drawModelMb: () => 3_000,
  });
  intercept = (notice) => notice;
  const deliver = kit.controlPlane.notice.bind(kit.controlPlane);
  kit.controlPlane.notice = (host, notice, ...rest) => {
    const changed = intercept(notice);
    if (changed !== undefined) deliver(host, changed, ...rest);
  };
});

test.after.each(async () => {
  stopKit(kit);
  await journal.close();
  rmSync(folder, { recursive: true });
});

async function writtenLines(): Promise<JournalLine[]> {
  return Array.fromAsync(journal.lines());
}

/** What the dashboard makes of the journal so far. It gets none of the scheduler's events. */
async function page() {
  const [start, ...lines] = await writtenLines();
  const part = new LoadedJournalPart(start as JournalStart);
  for (const line of lines) if (line.t !== 'event') part.take(line);
  const at = kit.controlPlane.loop.now();
  const segments = [part.stretch(at)];
  return {
    view: part.view(at, true),
    waits: longestWaits(joinSegments(segments), 0, Number.MAX_VALUE),
    cellsOf: (kernel: string) => cellsOfNotebook(kernel, segments),
  };
}

async function pageOnce(holds: (shown: Awaited<ReturnType<typeof page>>) => unknown) {
  for (;;) {
    const shown = await page();
    if (holds(shown)) return shown;
    await pause(50);
  }
}

async function opened(): Promise<[string, Client]> {
  const kernel = await create(kit);
  return [kernel, new Client(kernel).attach(kit.controlPlane, kernel)];
}

test('a wait for memory stays listed when its cell is cut off, and is not shown as its code', async () => {
  const [[, ann], [bob, client]] = [await opened(), await opened()];
  ann.run(`${USES_GPU}hang`);
  await pageOnce(({ view }) => view.gpuUsage.gpus[0]?.holders[0]?.memoryMb);
  const cell = client.run(`${USES_GPU}slow 10 7000`);
  const during = await pageOnce(({ waits }) => waits[0]?.largestPart.cause === 'waited-for-memory');
  await kit.controlPlane.kernels.restart(bob);
  await client.reply(cell);
  const { waits } = await pageOnce(({ cellsOf }) => cellsOf(bob)[0]!.status === 'aborted');
  const { largestPart, waitedMs, cell: shown } = waits.find(({ id }) => id === bob)!;
  assert.equal([largestPart.cause, cellName(shown)], ['waited-for-memory', 'cell [1]']);
  assert.ok(waitedMs >= during.waits[0]!.waitedMs);
  assert.ok(
    shown.steps.find(({ step }) => step === 'suspended')!.ms >= during.waits[0]!.largestPart.ms,
  );
});

test('a wait inside an allocation is listed, drawn as a wait, and left out of the run', async () => {
  const [kernel, client] = await opened();
  const cell = client.run(`${USES_GPU}hang`);
  // The driver's own reserve is a holder with memory too, before any cell runs.
  await pageOnce(({ view }) =>
    view.gpuUsage.gpus[0]?.holders.some(({ state, memoryMb }) => state === 'running' && memoryMb),
  );
  const { run } = kit.agents.groups.get(kernel)!;
  run!.awaitsRoom = true;
  const during = await pageOnce(({ waits }) => waits[0]?.largestPart.cause === 'waited-for-memory');
  const usages = [during.view.gpuUsage, currentGpuUsage(kit.controlPlane, true)];
  for (const { gpus } of usages) assert.is(gpus[0]!.holders[0]!.state, 'waiting');
  run!.awaitsRoom = false;
  await pageOnce(({ view }) => view.gpuUsage.gpus[0]!.holders[0]!.state === 'running');
  await kit.controlPlane.kernels.restart(kernel);
  await client.reply(cell);
  const { waits } = await pageOnce(({ cellsOf }) => cellsOf(kernel)[0]!.status === 'aborted');
  const { largestPart, cell: shown } = waits[0]!;
  assert.ok(largestPart.ms >= during.waits[0]!.largestPart.ms);
  const stoodMs = shown.steps.find(({ step }) => step === 'suspended')!.ms;
  // The journal is written every 50 ms, but the scheduler's steps are exact.
  assert.ok(Math.abs(stoodMs - largestPart.ms) < 500, `${stoodMs}, ${largestPart.ms}`);
});

test("the past gives the host's own reason for a wait, and names the wait after it", async () => {
  const [kernel, client] = await opened();
  intercept = (notice) => {
    if (notice.t !== 'agent-beat') return notice.t === 'output' ? undefined : notice;
    const slow = { loading: 'the text for users', handover: 'saving' } as const;
    return { ...notice, positions: notice.positions.map((each) => ({ ...each, ...slow })) };
  };
  client.run('%%gpus 1\nhang');
  const { view, waits } = await pageOnce(({ waits }) => waits[0]?.largestPart.cause === 'saving');
  assert.is(waits[0]!.id, kernel);
  assert.is(notebookRows(view, undefined)[0]!.why, 'the variables on its GPU are being saved');
});

test("GPU memory is the driver's in the present and the past, also for a process that is leaving", async () => {
  const [[ann, client], [bob]] = [await opened(), await opened()];
  await client.reply(client.run(`${USES_GPU}print 1`));
  // The scheduler has nothing of Bob on the GPU, and more of Ann than the driver.
  const kernels = [[[ann, 1_000] as const, [bob, 5_414] as const]];
  intercept = (notice) =>
    notice.t === 'agent-beat'
      ? { ...notice, gpuReport: { ...notice.gpuReport!, kernels } }
      : notice;
  const held = ({ gpus }: NamedClusterGpuUsage) =>
    gpus[0]!.holders.flatMap(({ kernel, memoryMb }) => (kernel ? [[kernel, memoryMb]] : []));
  const { view } = await pageOnce(({ view }) => held(view.gpuUsage).length === 2);
  assert.equal(held(view.gpuUsage), kernels[0]);
  assert.equal(held(currentGpuUsage(kit.controlPlane, true)), kernels[0]);
});

test('cells have their numbers, and only private lines name a notebook or its owner', async () => {
  const [kernel, client] = await opened();
  for (const code of ['print 1', 'fail', `${USES_GPU}print 2`])
    await client.reply(client.run(code));
  await until(() => kit.controlPlane.loop.core.state.sessions[0]?.active === -1, 'the last reply');
  assert.equal((await page()).cellsOf(kernel).map(cellName), ['cell [3]', 'cell [2]', 'cell [1]']);
  const naming = (await writtenLines()).filter((line) =>
    [OWNER, kernel, 'thesis'].some((name) => JSON.stringify(line).includes(name)),
  );
  assert.equal([...new Set(naming.map(({ t }) => t))].sort(), ['kernel', 'outcome', 'session']);
});

test.run();
