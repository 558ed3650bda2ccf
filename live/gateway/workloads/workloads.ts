import { mkdirSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { inBackground } from '../../background.ts';
import type {
  ChangeWorkload,
  Outcome,
  PlayerOrders,
  PlayerReport,
  StartWorkload,
  Workload,
} from '../../workload-types.ts';
import type { KernelService } from '../kernels/service.ts';
import { Waiters } from '../waiters.ts';
import type { WorkloadLimits } from './limits.ts';
import { lastWords, type Program } from './program.ts';
import type { Traces } from './traces.ts';
import { type Entry, Records } from './workload-list.ts';

const LOOK_MS = 1_000;
/** How long players may take to close their notebooks when the whole system ends. */
const END_MS = 10_000;
const EVERYONE = { id: '', admin: true };

export interface WorkloadsOptions {
  /** of the list, and of what workloads leave */
  folder: string;
  program: Program;
  traces: Traces;
  kernels: Pick<KernelService, 'list' | 'remove' | 'sessionOf'>;
  /** host on which a kernel ran last; '' for none */
  hostOf: (kernel: string) => string;
  /** what a simulation of this system needs */
  system: NonNullable<PlayerOrders['system']>;
  /** where players find this gateway, and an admin's token */
  address: () => readonly [url: string, token: string];
  limits: WorkloadLimits;
  log: Logger;
}

/**
 * Traces that are played on this system as its users would. Each is played by a process of its own,
 * which reports every second and reads in the answer what is wanted. So it goes on while the
 * gateway is away, and is known again when it reports to the next one.
 */
export class Workloads {
  readonly traces: Traces;
  readonly #options: WorkloadsOptions;
  readonly #records: Records;
  readonly #entries = new Map<string, Entry>();
  readonly #waiters = new Waiters();
  readonly #timer: NodeJS.Timeout;
  #isClosed = false;

  constructor(options: WorkloadsOptions) {
    this.#options = options;
    this.traces = options.traces;
    this.#records = new Records(options.folder, options.log);
    for (const entry of this.#records.all()) {
      // Those of a workload that goes on are old: its player sends all again.
      if (isActive(entry.workload)) entry.rows = {};
      this.#entries.set(entry.workload.name, entry);
    }
    this.#timer = setInterval(() => this.#look(), LOOK_MS);
    this.#timer.unref();
  }

  /** Without what charts need. */
  list(): Workload[] {
    const all = [...this.#entries.values()];
    return all.map(({ workload }) => ({ ...workload, live: [], simulated: [] }));
  }

  /** With the rows of its sessions. */
  get(name: string): Workload {
    const { workload, rows } = this.#known(name);
    return { ...workload, rows };
  }

  /** Starts a player. @throws NbosError change-refused, file-not-found */
  async start({ name, trace, speed, oversize = 'error' }: StartWorkload): Promise<Workload> {
    const path = await this.traces.pathOf(trace);
    if (this.#entries.has(name))
      throw new NbosError(
        'change-refused',
        `there is a workload "${name}"`,
        'Give this one another name, or delete that one.',
      );
    const workload = { ...newWorkload(name), trace, speed };
    const entry: Entry = { workload, rows: {}, isOurs: true, heardAt: performance.now() };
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

  /** Its player hears of it with its next report. */
  change(name: string, { speed, isPaused, isStopped }: ChangeWorkload): Workload {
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

  /** @throws NbosError change-refused for one that runs */
  remove(name: string): void {
    if (isActive(this.#known(name).workload))
      throw new NbosError('change-refused', `${name} is being played`, 'Stop it before.');
    this.#entries.delete(name);
    this.#records.remove(name);
  }

  /** @throws NbosError change-refused for a player that does not play this workload (any more) */
  report(name: string, report: PlayerReport): PlayerOrders {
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

  /** With `isFinal` the whole system ends: players close their notebooks before. */
  async close(isFinal: boolean): Promise<void> {
    const active = (): Workload[] => this.list().filter(isActive);
    if (isFinal) for (const { name } of active()) this.change(name, { isStopped: true });
    if (isFinal) await this.#waiters.until(() => active().length === 0, END_MS);
    clearInterval(this.#timer);
    this.#isClosed = true;
  }

  #known(name: string): Entry {
    const entry = this.#entries.get(name);
    if (entry !== undefined) return entry;
    const names = [...this.#entries.keys()].join(', ');
    throw new NbosError(
      'file-not-found',
      `there is no workload "${name}"`,
      names === '' ? 'There is none at all.' : `There is ${names}.`,
    );
  }

  /** A player asks for a name: one that this gateway has started, or one of `nbos replay`. */
  #joined(name: string, { player, speed, trace }: PlayerReport): Entry {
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
    const entry: Entry = { workload, rows: {}, isOurs: false, heardAt: performance.now() };
    this.#entries.set(name, entry);
    this.#records.write(entry);
    this.#forgetOldest();
    return entry;
  }

  /** A player's process is gone; it may have said so itself. */
  #ended(entry: Entry, how: string): void {
    // After a close it is for the next gateway to find out.
    if (this.#isClosed || !isActive(entry.workload)) return;
    const said = lastWords(logOf(this.#records.folderOf(entry.workload.name)));
    this.#end(entry, 'failed', said === '' ? `its player has ended: ${how}` : said);
  }

  #end(
    entry: Entry,
    state: Outcome,
    reason: string,
    comparison: Workload['comparison'] = undefined,
  ): void {
    const { workload } = entry;
    Object.assign(workload, { state, reason, comparison, isPaused: false });
    this.#waiters.changed();
    this.#records.write(entry);
    const { log } = this.#options;
    log.info({ workload: workload.name, state, reason }, 'a workload has ended');
    inBackground(log, 'notebooks of a workload are left', this.#shutDown(workload.name));
  }

  /** Notebooks that its player could not shut down itself. */
  async #shutDown(name: string): Promise<void> {
    const { kernels } = this.#options;
    const left = kernels
      .list(EVERYONE)
      .filter(({ id }) => kernels.sessionOf(id).path.startsWith(`replay/${name}/`));
    await Promise.all(left.map(({ id }) => kernels.remove(id, true)));
  }

  #look(): void {
    const { workloadSilentMs } = this.#options.limits;
    for (const entry of this.#entries.values()) {
      const { workload, isOurs, heardAt } = entry;
      if (!isActive(workload)) continue;
      const [host, pid] = workload.player.split('/');
      // Of a player that an earlier gateway has started nobody hears how it ends.
      if (isOurs && host === hostname() && !exists(Number(pid))) this.#ended(entry, 'unknown');
      else if (performance.now() - heardAt > workloadSilentMs)
        this.#end(entry, 'failed', `its player was silent for ${workloadSilentMs / 1000} s`);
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

/** The token is in no command line: those can be read by every user of the machine. */
function playerEnvironment(url: string, token: string): Record<string, string> {
  const access = { NBOS_URL: url, NBOS_TOKEN: token };
  if (!url.startsWith('https:')) return access;
  // The certificate names the system as users know it, and the player speaks to its own machine.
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
