import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { PartialConfig } from '../../core/config/options.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { EngineTimes } from './engine-child.ts';

/** A child that prints its peak memory and CPU time as the last thing it does. */
const REPORT_USAGE =
  "data:text/javascript,process.on('exit',()=>process._rawDebug('usage '+JSON.stringify(process.resourceUsage())))";

export interface CommandCost {
  readonly seconds: number;
  /** without the CPU time of worker processes */
  readonly cpuSeconds: number;
  readonly peakMb: number;
  readonly stdout: string;
}

/** Runs the engine in a process of its own, several times over. */
export function engineTimes(
  trace: string,
  policy: string,
  runs: number,
  config: PartialConfig,
): EngineTimes {
  const child = fileURLToPath(new URL('./engine-child.js', import.meta.url));
  const words = [child, trace, policy, String(runs), JSON.stringify(config)];
  const { stdout, stderr, status } = spawnSync(process.execPath, words, {
    encoding: 'utf8',
    maxBuffer: 1 << 26,
  });
  if (status !== 0) throw new Error(`the engine's process failed:\n${stderr}`);
  return JSON.parse(stdout.trim().split('\n').at(-1)!) as EngineTimes;
}

/**
 * Runs the built command line as a user would, once, in a folder that is removed afterwards.
 * `root` is the checkout to run, and `launcher` a command that starts Node, such as `taskset`.
 * `writes` adds `--out`.
 */
export function commandCost(
  words: readonly string[],
  { root = PROJECT_ROOT, launcher = [] as readonly string[], writes = true } = {},
): CommandCost {
  return inScratch((scratch) => {
    const program = join(
      root,
      JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).bin.nbos,
    );
    const [command, ...first] = [...launcher, process.execPath];
    const out = writes ? ['--out', join(scratch, 'out')] : [];
    const all = ['--import', REPORT_USAGE, program, ...words, ...out];
    const started = performance.now();
    const { stdout, stderr, status } = spawnSync(command, [...first, ...all], { encoding: 'utf8' });
    const seconds = (performance.now() - started) / 1000;
    if (status !== 0) throw new Error(`nbos ${words.join(' ')} failed:\n${stderr}`);
    const usage: NodeJS.ResourceUsage = JSON.parse(/usage (\{.*\})/.exec(stderr)![1]!);
    const cpuSeconds = (usage.userCPUTime + usage.systemCPUTime) / 1e6;
    return { seconds, cpuSeconds, peakMb: usage.maxRSS / 1024, stdout };
  });
}

/** Calls `work` with a folder that exists only for it. */
export function inScratch<T>(work: (folder: string) => T): T {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-bench-'));
  try {
    return work(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
