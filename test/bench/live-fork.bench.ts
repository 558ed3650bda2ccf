import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { missingMachine, onPretendMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { BenchResult } from './bench.ts';

const PYTHON = join(PROJECT_ROOT, '.cache/cuda/bin/python');
const CHILD = join(PROJECT_ROOT, 'dist/test/bench/live-fork-child.js');

/**
 * A fork with its first cell, and an undo that replaces the process with its next cell, for a
 * PyTorch model and optimizer of 1 GB. The peer is a new Python that imports PyTorch and loads the
 * same tensors from a checkpoint in the page cache.
 *
 * Cells are sent as `nbos exec` sends them, without that command's own start. Each measure follows
 * a pause in which the variables are saved and the next process does its imports. That background
 * work is not counted. Medians of three rounds; the undo after a minute is measured once.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return `${PYTHON} is missing: run .ci/install cuda`;
  const folder = mkdtempSync(join(tmpdir(), 'nbos-fork-results-'));
  const file = join(folder, 'results.json');
  const resultsAfter = (status: number | null): BenchResult[] => {
    if (status !== 0) throw new Error(`the benchmark's process has ended with status ${status}`);
    return JSON.parse(readFileSync(file, 'utf8'));
  };
  try {
    const { status } = spawnSync(process.execPath, [CHILD, PYTHON, 'cpu', file], {
      stdio: 'inherit',
    });
    const onCpu = resultsAfter(status);
    if (missingMachine !== '') {
      console.error(`the pretend GPU is left out: ${missingMachine}`);
      return onCpu;
    }
    const machine = { gpus: 1, showsOutput: true };
    const onGpu = await onPretendMachine([CHILD, PYTHON, 'cuda', file], machine);
    return [...onCpu, ...resultsAfter(onGpu.status)];
  } finally {
    rmSync(folder, { recursive: true });
  }
}
