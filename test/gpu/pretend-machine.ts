import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../support/skip.ts';

const DRIVER = join(PROJECT_ROOT, 'test/gpu/driver');
export const CUDA = join(PROJECT_ROOT, '.cache/cuda');
export const LIBRARIES = join(PROJECT_ROOT, '.cache/gpu-libraries');
export const TENSORFLOW = join(PROJECT_ROOT, '.cache/libraries-3.14');
const PYTHON = join(CUDA, 'bin/python');

/** Why there can be no pretend machine here; '' when there can. */
export const missingMachine = whyNone();

function whyNone(): string {
  if (process.getuid?.() !== 0) return 'the device files of pretend GPUs need root';
  if (spawnSync('cc', ['--version']).status !== 0) return 'there is no C compiler (cc)';
  return existsSync(join(CUDA, 'complete')) ? '' : '.cache/cuda is not there (.ci/install cuda)';
}

export interface MachineShape {
  gpus?: number;
  /** one size for all GPUs, or one for each */
  gpuMb?: number | readonly number[];
  /** 575 can park a process, 580 can restore it on another GPU */
  driver?: number;
  /** `LIBRARIES` or `TENSORFLOW`, if kernels use that part's Python */
  libraries?: string;
}

export function buildDriver(folder: string, shape: MachineShape & { gpus: number }): void {
  const { gpus, gpuMb = 8_192, driver = 580 } = shape;
  execFileSync(join(DRIVER, 'build'), [folder, PYTHON, ...[gpus, gpuMb, driver].map(String)]);
  if (shape.libraries) execFileSync(join(DRIVER, 'add-libraries'), [folder, shape.libraries]);
}

/** Changes the pretend machine on which this process runs. driver/README.md lists the settings. */
export function setMachine(settings: Readonly<Record<string, number>>): void {
  for (const [name, value] of Object.entries(settings))
    writeFileSync(join(process.env['NBOS_TEST_MACHINE']!, 'settings', name), String(value));
}

/**
 * Runs Node with these words on a machine with pretend GPUs, which it builds and removes. Gives
 * the exit status and all that was printed. See driver/README.md.
 */
export async function onPretendMachine(
  words: readonly string[],
  { gpus = 2, showsOutput, ...shape }: MachineShape & { showsOutput?: boolean } = {},
  env: Record<string, string> = {},
): Promise<{ status: number; output: string }> {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-gpus-'));
  try {
    buildDriver(folder, { gpus, ...shape });
    const enter = [join(DRIVER, 'enter'), folder, String(gpus), process.execPath, ...words];
    const python = join(shape.libraries ?? CUDA, 'bin/python');
    const child = spawn('unshare', ['--mount', '--propagation', 'slave', ...enter], {
      env: { ...process.env, NBOS_TEST_PYTHON: python, NBOS_TEST_PRETEND: '1', ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        output += text;
        if (showsOutput) process.stdout.write(text);
      });
    const [status] = await once(child, 'close');
    return { status, output };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Runs the `*.gpu.test.ts` files with one of these words in their names, all for none. */
export async function passOnPretendMachine(
  names: readonly string[],
  shape: MachineShape = {},
  env: Record<string, string> = {},
): Promise<void> {
  const words = [join(PROJECT_ROOT, 'dist/test/run.js'), '--gpu', ...names];
  const { status, output } = await onPretendMachine(words, shape, env);
  assert.is(status, 0, output);
  assert.not.match(output, 'skipped');
}
