import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import type { ContainerEngineClient } from '../../agent/index.ts';
import { followBuildProgress } from './engine-progress.ts';

/** Name of the Debian base image that `nbos image build --bootstrap` creates with debootstrap. */
export const BOOTSTRAP_BASE_IMAGE = 'notebookos/base:bookworm';

const RELEASE = 'bookworm';
const MIRROR = 'http://deb.debian.org/debian';
const STEP_MS = 20 * 60_000;

/**
 * Builds the base image without a registry: runs debootstrap into a folder, and imports that. Needs
 * root on Linux. Rejects with `image-failed`.
 */
export async function bootstrapBaseImage(
  engine: ContainerEngineClient,
  note: (text: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const [repo, tag] = BOOTSTRAP_BASE_IMAGE.split(':') as [string, string];
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    throw new NbosError(
      'image-failed',
      '--bootstrap: debootstrap makes a file system, for which it must be root on Linux',
      'Run it with sudo, or leave --bootstrap out where a registry can be reached.',
    );
  const folder = await mkdtemp(join(tmpdir(), 'nbos-base-'));
  try {
    note(`debootstrap ${RELEASE} from ${MIRROR}: about a minute`);
    const words = ['--variant=minbase', RELEASE, folder, MIRROR];
    await run('debootstrap', words, signal, (line) => {
      // Skip the hundreds of per-package progress lines.
      if (/^[IWE]: (Retrieving|Validating|Extracting|Unpacking|Configuring) /.test(line)) return;
      note(line);
    });
    note(`import as ${BOOTSTRAP_BASE_IMAGE}`);
    await importFolder(engine, folder, { repo, tag }, signal);
  } finally {
    await run('umount', ['--lazy', ...(await mountsBelow(folder))], undefined).catch(
      () => undefined,
    );
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function importFolder(
  engine: ContainerEngineClient,
  folder: string,
  name: { repo: string; tag: string },
  signal: AbortSignal,
): Promise<void> {
  // Exclude apt's package cache, which is half of debootstrap's output.
  const words = ['--create', '--exclude=./var/cache/apt/archives/*.deb', '--exclude=./proc/*'];
  const tar = spawn('tar', [...words, '--directory', folder, '.'], {
    stdio: ['ignore', 'pipe', 'pipe'],
    signal,
  });
  const ended = outcome(tar, 'tar', [tar.stderr]);
  // Avoid an unhandled rejection if tar fails before `ended` is awaited below.
  ended.catch(() => undefined);
  try {
    const answers = await engine.ask(
      'import of the base image',
      (docker) => docker.importImage(tar.stdout, { ...name, abortSignal: signal }),
      { ms: STEP_MS },
    );
    const what = `container engine ${engine.place}: import of the base image`;
    await followBuildProgress(
      answers as AsyncIterable<Buffer>,
      what,
      'Is its disk full?',
      () => {},
    );
    await ended;
  } finally {
    tar.kill('SIGKILL');
  }
}

/**
 * Runs a program, and rejects with `image-failed` and its last output if it fails. On timeout or
 * abort, kills its whole process group, so that nothing writes to the folder during cleanup.
 */
async function run(
  program: string,
  words: readonly string[],
  signal?: AbortSignal,
  onLine: (line: string) => void = () => {},
): Promise<void> {
  const child = spawn(program, words, { stdio: ['ignore', 'pipe', 'pipe'], detached: true });
  const end = (): void => {
    if (child.pid === undefined) return;
    try {
      process.kill(-child.pid, 'SIGKILL');
    } catch {
      // The process group has already exited.
    }
  };
  const late = setTimeout(end, STEP_MS);
  signal?.addEventListener('abort', end, { once: true });
  let rest = '';
  child.stdout.on('data', (data: Buffer) => {
    const lines = (rest + data.toString()).split('\n');
    rest = lines.pop()!;
    for (const line of lines) onLine(line);
  });
  try {
    await outcome(child, program, [child.stdout, child.stderr]);
  } finally {
    clearTimeout(late);
    signal?.removeEventListener('abort', end);
  }
}

function outcome(
  child: ChildProcess,
  program: string,
  heard: readonly NodeJS.ReadableStream[],
): Promise<void> {
  let said = '';
  for (const stream of heard)
    stream.on('data', (data: Buffer) => {
      said = (said + data.toString()).slice(-1_000);
    });
  return new Promise((resolve, reject) => {
    child.on('error', (error: NodeJS.ErrnoException) => {
      reject(
        error.code === 'ENOENT'
          ? new NbosError(
              'image-failed',
              `--bootstrap: there is no ${program} on this machine`,
              `Install it (Debian, Ubuntu: sudo apt install ${program}).`,
            )
          : new NbosError('image-failed', `${program}: ${error.message}`),
      );
    });
    child.on('close', (code, killed) => {
      if (code === 0) resolve();
      else
        reject(
          new NbosError(
            'image-failed',
            `${program} ended with ${killed ?? code}: ${said.trim()}`,
            'Check that the Debian mirror is reachable and the disk has room.',
          ),
        );
    });
  });
}

async function mountsBelow(folder: string): Promise<string[]> {
  const text = await readFile('/proc/self/mountinfo', 'utf8');
  return text
    .split('\n')
    .map((line) => line.split(' ')[4] ?? '')
    .filter((path) => path.startsWith(`${folder}/`))
    .reverse();
}
