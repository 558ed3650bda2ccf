import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { sharedPolicy } from '../../core/policies/shared.ts';
import { HISTORY_LINE_KINDS } from '../../core/record/history/lines.ts';
import { JournalRecorder } from '../../live/gateway/record/journal.ts';
import { listJournalFiles } from '../../live/gateway/record/journal-files.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { type BenchResult, costRatio } from './bench.ts';

const MONTH = { profile: 'lab', sessions: 20, hours: 30 * 24, seed: 1 } as const;
const CLUSTER = { hosts: 2, gpusPerHost: 4, fixed: true, replicas: 1 };
/** A gateway writes its journal at this interval. */
const FLUSH_MS = 50;
const NBOS = join(PROJECT_ROOT, 'dist/cli/main.js');
const LOG_CPU =
  'data:text/javascript,process.on("exit",()=>console.log(JSON.stringify(process.cpuUsage())))';

/**
 * A lab's month under `shared`: the size of its journal, and the CPU time until `nbos view` prints
 * its address. The events come from the simulator, so the journal lacks the gateway's `kernel`,
 * `outcome` and `gpu-memory` lines.
 */
export async function run(): Promise<BenchResult[]> {
  const folder = scratchFolder();
  const trace = synthesize(MONTH);
  const config = buildRunConfig(sharedPolicy, CLUSTER);
  const early: [SchedulerEvent, readonly SchedulerEffect[]][] = [];
  let journal: JournalRecorder | undefined;
  let flushedAt = 0;
  const observer = {
    before: (at: number) => {
      if (at - flushedAt < FLUSH_MS) return;
      flushedAt = at;
      void journal?.flush();
    },
    after: (event: SchedulerEvent, effects: readonly SchedulerEffect[]) =>
      journal === undefined ? void early.push([event, effects]) : journal.append(event, effects),
  };
  const engine = new SimulationEngine(trace, sharedPolicy, config, observer, {
    endsWithUsers: true,
  });
  const parts = join(folder, 'journal');
  const limits = { keepBytes: Number.POSITIVE_INFINITY };
  const log = pino({ level: 'silent' });
  journal = new JournalRecorder({
    folder: parts,
    policy: 'shared',
    core: engine.core,
    epochMs: 0,
    log,
    limits,
  });
  for (const each of early) journal.append(...each);
  while (engine.advance(1_000, Number.POSITIVE_INFINITY)) await journal.flush();
  await journal.close();
  const bytes = { all: 0, history: 0 };
  for (const { name } of listJournalFiles(parts))
    for (const line of readFileSync(join(parts, `${name}.ndjson`), 'utf8').split('\n')) {
      bytes.all += line.length + 1;
      if (HISTORY_LINE_KINDS.some((kind) => line.startsWith(`{"t":"${kind}"`)))
        bytes.history += line.length + 1;
    }

  writeNativeTrace(trace, join(folder, 'trace'), {});
  const flags = '--policy shared --hosts 2 --gpus-per-host 4 --fixed --set replicas=1 --quiet';
  const simulated = await cpuSeconds(folder, `simulate --trace trace --out run ${flags}`);
  const viewed = await cpuSeconds(folder, 'view run');
  const note = `${trace.cells.count} cells`;
  return [
    {
      name: 'journal of a month',
      value: bytes.all / 1e6,
      unit: 'MB',
      less: true,
      target: 256,
      note,
    },
    { name: 'its history lines', value: bytes.history / 1e6, unit: 'MB' },
    costRatio('CPU until nbos view opens / nbos simulate', viewed, simulated, 's'),
  ];
}

/** The CPU time of a command until it ends, or prints an address. */
async function cpuSeconds(cwd: string, command: string): Promise<number> {
  const words = ['--import', LOG_CPU, NBOS, ...command.split(' ')];
  const child = spawn(process.execPath, words, { cwd, stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.on('data', (piece) => {
    output += piece;
    if (String(piece).includes('http://')) child.kill('SIGINT');
  });
  const [status] = await once(child, 'close');
  if (status !== 0) throw new Error(`nbos ${command} failed`);
  const { user, system } = JSON.parse(output.trim().split('\n').at(-1)!) as NodeJS.CpuUsage;
  return (user + system) / 1e6;
}
