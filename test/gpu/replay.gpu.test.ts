// time-limit: 900 s
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import type { FidelityReport } from '../../experiments/fidelity/fidelity.ts';
import { readJournal } from '../../experiments/fidelity/read-journal.ts';
import { gpuMemoryOfPart } from '../../experiments/fidelity/recorded-site.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { Lab } from './lab.ts';
import { onPretend } from './one-host.ts';

// These tests expect GPUs of 2 GB, because saving a replayed tensor really copies it.
const test = suite('replays on GPUs');
const REPLAY_MS = 400_000;

async function nbos(lab: Lab, ...words: string[]): Promise<string> {
  const { status, stdout, stderr } = await lab.host.system.nbos(words, REPLAY_MS);
  assert.is(status, 0, stderr);
  return stdout;
}

/** Replays on a new site, and returns what each notebook held and how the simulator compares. */
async function replayed(gpus: number, replay: (lab: Lab, out: string) => Promise<string>) {
  const out = join(scratchFolder(), 'live');
  const lab = await Lab.up(gpus);
  try {
    const { ok, error, lost, warnings } = JSON.parse(await replay(lab, out));
    assert.equal({ error, lost, warnings }, { error: 0, lost: 0, warnings: [] });
    const fidelity: FidelityReport = JSON.parse(await nbos(lab, 'fidelity', out, '--json'));
    assert.ok(fidelity.isSame);
    assert.is(fidelity.simulated['completed'], ok);
    const part = (await readJournal(out))[0]!;
    const { sessionMb, config } = gpuMemoryOfPart(part).memory!;
    const tensorsMb = [...sessionMb.values()].map((mb) => mb - config.gpuContextMb!);
    const byDriver = part.lines.flatMap((line) => (line.t === 'gpu-memory' ? line.gpus : []));
    const holders = byDriver.flatMap(({ held }) => (typeof held === 'number' ? [] : held));
    assert.equal(new Set(holders.map(([session]) => session)), new Set(sessionMb.keys()));
    return { out, part, fidelity, tensorsMb };
  } finally {
    await lab.stop();
  }
}

/** Plays notebooks with tensors of 500 MB. Each has cells of 4 s with these numbers of GPUs. */
function play(notebooks: readonly (readonly number[])[]) {
  const builder = new TraceBuilder();
  for (const [at, cells] of notebooks.entries()) {
    const times = { startMs: 0, endMs: 10_000 * cells.length };
    const session = builder.addSession({
      id: `s${at}`,
      user: `u${at}`,
      gpuMemoryMb: 1_000,
      ...times,
    });
    for (const [cell, gpus] of cells.entries()) {
      const shape = defaultResourcesForGpus(1000 * gpus);
      builder.addCell({ session, submitMs: 10_000 * cell, durationMs: 4_000, shape });
    }
  }
  const trace = join(scratchFolder(), 'trace');
  writeNativeTrace(builder.build({ name: 'sized', source: 'a test' }), trace);
  return (lab: Lab, out: string) =>
    nbos(lab, 'replay', '--trace', trace, '--speed', '1', '--out', out, '--json');
}

onPretend(test, 'three users share a GPU with room for two, live and simulated', async () => {
  const { out, part, fidelity, tensorsMb } = await replayed(1, play(Array(3).fill([1, 1])));
  assert.equal(tensorsMb, [500, 500, 500]);
  assert.not.ok(part.events.some((event) => event.kind === 'cell-submitted' && event.wholeGpus));
  const users = part.events.flatMap((event) => (event.kind === 'session-opened' ? event.user : []));
  assert.is(new Set(users).size, 3);
  const names = new Set((await readReport(out, 'cells.csv')).texts('user_id'));
  assert.equal([...names].sort(), ['admin/u0', 'admin/u1', 'admin/u2']);
  const parkings = fidelity.headlines.find(({ name }) => name === 'parkings')!;
  assert.ok(parkings.live > 0 && parkings.simulated > 0, JSON.stringify(parkings));
});

onPretend(test, 'a notebook changes between one GPU and two', async () => {
  const { part } = await replayed(2, play([[1, 2, 1]]));
  const kept = part.events.flatMap((event) => (event.kind === 'cards-kept' && event.kept) || []);
  assert.ok(kept.some(({ cards, keptMb }) => cards.length === 2 && keptMb > 1_000));
});

onPretend(test, "the manual's lesson runs, with a small class and small models", async () => {
  const manual = readFileSync(join(PROJECT_ROOT, 'docs/simulating.md'), 'utf8');
  const trace = join(scratchFolder(), 'lesson');
  const command = (start: string, changes: Record<string, string>): string[] => {
    const words = new RegExp(`^nbos (${start} .*)$`, 'm').exec(manual)![1]!.split(' ');
    return words.map((word, at) => changes[words[at - 1] ?? ''] ?? word);
  };
  const { tensorsMb } = await replayed(1, async (lab, out) => {
    const small = { '--users': '3', '--out': trace };
    await nbos(lab, ...command('trace synthesize --profile class-lesson', small));
    const quick = { '--trace': trace, '--speed': '200', '--model-gb': '0.5', '--out': out };
    return nbos(lab, ...command('replay --trace lesson', quick), '--json');
  });
  assert.equal(tensorsMb, [500, 500, 500]);
});

test.run();
