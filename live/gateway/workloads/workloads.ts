import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { RUN_FILE } from '../../../traces/runs/run-folder.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type {
  ChangeWorkloadRequest,
  PlayerOrders,
  ReplayProgressReport,
  StartWorkloadRequest,
  Workload,
  WorkloadOutcome,
} from '../../protocol/api/workload-types.ts';
import { ConditionWaiters } from '../condition-waiters.ts';
import type { KernelService } from '../control/kernels/service-interface.ts';
import { lastLogLine, type NbosCommandRunner } from './command-runner.ts';
import type { WorkloadLimits } from './limits.ts';
import type { TraceCatalog } from './trace-catalog.ts';
import { type WorkloadEntry, WorkloadStore } from './workload-list.ts';

const POLL_MS = 1_000;
/** How long trace replay processes may take to close their notebooks when the system stops. */
/**
 * A replay process sends no reports while it simulates or writes its results. One that is known to
 * be alive may take this long for that.
 */
const MAX_COMPUTING_MS = 1_800_000;
const END_MS = 10_000;
const REPORT_FILE = 'report.html';
const EVERYONE = { id: '', admin: true };

export interface WorkloadControlOptions {
  /** the directory that holds each trace replay's saved state, log and reports */
  folder: string;
  program: NbosCommandRunner;
  traces: TraceCatalog;
  kernels: Pick<KernelService, 'list' | 'remove' | 'sessionOf'>;
  /** host on which a kernel ran last; '' for none */
  hostOf: (kernel: string) => string;
  /** the policy and scheduler options, which a replay needs to simulate this system */
  system: NonNullable<PlayerOrders['system']>;
  /** the gateway's URL and an admin's token, for the processes that replay traces */
  address: () => readonly [url: string, token: string];
  limits: WorkloadLimits;
  log: Logger;
}

/**
 * Manages workloads: traces replayed against this system as if by its users. Each has its own
 * player process, which reports every second and gets its orders in the response. So a replay
 * survives a gateway restart.
 */
export class WorkloadControl {
  readonly traces: TraceCatalog;
  readonly #options: WorkloadControlOptions;
  readonly #records: WorkloadStore;
  readonly #entries = new Map<string, WorkloadEntry>();
  readonly #waiters = new ConditionWaiters();
  readonly #timer: PeriodicTimer;
  #isClosed = false;

  constructor(options: WorkloadControlOptions) {
    this.#options = options;
    this.traces = options.traces;
    this.#records = new WorkloadStore(options.folder, options.log);
    for (const entry of this.#records.all()) {
      // The saved per-session rows of an active workload are stale. Its replay process resends
      // them.
      if (isActive(entry.workload)) entry.rows = {};
      this.#entries.set(entry.workload.name, entry);
    }
    this.#timer = new PeriodicTimer(POLL_MS, () => this.#poll());
    this.#timer.unref();
  }

  /** All workloads, without their chart data. */
  list(): Workload[] {
    const all = [...this.#entries.values()];
    return all.map(({ workload }) => ({ ...workload, live: [], simulated: [] }));
  }

  /** Returns one workload, including the status row of each of its sessions. */
  get(name: string): Workload {
    const { workload, rows } = this.#known(name);
    return { ...workload, rows, files: this.#filesOf(name) };
  }

  /** The folder of an ended workload's results. There is none if `nbos replay` has put them elsewhere. */
  #runOf(name: string): string | undefined {
    if (isActive(this.#known(name).workload)) return undefined;
    return ['run', 'run-partial']
      .map((folder) => join(this.#records.folderOf(name), folder))
      .find((folder) => existsSync(join(folder, RUN_FILE)));
  }

  #filesOf(name: string): string[] {
    const run = this.#runOf(name);
    if (run === undefined) return [];
    return [REPORT_FILE, ...readdirSync(run).filter((file) => file.endsWith('.csv'))];
  }

  /**
   * The path of one of a workload's `files`. The report is drawn when it is first asked for.
   * @throws NbosError file-not-found, child-failed
   */
  async pathOf(name: string, file: string): Promise<string> {
    const files = this.#filesOf(name);
    if (!files.includes(file))
      throw new NbosError(
        'file-not-found',
        `the workload "${name}" has no file "${file}"`,
        files.length === 0 ? 'Only one that has ended has files.' : `There is ${files.join(', ')}.`,
      );
    const run = this.#runOf(name)!;
    const { program, limits } = this.#options;
    if (!existsSync(join(run, file))) await program.output(['report', run], limits.traceCheckMs);
    return join(run, file);
  }

  /**
   * Starts a process that replays a trace.
   * @throws NbosError change-refused, file-not-found
   */
  async start(wanted: StartWorkloadRequest): Promise<Workload> {
    const { name, trace, speed, oversize = 'error', modelGb } = wanted;
    const path = await this.traces.pathOf(trace);
    if (this.#entries.has(name))
      throw new NbosError(
        'change-refused',
        `there is a workload "${name}"`,
        'Give this one another name, or delete that one.',
      );
    const workload = { ...newWorkload(name), trace, speed };
    const entry: WorkloadEntry = { workload, rows: {}, isOurs: true, heardAt: performance.now() };
    this.#entries.set(name, entry);
    const folder = this.#records.folderOf(name);
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const { program, address } = this.#options;
    const [url, token] = address();
    const play = [
      'replay',
      '--trace',
      path,
      '--speed',
      String(speed),
      '--as',
      name,
      '--oversize',
      oversize,
      ...(modelGb === undefined ? [] : ['--model-gb', String(modelGb)]),
    ];
    const pid = program.start(
      [...play, '--out', join(folder, 'run'), '--replace', '--compare', '--quiet'],
      playerEnvironment(url, token),
      logOf(folder),
      (how) => this.#ended(entry, how),
    );
    workload.player = `${hostname()}/${pid}`;
    this.#records.write(entry);
    this.#forgetOldest();
    return workload;
  }

  /**
   * Changes a workload's speed, or pauses or stops it. The replay process learns of the change in
   * the response to its next report.
   */
  change(name: string, { speed, isPaused, isStopped }: ChangeWorkloadRequest): Workload {
    const entry = this.#known(name);
    const { workload } = entry;
    if (!isActive(workload))
      throw new NbosError('change-refused', `${name} has ended`, 'Start it again.');
    if (speed !== undefined) workload.speed = speed;
    if (isPaused !== undefined) workload.isPaused = isPaused;
    if (isStopped === true) workload.state = 'stopping';
    this.#records.write(entry);
    return workload;
  }

  /** @throws NbosError change-refused if the workload is still active */
  remove(name: string): void {
    if (isActive(this.#known(name).workload))
      throw new NbosError('change-refused', `${name} is being played`, 'Stop it before.');
    this.#entries.delete(name);
    this.#records.remove(name);
  }

  /**
   * Handles a progress report from a replay process, and returns its instructions, such as speed.
   * @throws NbosError change-refused if the sender is not the workload's active replay process
   */
  report(name: string, report: ReplayProgressReport): PlayerOrders {
    const entry = report.isFirst ? this.#joined(name, report) : this.#entries.get(name);
    if (entry === undefined || !isActive(entry.workload) || entry.workload.player !== report.player)
      throw new NbosError('change-refused', `this gateway has given up the workload ${name}`);
    const { isFirst, rows, outcome, speed: _speed, trace: _trace, ...told } = report;
    const { workload } = entry;
    Object.assign(workload, told);
    entry.heardAt = performance.now();
    Object.assign(entry.rows, rows);
    if (workload.state === 'starting') workload.state = 'running';
    if (outcome !== undefined) this.#end(entry, outcome.state, outcome.reason, outcome.comparison);
    const { system, hostOf } = this.#options;
    const hosts = Object.entries(rows).flatMap(([session, { kernel }]) => {
      const host = kernel === '' ? '' : hostOf(kernel);
      return host === '' ? [] : [[session, host]];
    });
    return {
      speed: workload.speed,
      isPaused: workload.isPaused,
      isStopped: workload.state === 'stopping',
      rows: Object.keys(entry.rows).length,
      hosts: Object.fromEntries(hosts),
      ...(isFirst ? { system } : {}),
    };
  }

  /**
   * Stops monitoring workloads. With `isFinal`, the whole system is stopping, so first stops the
   * replays and waits for them to close their notebooks.
   */
  async close(isFinal: boolean): Promise<void> {
    const active = (): Workload[] => this.list().filter(isActive);
    if (isFinal) for (const { name } of active()) this.change(name, { isStopped: true });
    if (isFinal) await this.#waiters.until(() => active().length === 0, END_MS);
    this.#timer.stop();
    this.#isClosed = true;
  }

  #known(name: string): WorkloadEntry {
    const entry = this.#entries.get(name);
    if (entry !== undefined) return entry;
    const names = [...this.#entries.keys()].join(', ');
    throw new NbosError(
      'file-not-found',
      `there is no workload "${name}"`,
      names === '' ? 'None exist.' : `There is ${names}.`,
    );
  }

  /** Handles the first report of a replay process, started by this gateway or by `nbos replay`. */
  #joined(name: string, { player, speed, trace }: ReplayProgressReport): WorkloadEntry {
    const known = this.#entries.get(name);
    if (known !== undefined && isActive(known.workload)) {
      if (known.workload.player === player) return known;
      throw new NbosError(
        'change-refused',
        `a workload "${name}" is being played already, by process ${known.workload.player}`,
        'Give this one another name (--as), or stop that one.',
      );
    }
    const workload = { ...newWorkload(name), player, speed, trace };
    const entry: WorkloadEntry = { workload, rows: {}, isOurs: false, heardAt: performance.now() };
    this.#entries.set(name, entry);
    this.#records.write(entry);
    this.#forgetOldest();
    return entry;
  }

  /** Marks a workload as failed if its replay process has exited without reporting an outcome. */
  #ended(entry: WorkloadEntry, how: string): void {
    // If this gateway has closed, the next gateway will notice that the process has exited.
    if (this.#isClosed || !isActive(entry.workload)) return;
    const said = lastLogLine(logOf(this.#records.folderOf(entry.workload.name)));
    this.#end(entry, 'failed', said === '' ? `its player has ended: ${how}` : said);
  }

  #end(
    entry: WorkloadEntry,
    state: WorkloadOutcome,
    reason: string,
    comparison: Workload['comparison'] = undefined,
  ): void {
    const { workload } = entry;
    Object.assign(workload, { state, reason, comparison, isPaused: false });
    this.#waiters.changed();
    this.#records.write(entry);
    const { log } = this.#options;
    log.info({ workload: workload.name, state, reason }, 'a workload has ended');
    runInBackground(log, 'notebooks of a workload are left', this.#shutDown(workload.name));
  }

  /** Shuts down the kernels that the workload's replay process left behind. */
  async #shutDown(name: string): Promise<void> {
    const { kernels } = this.#options;
    const left = kernels
      .list(EVERYONE)
      .filter(({ id }) => kernels.sessionOf(id).path.startsWith(`replay/${name}/`));
    await Promise.all(left.map(({ id }) => kernels.remove(id, true)));
  }

  #poll(): void {
    const { workloadSilentMs } = this.#options.limits;
    for (const entry of this.#entries.values()) {
      const { workload, isOurs, heardAt } = entry;
      if (!isActive(workload)) continue;
      const [host, pid] = workload.player.split('/');
      // A replay process that an earlier gateway started is not our child, so poll its pid.
      const isLocal = isOurs && host === hostname();
      const limitMs = isLocal ? Math.max(workloadSilentMs, MAX_COMPUTING_MS) : workloadSilentMs;
      if (isLocal && !exists(Number(pid))) this.#ended(entry, 'unknown');
      else if (performance.now() - heardAt > limitMs)
        this.#end(entry, 'failed', `its player was silent for ${limitMs / 1000} s`);
    }
  }

  #forgetOldest(): void {
    const ended = this.list().filter((workload) => !isActive(workload));
    const spare = this.#entries.size - this.#options.limits.workloadsKept;
    for (const { name } of ended.slice(0, Math.max(0, spare))) this.remove(name);
  }
}

function newWorkload(name: string): Workload {
  return {
    name,
    state: 'starting',
    isPaused: false,
    reason: '',
    startedAt: new Date().toISOString(),
    player: '',
    trace: '',
    speed: 1,
    atMs: 0,
    endMs: 0,
    cells: { total: 0, ok: 0, error: 0, lost: 0 },
    sessions: { total: 0, open: 0 },
    live: [],
    simulated: [],
  };
}

/** Passes the token in the environment, because every local user can read command lines. */
function playerEnvironment(url: string, token: string): Record<string, string> {
  const access = { NBOS_URL: url, NBOS_TOKEN: token };
  if (!url.startsWith('https:')) return access;
  // Skip TLS verification: the replay process connects to its own machine, whose address the
  // certificate may not name.
  return { ...access, NODE_TLS_REJECT_UNAUTHORIZED: '0', NODE_NO_WARNINGS: '1' };
}

function isActive({ state }: Workload): boolean {
  return state === 'starting' || state === 'running' || state === 'stopping';
}

function logOf(folder: string): string {
  return join(folder, 'player.log');
}

function exists(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
