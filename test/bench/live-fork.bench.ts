import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { missingMachine, onPretendMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../skip.ts';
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
 * work is not counted. Medians of three rounds.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return `${PYTHON} is missing: run .ci/install cuda`;
  const resultsIn = (output: string): BenchResult[] =>
    JSON.parse(output.trim().split('\n').at(-1)!);
  const onCpu = await promisify(execFile)(process.execPath, [CHILD, PYTHON, 'cpu']);
  if (missingMachine !== '') {
    console.error(`the pretend GPU is left out: ${missingMachine}`);
    return resultsIn(onCpu.stdout);
  }
  const { status, output } = await onPretendMachine([CHILD, PYTHON, 'cuda'], { gpus: 1 });
  if (status !== 0) throw new Error(output);
  return [...resultsIn(onCpu.stdout), ...resultsIn(output)];
}
