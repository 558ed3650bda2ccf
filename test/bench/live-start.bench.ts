import { existsSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { System } from '../live/e2e/system.ts';
import { PROGRAM } from '../program.ts';
import { PROJECT_ROOT } from '../skip.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { hasModule, PYTHON } from './live-peers.ts';
import { cpuMs, ownCpuMs, untilQuiet } from './process-tree.ts';

const ROUNDS = 5;
const RELEASE = join(PROJECT_ROOT, '.cache', 'release', 'dist', 'cli', 'main.js');

interface StartMs {
  readonly up: number;
  readonly status: number;
}

/** CPU time of starting the shipped command, against the last release. */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('ipykernel')) return `${PYTHON} has no ipykernel; NBOS_BENCH_PYTHON names another`;
  if (!existsSync(RELEASE)) return 'the last release is not built; run .ci/install release';
  const ours: StartMs[] = [];
  const peer: StartMs[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    ours.push(await measure(PROGRAM));
    peer.push(await measure(RELEASE));
  }
  const row = (command: keyof StartMs): BenchResult => {
    const ms = (runs: StartMs[]): number => median(runs.map((each) => each[command]));
    return costRatio(`nbos ${command}, CPU against the last release`, ms(ours), ms(peer), 'ms');
  };
  return [row('up'), row('status')];
}

async function measure(program: string): Promise<StartMs> {
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
  system.program = program;
  try {
    const words = ['up', '--port', '0', '--python', PYTHON, '--set', 'prewarmPool=none'];
    const server = (await system.start(words)).pid!;
    const up = ownCpuMs(server);
    await untilQuiet(server);
    const commandsMs = (): number => cpuMs(process.pid) - cpuMs(server) - ownCpuMs(process.pid);
    const before = commandsMs();
    const { status, stderr } = await system.nbos(['status']);
    if (status !== 0) throw new Error(`nbos status failed: ${stderr}`);
    return { up, status: commandsMs() - before };
  } finally {
    await system.stop();
  }
}
