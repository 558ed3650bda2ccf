import { type ChildProcess, fork } from 'node:child_process';
import { extname } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { ProcessLogger } from './kernel/launcher.ts';
import type { StallWatchdog, WatchedProcess } from './kernel/runtime.ts';
import type { WatchdogCommand } from './watchdog-child.ts';

/**
 * Runs the process that pauses cells while this agent is stalled, since their kernels may continue
 * on other hosts meanwhile. A site's only host has no such process, and its cells keep running.
 */
export class Watchdog implements StallWatchdog {
  readonly #hasPeers: () => boolean;
  readonly #log: ProcessLogger;
  readonly #ids = new Map<WatchedProcess, number>();
  #lastId = 0;
  #child: ChildProcess | undefined;

  constructor(hasPeers: () => boolean, log: ProcessLogger) {
    this.#hasPeers = hasPeers;
    this.#log = log;
  }

  pauseAfter(watched: WatchedProcess, wantedMs: number): void {
    const ms = this.#hasPeers() ? wantedMs : 0;
    if (ms > 0) {
      if (!this.#ids.has(watched)) this.#ids.set(watched, ++this.#lastId);
      this.#child ??= this.#start();
    }
    const id = this.#ids.get(watched);
    if (id === undefined || !this.#child?.connected) return;
    this.#child.send({ id, ms, address: watched.address } satisfies WatchdogCommand);
  }

  forget(watched: WatchedProcess): void {
    this.pauseAfter(watched, 0);
    this.#ids.delete(watched);
    if (this.#ids.size > 0) return;
    this.#child?.kill('SIGKILL');
    this.#child = undefined;
  }

  /** If the process fails, cells go on, and the next call of `pauseAfter` starts another. */
  #start(): ChildProcess | undefined {
    const here = import.meta.url;
    const file = fileURLToPath(new URL(`watchdog-child${extname(here)}`, here));
    const ofEngine = Object.entries(process.env).filter(([name]) => name.startsWith('DOCKER_'));
    const env = Object.fromEntries(ofEngine);
    let child: ChildProcess | undefined;
    const failed = (reason: unknown): void => {
      if (this.#child !== child) return;
      child?.kill('SIGKILL');
      this.#child = undefined;
      this.#log.warn({ reason: String(reason) }, 'the watchdog process has failed');
    };
    try {
      // `detached` keeps the watchdog running when the agent's process group is stopped.
      child = fork(file, [], { env, execArgv: [], detached: true, stdio: 'ignore' });
      child.on('error', failed).on('exit', failed);
      child.on('message', (id) => this.#paused(id)).unref();
      child.channel?.unref();
    } catch (error) {
      failed(error);
    }
    return child;
  }

  #paused(id: unknown): void {
    for (const [watched, own] of this.#ids) {
      if (own !== id) continue;
      this.#log.warn(watched.address, 'a cell was paused while this agent was stalled');
      watched.onPaused();
    }
  }
}
