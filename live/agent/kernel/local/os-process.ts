import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, statSync } from 'node:fs';
import { open, readFile, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import { succeeds } from '../../../../util/async/succeeds.ts';
import { finishesWithin } from '../../../../util/async/with-timeout.ts';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';
import {
  diagnoseExit,
  LAST_OUTPUT_SEPARATOR,
  type ProcessExit,
} from '../../../protocol/exit-diagnosis.ts';
import { KernelCpuPriority, NICE_VALUES } from '../cpu-priority.ts';
import { helperCacheFolder } from '../helper-injection.ts';
import {
  SIDE_COMMAND_GRACE_MS,
  SIDE_COMMAND_MAX_BYTES,
  type StartedProcess,
  type StartProcessOptions,
  type StateExchangeFolders,
} from '../launcher.ts';
import { OomKillDetector } from '../process-tree/oom-watch.ts';
import {
  type KernelProcessLocator,
  type ProcessTree,
  signalProcess,
  type TreeTrackingHandle,
} from '../process-tree/process-tree.ts';
import { killProcessTree, startProcessTree } from '../process-tree/start-tree.ts';
import type { PortBridge } from '../runtime.ts';
import { createStateFolders } from '../state/exchange-folders.ts';

const TAIL_BYTES = 4096;
const TAIL_LINES = 5;

/** The files that a process shares with its agent. */
export interface ProcessExchangeFiles
  extends Pick<StartedProcess, 'answers' | 'give' | 'cache' | 'folders'> {
  /** Directories that the process inherits as file descriptors 3, 4, … */
  inherited: readonly string[];
  /** The command that runs `argv` as the user of the process. */
  asItsUser(argv: readonly string[]): readonly string[];
  /** Deletes the files after the process has ended. */
  remove(): Promise<void>;
}

/** ProcessExchangeFiles for a kernel that runs as the agent's own user, and so needs no change of owner. */
function ownFiles(directory: string): ProcessExchangeFiles {
  return {
    inherited: [],
    asItsUser: (argv) => argv,
    answers: async () => {},
    give: async (name, text) => {
      const path = join(directory, name);
      await writeFile(path, text, { mode: 0o600 });
      return { path, inside: path };
    },
    cache: () => helperCacheFolder(),
    folders: createStateFolders,
    remove: async () => {},
  };
}

/** A kernel as a plain process of this host, with all processes that it starts. */
export class LocalKernelProcess implements StartedProcess {
  readonly pid: number;
  readonly #tree: ProcessTree;
  readonly #options: StartProcessOptions;
  readonly #files: ProcessExchangeFiles;
  readonly #share: KernelCpuPriority;
  readonly #oom: OomKillDetector;
  readonly #gone: Promise<string>;
  /** How the agent ended the process, or '' if it has not. */
  #killedBy = '';
  #exit: string | undefined;
  #running = true;

  private constructor(
    tree: ProcessTree,
    options: StartProcessOptions,
    files: ProcessExchangeFiles,
  ) {
    this.#tree = tree;
    this.#files = files;
    this.#options = options;
    this.pid = tree.pid;
    this.#share = new KernelCpuPriority(this.pid, () => this.running);
    this.#oom = new OomKillDetector(this.pid);
    this.#gone = tree.exited.then(async ([code, signal]) => {
      this.#running = false;
      options.group?.remove(tree);
      // A wrapper script reports its child's SIGKILL as exit code 137.
      const isKilled = this.#killedBy === '' && (signal === 'SIGKILL' || code === 137);
      const outOfMemory = (isKilled && this.#oom.limitHit()) || false;
      const [exit] = await Promise.all([
        this.#describe({ code, signal, outOfMemory }),
        killProcessTree(tree),
      ]);
      this.#exit = exit;
      options.onExit(exit, outOfMemory !== false);
      return exit;
    });
  }

  /** Starts a kernel process. Rejects with `kernel-failed` when the program cannot be run. */
  static async start(
    options: StartProcessOptions,
    files = ownFiles(options.directory),
  ): Promise<LocalKernelProcess> {
    const { argv, env, cwd, directory } = options;
    const folder = await stat(cwd).catch(() => undefined);
    if (!folder?.isDirectory())
      throw new NbosError(
        'kernel-failed',
        `kernel process: its working directory ${cwd} does not exist`,
        'Create it, or start the kernel elsewhere.',
      );
    const log = openSync(join(directory, 'kernel.log'), 'a', 0o600);
    const opened = [log];
    let tree: ProcessTree;
    try {
      for (const path of files.inherited) opened.push(openSync(path, 'r'));
      const command = {
        argv,
        env,
        cwd,
        log,
        inherited: opened.slice(1),
        group: options.group?.name,
      };
      tree = await startProcessTree(command, options.hostPython).catch((error: Error) => {
        throw new NbosError(
          'kernel-failed',
          `kernel process: ${argv[0]} cannot be run: ${error.message}`,
          'Check the kernelspec, or name an interpreter with --python.',
        );
      });
    } finally {
      for (const each of opened) closeSync(each);
    }
    // The process must be in its user's cgroup before `OomKillDetector` looks for its limits.
    const grouped = options.group?.add(tree);
    if (grouped !== undefined) await succeeds(grouped);
    const process = new LocalKernelProcess(tree, options, files);
    if (options.niced) process.#share.set(options.pooled ? NICE_VALUES.later : NICE_VALUES.next);
    // Writing the pid file fails if a concurrent stop has removed the directory. Kill the process
    // in that case, because nothing else could find it later.
    await Promise.all([grouped, writePidFile(directory, tree)]).catch(async (error: unknown) => {
      await process.kill();
      throw error;
    });
    return process;
  }

  get running(): boolean {
    return this.#running;
  }

  get anchor(): TreeTrackingHandle {
    return this.#tree.anchor;
  }

  get address(): KernelProcessLocator {
    return { pid: this.pid, ...this.anchor };
  }

  signal(name: NodeJS.Signals): void {
    if (this.running) signalProcess(this.pid, name);
  }

  members(): number[] {
    return this.running ? this.#tree.members() : [];
  }

  pause(): void {
    if (this.running) this.#tree.pause();
  }

  resume(): void {
    if (this.running) this.#tree.resume();
  }

  async runBeside(argv: readonly string[], limitMs: number): Promise<string> {
    const [program, ...words] = this.#files.asItsUser(argv);
    // `detached` gives the child its own session, so that it cannot reach the agent's terminal.
    const child = spawn(program!, words, {
      env: this.#options.env,
      cwd: '/',
      detached: true,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    let output = '';
    child.stdout?.setEncoding('utf8').on('data', (text: string) => {
      output += text;
      if (output.length > SIDE_COMMAND_MAX_BYTES) child.stdout.destroy();
    });
    const closed = once(child, 'close').catch((error: Error) => (output = error.message));
    await finishesWithin(closed, limitMs + SIDE_COMMAND_GRACE_MS);
    child.kill('SIGKILL');
    child.stdout?.destroy();
    return output;
  }

  async startBridge(words: readonly string[]): Promise<PortBridge> {
    const { env, hostPython } = this.#options;
    const pids = [this.pid, ...this.#tree.members()].map(String);
    const [program, ...rest] = this.#files.asItsUser([hostPython ?? 'python3', ...words, ...pids]);
    const child = spawn(program!, rest, {
      env,
      cwd: '/',
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    await once(child, 'spawn');
    // An unhandled `error` event would crash the agent. The callback of `write` reports it.
    const input = child.stdin.on('error', () => undefined);
    const close = (): void => {
      child.kill('SIGKILL');
      child.stdout.destroy();
    };
    return { input, output: child.stdout[Symbol.asyncIterator](), close };
  }

  async aroundCheckpoint<T>(action: string, run: () => Promise<T>): Promise<T> {
    const { group } = this.#options;
    if (action === 'park' && group !== undefined) return group.whileParking(this.#tree, run);
    const result = await run();
    if (action === 'restore') group?.unparked(this.#tree);
    return result;
  }

  prioritize(): void {
    this.#share.set(NICE_VALUES.cells);
  }

  standBy(isNext: boolean): void {
    this.#share.set(isNext ? NICE_VALUES.next : NICE_VALUES.later);
  }

  async kill(): Promise<void> {
    if (this.running) {
      this.#killedBy ||= 'ended by NotebookOS';
      this.signal('SIGKILL');
    }
    await this.#gone;
    await this.#files.remove();
  }

  async end(gracePeriodMs: number): Promise<void> {
    this.#killedBy ||= 'shut down';
    if (await this.goneWithin(gracePeriodMs)) return;
    if (this.running) for (const pid of this.#tree.members()) signalProcess(pid, 'SIGTERM');
    if (await this.goneWithin(1000)) return;
    await this.kill();
  }

  async goneWithin(ms: number): Promise<boolean> {
    if (this.#exit !== undefined) return true;
    return finishesWithin(this.#gone, ms);
  }

  answers(): Promise<void> {
    return this.#files.answers();
  }

  /** Keeps the log of a kernel that writes without end from filling the disk. */
  async attend(): Promise<void> {
    this.#oom.sample();
    const file = join(this.#options.directory, 'kernel.log');
    // Call stat synchronously: the log is in the local socket directory, where the call is cheaper
    // than handing it to a thread.
    const size = statSync(file, { throwIfNoEntry: false })?.size ?? 0;
    if (size > this.#options.logBytes) await truncate(file, 0);
  }

  give(name: string, text: string): ReturnType<ProcessExchangeFiles['give']> {
    return this.#files.give(name, text);
  }

  cache(): Promise<string> {
    return this.#files.cache();
  }

  folders(blobs: string): Promise<StateExchangeFolders> {
    return this.#files.folders(blobs);
  }

  async #describe(exit: ProcessExit): Promise<string> {
    const tail = await logTail(join(this.#options.directory, 'kernel.log'));
    const how = diagnoseExit(exit).cause;
    if (this.#killedBy !== '') return `${this.#killedBy} (${how})`;
    return tail === '' ? how : how + LAST_OUTPUT_SEPARATOR + tail;
  }
}

async function logTail(file: string): Promise<string> {
  const handle = await open(file, 'r').catch(() => undefined);
  if (handle === undefined) return '';
  try {
    const { size } = await handle.stat();
    const from = Math.max(0, size - TAIL_BYTES);
    const { buffer, bytesRead } = await handle.read(
      Buffer.alloc(size - from),
      0,
      size - from,
      from,
    );
    const lines = buffer.toString('utf8', 0, bytesRead).split('\n');
    const words = lines.map((line) => line.trim()).filter((line) => line !== '');
    return words.slice(-TAIL_LINES).join(' | ').slice(-1000);
  } catch {
    return '';
  } finally {
    await handle.close();
  }
}

/**
 * Writes the kernel's pid file. It includes the process's start time, so that a later cleanup does
 * not kill an unrelated process that reuses the pid.
 */
async function writePidFile(directory: string, { pid, anchor }: ProcessTree): Promise<void> {
  const file = join(directory, 'pid');
  const startedAt = await readProcessStartTime(pid);
  const text = `${JSON.stringify({ v: 1, pid, startedAt, cgroup: anchor.cgroup })}\n`;
  await writeFileAtomically(file, text, { durable: false });
}

/** A process's start time in the OS's own format, or '' if unknown or the process has ended. */
export async function readProcessStartTime(pid: number): Promise<string> {
  if (!existsSync('/proc/self/stat')) return startTimeByPs(pid);
  const line = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  // The program name, in parentheses, may itself contain spaces and parentheses.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  // A zombie stays listed until its parent reaps it.
  return fields[0] === 'Z' || fields[0] === 'X' ? '' : (fields[19] ?? '');
}

/** Reads a process's start time with `ps`, for systems without /proc, such as macOS. */
export function startTimeByPs(pid: number): Promise<string> {
  const words = ['-o', 'state=', '-o', 'lstart=', '-p', String(pid)];
  const options = { env: { LC_ALL: 'C', TZ: 'UTC' }, timeout: 10_000 };
  return new Promise((resolve) =>
    execFile('/bin/ps', words, options, (_, text) =>
      resolve(/^[^Z]\S*\s+(.+)/.exec(text.trim())?.[1] ?? ''),
    ),
  );
}
