import type Docker from 'dockerode';
import { finishesWithin } from '../../../util/async/with-timeout.ts';
import { describeExit } from '../../protocol/exit-diagnosis.ts';
import type {
  ProcessLogger,
  StartedProcess,
  StartProcessOptions,
  StateExchangeFolders,
} from '../kernel/launcher.ts';
import { readProcessStartTime } from '../kernel/local/os-process.ts';
import { descendantsOf } from '../kernel/process-tree/descendants.ts';
import { OomKillDetector } from '../kernel/process-tree/oom-watch.ts';
import type { KernelProcessLocator } from '../kernel/process-tree/process-tree.ts';
import { readProcFile } from '../kernel/process-tree/server-processes.ts';
import type { PortBridge } from '../kernel/runtime.ts';
import type { AgentLivenessSocket } from './agent-liveness-socket.ts';
import { CONTAINER_CPU_SHARES } from './container-create-options.ts';
import {
  runInContainer,
  runViaWaitingExec,
  spawnPipedInContainer,
  startWaitingExec,
} from './container-exec.ts';
import { CONTAINER_REMOVED_TEXT, describeContainerExit } from './container-exit.ts';
import { ContainerOutputLogger } from './container-output-logger.ts';
import { type ContainerStateFolder, chownToAgent } from './container-state-folder.ts';
import { type ContainerEngineClient, engineErrorStatus } from './engine-client.ts';
import { removeContainer, removeContainerLater } from './removal.ts';

const RETRY_MS = 500;

/** A started container and the dependencies that ContainerProcess needs to control it. */
export interface ContainerProcessDependencies {
  engine: ContainerEngineClient;
  id: string;
  /** Host pid of the container's first process. */
  pid: number;
  niced: boolean;
  memoryMb: number;
  /** Directory of the kernel's sockets. */
  sockets: string;
  share: ContainerStateFolder;
  lifeline?: AgentLivenessSocket;
  onExit: StartProcessOptions['onExit'];
  log: ProcessLogger;
}

/** A container that runs one kernel; see StartedProcess for the contract. */
export class ContainerProcess implements StartedProcess {
  readonly pid: number;
  /** Orphaned child processes of the kernel are adopted by pid 1, the container's init process. */
  readonly anchor = { reaper: 1 };
  readonly stopRequested: Promise<void> | undefined;
  readonly #parts: ContainerProcessDependencies;
  readonly #container: Docker.Container;
  readonly #startedAt: Promise<string>;
  readonly #gone: Promise<void>;
  readonly #output: ContainerOutputLogger;
  readonly #oom: OomKillDetector | undefined;
  #running = true;
  /** How the agent ended the container, or '' if it has not. */
  #killedBy = '';
  #niced: boolean;
  #wantsNormal = false;
  #wantsPause = false;
  /** Whether the container is paused, as last confirmed by the container engine. */
  #isPaused = false;
  /** Pending until the container is paused or running as requested. */
  #settling: Promise<void> | undefined;
  /**
   * Counts pause and resume requests, so that `#poll` can discard a state read before the latest.
   */
  #holds = 0;
  #attending = false;
  /** The container's first process has ended. */
  #isOver = false;
  /** The process that `prepareBeside` has started for the next `runBeside`. */
  #launcher: PortBridge | undefined;

  constructor(parts: ContainerProcessDependencies) {
    this.#parts = parts;
    this.pid = parts.pid;
    this.#niced = parts.niced;
    this.#container = parts.engine.docker.getContainer(parts.id);
    this.#startedAt = readProcessStartTime(parts.pid);
    this.#oom = this.#isVisible ? new OomKillDetector(parts.pid) : undefined;
    this.#gone = this.#watch();
    this.#output = new ContainerOutputLogger(parts);
    // Docker unpauses a container to stop it. Setting `#killedBy` keeps the agent from pausing the
    // container again.
    this.stopRequested = parts.lifeline?.stopRequested.then(() => {
      this.#killedBy ||= 'Docker stopped its container';
    });
  }

  get running(): boolean {
    return this.#running;
  }

  get lifeline(): string | undefined {
    return this.#parts.lifeline?.path;
  }

  get address(): KernelProcessLocator {
    return { engine: this.#parts.engine.place, container: this.#parts.id };
  }

  signal(name: NodeJS.Signals): void {
    if (this.#running) void this.#try('a signal', (each) => each.kill({ signal: name }));
  }

  /**
   * Host pids of the kernel's processes. Excludes the container's init, which must keep running to
   * report the kernel's exit, and processes added by `docker exec`, such as those of
   * `nbos forward`.
   */
  members(): number[] {
    return this.#isVisible ? descendantsOf(this.pid) : [];
  }

  get #isVisible(): boolean {
    // If the agent is in another pid namespace than the engine, this pid may belong to an unrelated
    // process. So check that the process is in the container's cgroup.
    return readProcFile(this.pid, 'cgroup').includes(this.#parts.id);
  }

  pause(): void {
    this.#hold(true);
  }

  resume(): void {
    this.#hold(false);
  }

  startBridge(words: readonly string[]): Promise<PortBridge> {
    return spawnPipedInContainer(this.#parts.engine, this.#parts.id, ['python3', ...words]);
  }

  async prepareBeside(python: string): Promise<void> {
    const { engine, id, log } = this.#parts;
    try {
      this.#launcher ??= await startWaitingExec(engine, id, python);
    } catch (error) {
      log.warn(
        { container: id, error: (error as Error).message },
        'a suspended cell will lose its progress if Docker stops before it resumes',
      );
    }
  }

  async runBeside(argv: readonly string[], limitMs: number): Promise<string> {
    const launcher = this.#launcher;
    this.#launcher = undefined;
    const giveUpAt = performance.now() + limitMs;
    // The launcher runs as soon as the pause ends, whether the agent or a stopping engine ends it.
    const output = launcher === undefined ? '' : await runViaWaitingExec(launcher, argv, limitMs);
    if (output !== '' || performance.now() >= giveUpAt) return output;
    // The engine may not have carried out the last `resume` yet.
    await this.#settling;
    return runInContainer(this.#parts.engine, this.#parts.id, argv, limitMs);
  }

  prioritize(): void {
    // This is called on every tick while a cell waits, so ask the engine only the first time. If
    // that request fails, `attend` retries it.
    if (this.#wantsNormal) return;
    this.#wantsNormal = true;
    void this.#raise();
  }

  /** Does nothing: a container keeps normal CPU shares once it has them. */
  standBy(): void {}

  async kill(): Promise<void> {
    this.#killedBy ||= 'ended by NotebookOS';
    if (this.#running) await this.#remove();
    const { engine } = this.#parts;
    if (this.#running && !(await finishesWithin(this.#gone, engine.limits.containerEndMs))) {
      this.#parts.log.warn({ container: this.#parts.id }, 'a container does not end');
      this.#end('it does not exit, and its engine gives no reason');
    }
    await this.#parts.share.remove();
  }

  async end(gracePeriodMs: number): Promise<void> {
    this.#killedBy ||= 'shut down';
    if (!(await finishesWithin(this.#gone, gracePeriodMs))) {
      this.signal('SIGTERM');
      await finishesWithin(this.#gone, 1000);
    }
    if (!this.#running) await this.#remove();
    await this.kill();
  }

  answers(): Promise<void> {
    return chownToAgent(this.#parts.sockets);
  }

  /** Retries failed engine requests, and undoes pauses and resumes that others have made. */
  async attend(): Promise<void> {
    this.#oom?.sample();
    // Do not pile up requests on a hanging engine.
    if (this.#attending) return;
    this.#attending = true;
    try {
      if (this.#wantsNormal) await this.#raise();
      await this.#settling;
      await this.#poll();
    } finally {
      this.#attending = false;
    }
  }

  /** Corrects the pause state if somebody else has paused or resumed the container. */
  async #poll(): Promise<void> {
    const holds = this.#holds;
    const found = await this.#try('its state', (each) => each.inspect());
    if (found === undefined || !found.State.Running || !this.#running) return;
    if (this.#holds !== holds || found.State.Paused === this.#isPaused) return;
    const { log, id } = this.#parts;
    const what = found.State.Paused ? 'paused' : 'resumed';
    log.warn({ container: id }, `a container was ${what} by hand, or late; that is undone`);
    this.#isPaused = found.State.Paused;
    this.#hold(this.#wantsPause);
  }

  give(name: string, text: string): ReturnType<StartedProcess['give']> {
    return this.#parts.share.give(name, text);
  }

  /**
   * Returns '', so that containers share no cache of the compiled Python helper: code that one
   * container has written is not safe for others to run.
   */
  async cache(): Promise<string> {
    return '';
  }

  async folders(blobs: string): Promise<StateExchangeFolders> {
    return this.#parts.share.folders(blobs);
  }

  #hold(paused: boolean): void {
    this.#wantsPause = paused;
    this.#holds++;
    this.#settling ??= this.#settle().finally(() => {
      this.#settling = undefined;
    });
  }

  /**
   * Repeats the pause or resume request until the engine confirms the wanted state, because a
   * request that timed out may take effect late, or never.
   */
  async #settle(): Promise<void> {
    while (this.#isOurs && this.#wantsPause !== this.#isPaused) {
      const paused = this.#wantsPause;
      const done = await this.#try(paused ? 'a pause' : 'an end of its pause', async (each) => {
        await (paused ? each.pause() : each.unpause());
        return true;
      });
      if (done === true) this.#isPaused = paused;
      else if (this.#isOurs) {
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
        const found = await this.#try('its state', (each) => each.inspect());
        if (found !== undefined) this.#isPaused = found.State.Paused;
      }
    }
  }

  /** Whether the container is running and not being ended. */
  get #isOurs(): boolean {
    return this.#running && !this.#isOver && this.#killedBy === '';
  }

  async #raise(): Promise<void> {
    if (!this.#running || !this.#niced) return;
    const done = await this.#try('its priority', async (each) => {
      await each.update({ CpuShares: CONTAINER_CPU_SHARES.normal });
      return true;
    });
    if (done === true) this.#niced = false;
  }

  /**
   * Calls the container engine with a short timeout, and returns undefined on failure. Reporting
   * that the container is gone is left to `#watch`.
   */
  async #try<T>(
    what: string,
    call: (container: Docker.Container) => Promise<T>,
  ): Promise<T | undefined> {
    const { engine, id, log } = this.#parts;
    try {
      return await engine.ask(what, () => call(this.#container), {
        ms: engine.limits.engineQuickMs,
      });
    } catch (error) {
      if (this.#running && this.#killedBy === '')
        log.warn(
          { container: id, what, error: (error as Error).message },
          'a request to Docker failed',
        );
      return undefined;
    }
  }

  async #remove(): Promise<void> {
    const { engine, id, log } = this.#parts;
    // Kill the container's process directly if the engine does not remove the container in time.
    const late = setTimeout(() => void this.#killDirectly(), engine.limits.engineQuickMs);
    try {
      await this.#settling;
      await engine.ask('removal of a container', () => removeContainer(this.#container), {
        ms: engine.limits.containerEndMs,
      });
    } catch (error) {
      log.warn({ container: id, error: (error as Error).message }, 'a container was not removed');
      await this.#killDirectly();
      removeContainerLater(engine, log, id);
    } finally {
      clearTimeout(late);
    }
  }

  /** Kills the container's first process without the engine. Its other processes die with it. */
  async #killDirectly(): Promise<void> {
    // Closing the lifeline kills the kernel even if the agent cannot see the container's processes.
    this.#parts.lifeline?.close();
    if (!(await this.#lives())) return;
    try {
      process.kill(this.pid, 'SIGKILL');
    } catch {
      // The process is gone, or belongs to another user.
    }
  }

  /** Whether the container's first process is alive. False if the agent cannot see that process. */
  async #lives(): Promise<boolean> {
    const before = await this.#startedAt;
    return before !== '' && (await readProcessStartTime(this.pid)) === before;
  }

  /** Waits for the container to end. Losing the engine does not by itself count as the end. */
  async #watch(): Promise<void> {
    const { engine, id } = this.#parts;
    let silentSince = performance.now();
    while (this.#running) {
      const askedAt = performance.now();
      try {
        return await this.#ended(await engine.exitCode(id));
      } catch (error) {
        if (engineErrorStatus(error) === 404) return this.#end(CONTAINER_REMOVED_TEXT);
        // A request that failed only after a long wait had reached the engine, so the engine's
        // outage begins only now.
        if (performance.now() - askedAt > RETRY_MS) silentSince = performance.now();
        if (await this.#lives()) silentSince = performance.now();
        else if ((await this.#startedAt) !== '')
          return this.#end(`it ended with its container engine (${engine.place})`);
        if (performance.now() - silentSince > engine.limits.engineGoneMs)
          return this.#end(`its container engine (${engine.place}) does not answer`);
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  async #ended(code: number): Promise<void> {
    this.#isOver = true;
    if (this.#killedBy !== '') return this.#end(describeExit(code, null));
    const { engine, memoryMb } = this.#parts;
    const { exit, outOfMemory } = await describeContainerExit(
      engine,
      this.#container,
      code,
      memoryMb,
      this.#oom,
    );
    await this.#remove();
    this.#end(exit, outOfMemory);
  }

  #end(exit: string, isOutOfMemory?: boolean): void {
    if (!this.#running) return;
    this.#running = false;
    this.#output.stop();
    this.#launcher?.close();
    this.#parts.lifeline?.close();
    const { onExit } = this.#parts;
    onExit(this.#killedBy === '' ? exit : `${this.#killedBy} (${exit})`, isOutOfMemory);
  }
}
