import { pino } from 'pino';
import * as assert from 'uvu/assert';
import { chooseAutoPolicy } from '../../../../../core/auto-policy.ts';
import { NbosError } from '../../../../../core/errors.ts';
import { batchFcfsPolicy } from '../../../../../core/policies/batch-fcfs.ts';
import { lcpPolicy } from '../../../../../core/policies/lcp.ts';
import { reservationPolicy } from '../../../../../core/policies/reservation.ts';
import type { ControlPlane } from '../../../../../live/gateway/control/control-plane.ts';
import { kernelDependsOnHost } from '../../../../../live/gateway/control/hosts/host-shortage.ts';
import { SpareHostProvisioner } from '../../../../../live/gateway/control/hosts/spare-host-provisioner.ts';
import type { LiveKernel } from '../../../../../live/gateway/control/kernels/kernel.ts';
import { needsFreshStart } from '../../../../../live/gateway/control/kernels/reopen-closed-kernels.ts';
import { shutdownStateName } from '../../../../../live/protocol/log/entries.ts';
import { SuspensionsServe } from '../../../../support/suspensions-serve.ts';
import {
  controlPlaneOver,
  fileInMemory,
  type KitOptions,
  locateNowhere,
  pause,
  storedList,
  USER,
} from '../control-plane-kit.ts';
import { FakeAgents } from '../fake-agents.ts';
import { CLOUD_FAULTS, CLOUD_LIMITS, FakeCloud } from '../fake-cloud.ts';
import { disagreements, isMisbooked } from './agreement.ts';
import { Notebook } from './notebook.ts';
import { Sweep } from './sweep.ts';

const STEPS = 40;
const MAX_HISTORY = 100_000;
const PATHS = ['/a.ipynb', '/b.ipynb', '/c.ipynb'];
/** More than there are hosts, so that cells must give way. */
const CROWD = [...PATHS, '/d.ipynb', '/e.ipynb', '/f.ipynb'];
const HEARTBEAT_MS = 250;
/** Gateways take their numbers from the clock, and no two start in the same moment. */
const GATEWAY_START_MS = 20;
const SECOND = { minutes: 1 / 60, days: 1 / 86_400 };
const LIMITS = {
  beatMs: HEARTBEAT_MS,
  suspectMs: 600,
  patienceLeastMs: 900,
  recoveryMs: 500,
  majorityMs: 1_000,
  startMs: 3_000,
  hostsMs: 2_000,
  saveMs: 1_000,
  sleepAgainMs: 1_000,
  archiveAgainMs: 1_000,
  unsteadyWaitMs: 0,
};
const IDLE_LIMITS = {
  standbyWarmMin: 0.5 * SECOND.minutes,
  hibernateAfterMin: SECOND.minutes,
  forgetAfterDays: 2 * SECOND.days,
};

const SCALING = { bufferHosts: 0, scaleIntervalMs: 200, scaleInHoldMs: 600 };

const KINDS: readonly (KitOptions & { name: string })[] = [
  { name: 'notebookos' },
  {
    name: 'hosts that come and go',
    config: { minHosts: 2, ...SCALING },
    provisioner: (hosts) => new SpareHostProvisioner(hosts),
  },
  { name: 'reservation', policy: reservationPolicy },
  { name: 'batch-fcfs', policy: batchFcfsPolicy },
  { name: 'lcp', policy: lcpPolicy },
  { name: 'fair turns', config: { queueOrder: 'fair', timeSliceMs: 100, parkMs: 0, unparkMs: 0 } },
];

const NEW_SITE: (typeof KINDS)[number] = {
  name: 'a new site',
  policy: chooseAutoPolicy({ fixed: true }),
  // A life lasts seconds, so turns and their costs are shortened with it.
  config: { timeSliceMs: 100, parkMs: 0, unparkMs: 0, parkGbPerS: 1_000, unparkGbPerS: 1_000 },
};
/** Kernels of a new site hibernate for memory, and after `keepAwakeDays`. */
const NEW_IDLE_LIMITS = { keepAwakeDays: 3 * SECOND.days, forgetAfterDays: 4 * SECOND.days };
const OUTAGE_WAIT_MS = 20_000;
const RAM_MB = 32_000;

/** Numbers from 0 to below `n`, the same for the same seed. */
function drawsOf(seed: number): (n: number) => number {
  let state = (seed * 0x9e3779b9) >>> 0;
  return (n) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return ((t ^ (t >>> 14)) >>> 0) % n;
  };
}

/** What a life has besides notebooks. Without it, a seed draws what it always has. */
export type Extra =
  | 'jobs'
  | 'full disks'
  | 'joining hosts'
  | 'a failing cloud'
  | 'outages'
  | 'closed ports'
  | 'a removed host';
/** A new site with real GPUs, or one of the KINDS with a timer for hibernation and no outage wait. */
export type Site = 'new' | 'old';
type About = { kernel?: string; member?: number };
type Action = (notebook: Notebook) => unknown;

/**
 * One random life of three notebooks on a gateway whose hosts, store and process fail. Each seed
 * leaves some kinds of action out, so that the others meet more often.
 */
export class Swarm {
  readonly agents: FakeAgents;
  /** what was done and when, for the message of a failure */
  readonly history: string[] = [];
  #controlPlane: ControlPlane;
  readonly #draw: (n: number) => number;
  readonly #options: KitOptions;
  /** events that the scheduler has refused, and failed checks of its steps. A gateway only logs them. */
  readonly #refusals: string[] = [];
  readonly #actions: [string, Action][];
  /** every notebook that has had a kernel, the newest of each path last */
  readonly #notebooks: Notebook[] = [];
  readonly #down = new Set<string>();
  readonly #deleted = new Set<string>();
  /** deleted under a gateway that ended, maybe before a host could purge them: `nbos gc` does */
  #forGc = new Set<string>();
  #drained = '';
  #kernels = 0;
  #gateways = 1;
  #reboots = 0;
  readonly #happened = new Set<string>();
  readonly #sweep: Sweep | undefined;
  readonly #site: Site;
  /** the site's own hosts that have joined so far */
  readonly #joined: string[];
  readonly #cloud: FakeCloud | undefined;
  /** whether the site gains hosts, so that its kernels have one replica or three */
  readonly #grows: boolean;
  readonly #shrinks: boolean;

  constructor(seed: number, site: Site, extra?: Extra) {
    const draw = drawsOf(seed);
    const kind = site === 'new' ? NEW_SITE : KINDS[seed % KINDS.length]!;
    this.#site = site;
    this.#draw = draw;
    this.#grows = extra === 'joining hosts' || extra === 'a failing cloud';
    this.#shrinks = extra === 'a removed host';
    const sizes = this.#shrinks ? [3, 3, 4] : this.#grows ? [3, 4, 5] : [1, 2, 2, 3, 4, 4];
    const hosts = kind.provisioner ? 4 : sizes[draw(sizes.length)]!;
    this.agents = new FakeAgents(hosts, HEARTBEAT_MS);
    this.#joined = this.agents.hosts.slice(
      0,
      this.#grows ? 1 + draw(Math.min(3, hosts - 1)) : hosts,
    );
    this.#cloud =
      extra === 'a failing cloud' ? new FakeCloud(this.agents, this.#joined) : undefined;
    // Reservations would leave no room for all notebooks and a fork.
    if (kind.policy === reservationPolicy && hosts < 3) this.agents.gpus = 8;
    const replicas = (site === 'old' && kind.policy !== undefined) || hosts < 3 ? 1 : 3;
    const limits = {
      ...(site === 'old' && { keepAwakeDays: 0, outageWaitMs: 0 }),
      ...LIMITS,
      ...(this.#cloud && CLOUD_LIMITS),
      ...(extra === 'outages' && { outageWaitMs: OUTAGE_WAIT_MS }),
      ...(draw(3) > 0 ? { new: NEW_IDLE_LIMITS, old: IDLE_LIMITS }[site] : {}),
      gpusPerUser: draw(4) === 0 ? 2 : 0,
      keepDeletedDays: draw(4) === 0 ? 3 * SECOND.days : 7,
    };
    this.#options = {
      ...(site === 'old' && { takeGpus: 'always' }),
      ...kind,
      config: {
        ...kind.config,
        replicas,
        gpusPerHost: extra === 'joining hosts' ? 0 : this.agents.gpus,
        ...(this.#cloud && { ...SCALING, minHosts: this.#joined.length + draw(2) }),
      },
      known: this.#joined,
      ...(this.#cloud && { provisioner: this.#cloud.provisioner }),
      limits,
      files: { archived: storedList(), homes: fileInMemory() },
      locate: locateNowhere,
      log: pino(
        { level: process.env['NBOS_LOG'] ?? 'error' },
        { write: (line) => this.#logged(line) },
      ),
      witness: ({ drains, table, loop }) => {
        const serving = new SuspensionsServe();
        drains.recall(this.#drained ? [this.#drained] : []);
        for (const id of this.#deleted) table.markRemoved(id);
        return {
          observers: [(event, effects) => serving.after(loop.core.state, event, effects)],
          removed: (id) => void this.#deleted.add(id),
        };
      },
    };
    this.agents.isOld = site === 'old' && !this.#isSingle && draw(8) === 0;
    this.agents.hasStore = this.#isPerCell || draw(2) === 0;
    this.agents.savesAlone = !this.#isPerCell && draw(4) > 0;
    this.agents.startMs = [1, 1, 40, 300][draw(4)]!;
    this.agents.saveMs = [1, 40, 300][draw(3)]!;
    this.#sweep = extra === 'jobs' ? new Sweep(this.agents, draw) : undefined;
    this.#actions = this.#chooseActions();
    if (site === 'new') this.#equipHosts();
    if (extra === 'full disks')
      for (const max of [1, 8]) this.#actions.push(['fill a disk', () => this.#fillDisk(max)]);
    if (extra === 'closed ports') this.#actions.push(['close a port', () => this.#closePort()]);
    if (extra === 'outages')
      for (const isInterrupted of [false, true])
        this.#actions.push(['cut a training off', () => this.#cutTrainingOff(isInterrupted)]);
    if (this.#shrinks) this.#actions.push(['remove a host', () => this.#removeHost()]);
    if (this.#grows) this.#actions.push(...this.#growthActions());
    this.history.push(
      `${kind.name} ${JSON.stringify({ hosts, store: this.agents.hasStore, limits })}`,
    );
    this.#controlPlane = controlPlaneOver(this.agents, this.#options);
    this.#sweep?.open(this.#controlPlane);
    this.agents.connect(this.#controlPlane, this.#joined);
    this.#delayProposals();
  }

  #growthActions(): [string, Action][] {
    const cloud = this.#cloud;
    if (cloud === undefined) {
      const joins: [string, Action] = ['join a host', () => this.#joinHost()];
      const fills: [string, Action] = ['fill a disk', () => this.#fillDisk(4)];
      return [joins, joins, ...(this.#draw(4) === 0 ? [fills] : [])];
    }
    const fails = (): void => {
      cloud.fault = CLOUD_FAULTS[this.#draw(CLOUD_FAULTS.length + 1)];
      cloud.bootMs = [10, 100, 1_500][this.#draw(3)]!;
      this.history.push(`  ${cloud.fault ?? 'the cloud works'}`);
    };
    fails();
    return [
      ['change the cloud', fails],
      ['end all cells', () => this.#endCells()],
    ];
  }

  async #endCells(): Promise<void> {
    for (const { kernel } of this.#inState('open'))
      await this.#controlPlane.kernels.interrupt(kernel);
    await pause(this.#draw(2_000));
  }

  /** Returns when an idle kernel has begun to grow, so that the next action meets that. */
  async #joinHost(): Promise<void> {
    const host = this.agents.hosts[this.#joined.length];
    if (host === undefined) return;
    await this.#endCells();
    this.#joined.push(host);
    this.agents.hello(host);
    const isGrowing = ({ meta, members }: LiveKernel): boolean =>
      meta.replicas === 3 && [...members.values()].filter(({ joined }) => joined).length < 3;
    const { table, waiters } = this.#controlPlane;
    if (!(await waiters.until(() => [...table].some(isGrowing), 1_500))) return;
    this.history.push('  a kernel grows');
    await pause(this.#draw(100));
  }

  /** Takes one host out for good as soon as no kernel needs it, and lets kernels begin to shrink. */
  async #removeHost(): Promise<void> {
    const { hosts, table } = this.#controlPlane;
    const host = this.#joined[this.#draw(this.#joined.length)]!;
    if (this.#joined.length < this.agents.hosts.length || this.#down.size > 0) return;
    await this.#endCells();
    if ([...table].some((kernel) => kernelDependsOnHost(hosts, kernel, host))) return;
    this.history.push(`  ${host} is removed`);
    this.#joined.splice(this.#joined.indexOf(host), 1);
    this.agents.destroy(host);
    hosts.revoke(host);
    await pause(this.#draw(2_500));
  }

  /** The hosts that have an agent, even if they are away. */
  get #existing(): string[] {
    return this.agents.hosts.filter(
      (host) => this.#joined.includes(host) || this.#cloud?.rented.get(host)?.hasAgent,
    );
  }

  /** Unequal GPUs, models that do not all fit, and RAM that other programs take and give back. */
  #equipHosts(): void {
    const { agents } = this;
    const oneOf = (...values: number[]): number => values[this.#draw(values.length)]!;
    const sizes = agents.hosts.map((host): [string, number[]] => [
      host,
      [oneOf(8_000, 24_000), oneOf(8_000, 12_000)],
    ]);
    // The first host has a GPU for the cells that ask for a size, and later ones may be larger.
    if (this.#grows)
      for (const [host, own] of sizes)
        if (host === 'h1') own[1] = 12_000;
        else if (!this.#cloud && this.#draw(2) === 0) own.push(48_000);
    const machine = {
      sizesMb: Object.fromEntries(sizes),
      parkableMb: oneOf(0, 8_000, 30_000, 90_000),
    };
    agents.installGpus({ ...machine, drawModelMb: () => oneOf(600, 600, 3_000, 7_000, 11_000) });
    const memory = { totalMb: RAM_MB, otherMb: 0, processMb: 1_000 };
    agents.memory = memory;
    this.#actions.push(['take or free RAM', () => (memory.otherMb = oneOf(0, 0.8, 0.9) * RAM_MB)]);
    this.history.push(JSON.stringify(machine));
  }

  /** A kernel's log may be on one host only. */
  get #isSingle(): boolean {
    return this.#options.config!.replicas === 1 || this.#grows || this.#shrinks;
  }

  get #isPerCell(): boolean {
    return (this.#options.policy?.container ?? 'session') !== 'session';
  }

  #chooseActions(): [string, Action][] {
    const draw = this.#draw;
    const always: [string, Action][] = [
      ['wait a moment', () => pause(draw(60))],
      ['wait', () => pause(draw(draw(3) === 0 ? 3_000 : 400))],
      ['heal', () => this.#heal()],
    ];
    const cells = Array.from({ length: 4 }, (): [string, Action] => [
      'run',
      (notebook) => this.#run(notebook),
    ]);
    const some: Record<string, Action> = {
      interrupt: ({ kernel, state }) =>
        state === 'open' && this.#controlPlane.kernels.interrupt(kernel),
      'run all': (notebook) => this.#runAll(notebook),
      'kill the process': ({ kernel }) => this.agents.die(kernel),
      'replace the gateway': () => this.#replaceGateway(),
      reboot: () => this.#replaceGateway(true),
      'lose a host': () => this.#loseHost(1),
      'lose a majority': () => this.#loseHost(this.#isSingle && !this.#grows ? 1 : 2),
      'move every cell': () => Object.assign(this.#controlPlane, { moveEveryCell: draw(2) === 0 }),
      reconnect: (notebook) => this.#reconnect(notebook),
      restart: (notebook) => this.#restart(notebook),
      hibernate: (notebook) => this.#hibernate(notebook),
      'shut down': (notebook) => this.#shutDown(notebook, draw(4) === 0),
      undo: (notebook) => notebook.state === 'open' && notebook.spoilAndUndo(),
      fork: (notebook) => this.#fork(notebook),
      rename: (notebook) => this.#rename(notebook),
      'store fails': () => {
        const fails = this.agents.hasStore && this.agents.storeSays === undefined;
        this.agents.storeSays = fails ? new NbosError('store-unreachable', 'no answer') : undefined;
      },
      'store forgets': () => this.#storeForgets(),
    };
    if (this.#options.provisioner !== undefined || this.#grows) some['drain'] = () => this.#drain();
    if (this.#sweep) some['break a host'] = () => this.#breakHost();
    always.push(...(this.#sweep?.actions() ?? []));
    return [...always, ...cells, ...Object.entries(some).filter(() => draw(5) < 3)];
  }

  /**
   * Some entries are on their way for so long that later gateways are there when they commit. A log
   * on one host commits at once.
   */
  #delayProposals(): void {
    const request = this.agents.request.bind(this.agents);
    this.agents.request = async (host, asked) => {
      // Requests that follow each other without end would keep virtual time from passing.
      if (this.history.length > MAX_HISTORY) {
        this.#refusals.push(`the gateway asks without end: ${this.history.slice(-4)}`);
        await new Promise(() => undefined);
      }
      const [gateways, reboots] = [this.#gateways, this.#reboots];
      if (asked.t === 'propose' && this.#draw(8) === 0) await pause(this.#draw(300));
      if (this.#grows && ['start-replica', 'change-members'].includes(asked.t))
        await pause(this.#draw(40));
      // After a reboot, a late START would count as a cell that may have begun on a booting host.
      const isStart = asked.t === 'propose' && asked.entries.some(({ type }) => type === 'start');
      if ((this.#isSingle && this.#gateways > gateways) || (isStart && this.#reboots > reboots))
        throw new NbosError('link-lost', 'closed');
      const { member = '', kernel = 'meta' in asked ? asked.meta.kernel : '' } = asked as About;
      this.history.push(
        `${performance.now()}     ${host} ${asked.t} ${kernel.startsWith('00000000') ? kernel.slice(-3) : ''} ${member}`,
      );
      return request(host, asked);
    };
  }

  async live(): Promise<void> {
    const paths = this.#isFairShare ? CROWD : PATHS;
    for (const path of paths) await this.#open(path);
    if (this.#isFairShare) for (const each of this.#notebooks) each.run(this.#hinted('hang'));
    for (let step = 0; step < STEPS; step++) {
      const path = paths[this.#draw(paths.length)]!;
      const [name, act] = this.#actions[this.#draw(this.#actions.length)]!;
      const notebook = this.#newest(path);
      this.history.push(`${performance.now()} ${name} ${path} ${notebook?.state}`);
      this.#happened.add(name);
      if (notebook?.state === 'open' || (notebook !== undefined && name !== 'run'))
        await act(notebook);
      else await this.#open(path);
      this.#check();
    }
    await this.#finish();
  }

  /** The kernels as the gateway has them now. */
  describe(): string[] {
    const kernels = [...this.#controlPlane.table].map((kernel) => {
      const { id, state, life, cells, members } = kernel;
      const { lastFailure } = kernel.life;
      const open = [...cells.values()].map((cell) => cell.state);
      const replicas = [...members.values()].map(({ position, ...member }) => member);
      const booked = this.#controlPlane.loop.core.state.sessions[kernel.session]?.replicas;
      return JSON.stringify({ id, state, life, lastFailure, open, replicas, booked });
    });
    return [...kernels, ...(this.#sweep?.describe() ?? [])];
  }

  close(): void {
    this.#sweep?.close();
    this.#controlPlane.close();
    this.agents.close();
  }

  #newest(path: string): Notebook | undefined {
    return this.#notebooks.findLast((each) => each.path === path);
  }

  #inState(state: Notebook['state']): Notebook[] {
    return this.#notebooks.filter((each) => each.state === state);
  }

  #kernelOf({ kernel }: Notebook): LiveKernel {
    const known = this.#controlPlane.table.get(kernel);
    assert.ok(known, `the gateway does not know kernel ${kernel}`);
    return known;
  }

  async #open(path: string): Promise<void> {
    const controlPlane = this.#controlPlane;
    const wished = `00000000-0000-0000-0000-${String(++this.#kernels).padStart(12, '0')}`;
    const request = { spec: 'python3', user: USER, path, name: '', type: 'notebook', id: path };
    const former = this.#newest(path);
    const retained = former?.state === 'retained' ? this.#kernelOf(former) : undefined;
    const isFree = retained?.lostQuorum === false;
    const startsEmpty = retained !== undefined && needsFreshStart(retained);
    const removedAt = retained?.meta.removedAt ?? 0;
    const model = await controlPlane.kernels
      .create({ ...request, env: { KERNEL_ID: wished } })
      .catch((error) => assert.match(error.code, /^(quota|kernel-failed)$/, error.stack));
    if (model === undefined) return;
    const known = this.#notebooks.find(({ kernel }) => kernel === model.id);
    // The request waits while the kernel is saving, and the retention may end meanwhile.
    const keptMs = this.#options.limits!.keepDeletedDays! * 86_400_000;
    if (isFree && Date.now() < removedAt + keptMs)
      assert.ok(known, `${path} did not get its kernel back`);
    if (known !== undefined) {
      assert.is(known.state, 'retained');
      this.#notebooks.push(...this.#notebooks.splice(this.#notebooks.indexOf(known), 1));
      known.state = 'open';
      if (startsEmpty) known.startEmpty(this.#kernelOf(known).meta.shutdownState);
      known.attach(controlPlane);
      known.sendAgain();
      return;
    }
    const notebook = new Notebook(path, model.id, controlPlane);
    this.#notebooks.push(notebook);
    // Before its first cell, a per-cell kernel is nowhere but in its gateway.
    if (this.#kernelOf(notebook).isPerCell) notebook.run('print 1');
  }

  #run(notebook: Notebook): void {
    const set = `set v${notebook.cells.length}`;
    const codes = [set, set, set, 'print 3', 'fail', slowCode(this.#draw(30)), 'hang'];
    const code = codes[this.#draw(codes.length)]!;
    notebook.run(this.#isFairShare ? this.#hinted(code) : code);
  }

  /** Returns while the cells run, so that the next action meets them. */
  async #runAll(notebook: Notebook): Promise<void> {
    if (notebook.state !== 'open') return;
    const codes = Array.from({ length: 5 }, (_, at) => {
      const usual = [`set v${notebook.cells.length + at}`, 'print 2', `slow ${this.#draw(130)}`];
      return this.#draw(10) === 0 ? 'fail' : usual[this.#draw(usual.length)]!;
    });
    notebook.runAll(codes);
    await pause(this.#draw(60));
  }

  get #isFairShare(): boolean {
    return this.#site === 'new' || this.#options.config?.queueOrder === 'fair';
  }

  #hinted(code: string): string {
    if (this.#grows && this.#draw(6) === 0) return `# nbos: type=12GB\n# reaches 1 cards\n${code}`;
    // Most cells of a new site ask for nothing, and get a share of a GPU if they need one.
    if (this.#site === 'new' && this.#draw(3) > 0)
      return this.#draw(4) === 0 ? code : `# reaches 1 cards\n${code}`;
    const hints = ['gpus=2', 'gpus=2', 'gpus=1', 'gpus=2 background', 'gpus=2\n# unparkable'];
    return `# nbos: ${hints[this.#draw(hints.length)]}\n${code}`;
  }

  #reconnect(notebook: Notebook): void {
    if (notebook.state !== 'open') return;
    notebook.client.attachment!.detach();
    notebook.attach(this.#controlPlane);
  }

  /** Nobody is connected either, so that the kernel may be archived before its user returns. */
  async #hibernate(notebook: Notebook): Promise<void> {
    if (notebook.state !== 'open') return;
    try {
      this.#controlPlane.lifecycle
        .hibernate(this.#kernelOf(notebook), false)
        .catch(() => undefined);
    } catch (error) {
      assert.is((error as NbosError).code, 'change-refused');
      return;
    }
    if (this.#draw(2) === 0) return;
    notebook.client.attachment!.detach();
    await pause(this.#draw(4_500));
    notebook.attach(this.#controlPlane);
  }

  #restart(notebook: Notebook): void {
    if (notebook.state !== 'open') return;
    const before = notebook.acknowledged();
    notebook.excuse();
    this.#controlPlane.kernels.restart(notebook.kernel).then(
      ({ execution_state: state }) => {
        if (state === 'restarting') return;
        for (const name of before) notebook.removed.add(name);
      },
      () => undefined,
    );
  }

  /** A fork has all acknowledged variables. One that fails leaves no kernel behind. */
  async #fork(notebook: Notebook): Promise<void> {
    if (notebook.state !== 'open') return;
    const { table, kernels, fork } = this.#controlPlane;
    const wanted = notebook.acknowledged();
    const forking = fork(this.#kernelOf(notebook), USER, { name: 'fork.ipynb' }).catch((error) =>
      assert.instance(error, NbosError, error.stack),
    );
    await pause(this.#draw(50));
    if (this.#happened.has('lose a host')) this.#loseHost(1);
    await Promise.race([forking, pause(2_000)]);
    this.#heal();
    this.agents.storeSays = undefined;
    const made = await forking;
    if (made !== undefined) {
      this.history.push('  forked');
      const { units } = this.agents.groups.get(made.kernel)!.log;
      if (!this.#mayLoseVariables)
        assert.equal(
          wanted.filter((name) => !units.has(name)),
          [],
          'a fork lacks variables',
        );
      await kernels.remove(made.kernel, true);
    }
    assert.not(
      [...table].some(
        ({ meta, isDeletedOrHandedOver: isOver }) => !isOver && meta.path === '/fork.ipynb',
      ),
    );
  }

  #rename({ kernel, path, state }: Notebook): void {
    if (state !== 'open') return;
    const fields = { path, name: `n${this.#draw(100)}`, type: 'notebook', id: path };
    this.#controlPlane.kernels.annotate(kernel, fields).catch(() => undefined);
  }

  async #shutDown(notebook: Notebook, isFinal: boolean): Promise<void> {
    if (notebook.state !== 'open') return;
    // A kernel that went on from the store after its only host was lost may have none left.
    const units = this.agents.groups.get(notebook.kernel)?.log.units;
    const hasVariables =
      notebook.acknowledged().some((name) => units?.has(name)) &&
      !this.#kernelOf(notebook).isPerCell;
    notebook.state = 'retained';
    const removed = this.#controlPlane.kernels.remove(notebook.kernel, isFinal);
    const isDeleted = this.#deleted.has(notebook.kernel);
    if (isFinal) assert.ok(isDeleted, 'a final shutdown deletes');
    else if (hasVariables) assert.not(isDeleted, 'a shutdown has deleted variables');
    await removed;
  }

  /** An operator takes one host out of service, or back into it. */
  #drain(): void {
    const { drains, hosts, provisioning } = this.#controlPlane;
    if (this.#drained === '') {
      this.#drained = this.#joined[this.#draw(this.#joined.length)]!;
      drains.begin(hosts.get(this.#drained)!);
      return;
    }
    const host = hosts.get(this.#drained)!;
    this.#drained = '';
    drains.end(host);
    provisioning.enable(host);
  }

  #loseHost(max: number): void {
    const { agents } = this;
    const hosts = this.#existing;
    while (this.#down.size < Math.min(max, hosts.length)) {
      const host = hosts[this.#draw(hosts.length)]!;
      if (this.#down.has(host)) continue;
      this.#down.add(host);
      this.history.push(`  ${host} is away`);
      if (this.#draw(2) === 0) agents.kill(host);
      else agents.cut(host, true);
    }
  }

  /** A cell outlasts a short outage of its host, unless its user gives it up meanwhile. */
  async #cutTrainingOff(isInterrupted: boolean): Promise<void> {
    const { agents } = this;
    const { table, hosts, kernels } = this.#controlPlane;
    const hostOf = ({ members, running }: LiveKernel): string =>
      members.get(running?.executor ?? 0)?.host ?? '';
    const trains = (kernel: LiveKernel): boolean =>
      kernel.running?.state === 'running' &&
      kernel.running.ticket > 0 &&
      kernel.running.interruptedAt === undefined &&
      kernel.running.submit.content.includes('hang') &&
      !kernel.restarting &&
      !kernel.isRetained &&
      hosts.isHeard(hostOf(kernel));
    // What earlier actions have ordered must not end the cell.
    await pause(1_500);
    const kernel = [...table].find(trains);
    if (kernel === undefined || this.#down.size > 0) return;
    const cell = kernel.running!;
    const host = hostOf(kernel);
    this.history.push(`  an outage of ${host} begins`);
    agents.cut(host, true);
    this.#down.add(host);
    await pause(this.#draw(isInterrupted ? 1_500 : OUTAGE_WAIT_MS - 2_000));
    if (isInterrupted) {
      await kernels.interrupt(kernel.id);
      this.#newest(kernel.meta.path)!.run('print 1');
      await pause(3_000);
      if (kernel.meta.replicas > 1) assert.is(cell.state, 'answered', 'the cell is given up');
      return;
    }
    this.#heal();
    await pause(1_500);
    assert.is(cell.state, 'running', 'the cell goes on after the outage');
  }

  /** Sometimes waits until the gateway has set the host apart. */
  async #closePort(): Promise<void> {
    const { closedPorts, hosts } = this.agents;
    closedPorts.add(hosts[this.#draw(hosts.length)]!);
    this.history.push(`  closed: ${[...closedPorts]}`);
    await pause(this.#draw(2) * this.#draw(5_000));
  }

  /** The host answers, but starts no process until it is healed. */
  #breakHost(): void {
    const { broken, hosts } = this.agents;
    broken.add(hosts[this.#draw(hosts.length)]!);
  }

  /** A host's disk becomes full after fewer than `most` writes, until the host is healed. */
  #fillDisk(max: number): void {
    const { writesLeft, hosts } = this.agents;
    if (writesLeft.size === 0) writesLeft.set(hosts[this.#draw(hosts.length)]!, this.#draw(max));
    this.history.push(`  writes left: ${[...writesLeft]}`);
  }

  #heal(): void {
    this.agents.freeDisks();
    this.agents.closedPorts.clear();
    if (this.agents.broken.size > 0) this.agents.mend();
    for (const host of this.#down) {
      this.agents.cut(host, false);
      if (this.#existing.includes(host)) this.agents.hello(host);
    }
    this.#down.clear();
  }

  /** Nothing can save a kernel that has left its hosts. */
  #storeForgets(): void {
    this.agents.saved.clear();
    for (const notebook of this.#notebooks) {
      const kernel = this.#controlPlane.table.get(notebook.kernel);
      const isListed = this.#options
        .files!.archived!.read()!
        .kernels.some(({ meta }) => meta.kernel === notebook.kernel);
      if (kernel !== undefined && isListed) notebook.excuse();
    }
  }

  /** With `isReboot` the hosts lose power too, and all come back with their disks, in any order. */
  async #replaceGateway(isReboot = false): Promise<void> {
    // The next gateway would not know of a kernel whose hosts are all away.
    const isAway = ({ kernel }: Notebook): boolean => {
      const members = this.agents.logsOf(kernel).flatMap((log) => [...log.members.values()]);
      return members.length > 0 && members.every(({ host }) => this.#down.has(host));
    };
    if (isReboot || this.#isSingle || this.#down.size > 1 || this.#notebooks.some(isAway))
      this.#heal();
    const before = this.#controlPlane;
    // Before a host has its log, a kernel ends with its gateway.
    const isNowhere = ({ kernel }: Notebook): boolean => {
      const { isArchived, life } = before.table.get(kernel) ?? {};
      return !isArchived && (this.agents.logsOf(kernel).length === 0 || !!life?.beginsEmpty);
    };
    if (this.#inState('open').some(isNowhere)) return;
    this.#sweep?.stop();
    before.close();
    const { agents } = this;
    const late = isReboot ? this.#existing.filter(() => this.#draw(2) === 0) : [];
    const early = (): string[] =>
      this.#existing.filter((host) => !this.#down.has(host) && !late.includes(host));
    if (isReboot) {
      this.#reboots++;
      agents.powerOff();
      for (const host of early()) agents.boot(host);
    }
    await pause(GATEWAY_START_MS);
    this.#forGc = new Set(this.#deleted);
    const controlPlane = controlPlaneOver(this.agents, this.#options);
    this.#controlPlane = controlPlane;
    this.#gateways++;
    if (this.#sweep) this.history.push(`  ${this.#sweep.open(controlPlane)}`);
    agents.connect(controlPlane, early());
    const attached = new Set<Notebook>();
    while (late.length > 0) {
      await pause(this.#draw(2_000));
      for (const notebook of this.#inState('open')) {
        const kernel = controlPlane.table.get(notebook.kernel);
        if (!kernel?.life.isUnreported || kernel.isRetained || attached.has(notebook)) continue;
        attached.add(notebook);
        notebook.attach(controlPlane);
        notebook.sendAgain();
      }
      const host = late.splice(this.#draw(late.length), 1)[0]!;
      this.history.push(`${performance.now()}   ${host} has booted`);
      if (this.#existing.includes(host)) agents.hello(host);
    }
    await controlPlane.recovery.done;
    if (isReboot) await pause(1);
    for (const notebook of this.#notebooks) {
      const { kernel } = notebook;
      const isKnown = (): boolean => this.#deleted.has(kernel) || !!controlPlane.table.get(kernel);
      await this.#until(isKnown, `kernel ${kernel} is known`);
      // A shutdown or reopening that no majority had taken is lost with its gateway.
      const isRetained = controlPlane.table.get(kernel)?.isRetained ?? true;
      if (notebook.state === 'retained' && !isRetained) await controlPlane.kernels.remove(kernel);
      else if (notebook.state === 'open' && isRetained) notebook.state = 'retained';
      if (notebook.state !== 'open' || attached.has(notebook)) continue;
      notebook.attach(controlPlane);
      notebook.sendAgain();
    }
  }

  async #until(holds: () => boolean, what: string, hasWaitedForPlan = false): Promise<void> {
    for (let waitMs = 5; !holds(); waitMs = Math.ceil(waitMs * 1.3)) {
      if (waitMs >= 30_000) {
        const plannedMs = hasWaitedForPlan ? 0 : this.#plannedWaitMs;
        assert.ok(plannedMs > 0, `never: ${what}`);
        await pause(plannedMs);
        return this.#until(holds, what, true);
      }
      await pause(waitMs);
    }
  }

  /** How long cells still wait by design, as for a notebook that counts as in use. */
  get #plannedWaitMs(): number {
    const { queue, now } = this.#controlPlane.loop.core.state;
    const ends = queue
      .inOrder()
      .map(({ wait }) => (wait?.reason === 'memory' && wait.timer?.at) || 0);
    return Math.max(now, ...ends) - now;
  }

  get #hasLostHosts(): boolean {
    return [
      'lose a host',
      'lose a majority',
      'reboot',
      'fill a disk',
      'close a port',
      'cut a training off',
      'remove a host',
    ].some((name) => this.#happened.has(name));
  }

  /** A per-cell kernel goes on with what the store has when its host is lost. */
  get #mayLoseVariables(): boolean {
    return this.#isPerCell && this.#hasLostHosts;
  }

  #logged(line: string): void {
    if (process.env['NBOS_LOG']) process.stdout.write(line);
    const { err } = JSON.parse(line);
    if (['event-invalid', 'ERR_ASSERTION'].includes(err?.code)) this.#refusals.push(err.message);
  }

  /** What must hold after every step. */
  #check(): void {
    assert.equal(this.#refusals, []);
    assert.equal(this.agents.overlaps, []);
    assert.equal(this.#cloud?.wrongCalls ?? [], []);
    for (const call of this.#cloud?.calls.splice(0) ?? []) this.history.push(`  cloud: ${call}`);
    const { hosts } = this.#controlPlane.loop.core.state;
    if (hosts.some((host) => host?.gpus.some(({ cells }) => cells > 1)))
      this.history.push('  a GPU is shared');
    this.#sweep?.check();
    assert.equal(disagreements(this.#controlPlane), []);
    const { used, most } = this.#controlPlane.quotas.usageOf(USER.id).gpus;
    // A lost host may return with a running cell, whose quota has gone to another meanwhile.
    const isExact =
      most > 0 && this.#gateways === 1 && !(this.#site === 'new' && this.#hasLostHosts);
    if (isExact) assert.ok(used <= most, `${used} of ${most} GPUs`);
    for (const notebook of this.#notebooks) {
      if (this.#deleted.has(notebook.kernel)) {
        assert.is.not(notebook.state, 'open', `open kernel ${notebook.kernel} was deleted`);
        notebook.state = 'deleted';
      }
      if (notebook.state === 'deleted' || this.#mayLoseVariables) continue;
      const copies = this.agents.variablesOf(notebook.kernel);
      const gone = notebook.acknowledged().filter((name) => !copies.has(name));
      assert.equal(gone, [], `variables of kernel ${notebook.kernel} have no copy`);
    }
  }

  /** All failures end. Every notebook gets its answers and variables, and nothing is left over. */
  async #finish(): Promise<void> {
    this.history.push(`${performance.now()} finish`);
    this.#heal();
    this.agents.storeSays = undefined;
    if (this.#drained !== '') this.#drain();
    this.#sweep?.mend();
    if (this.#cloud) this.#cloud.fault = undefined;
    // A machine that is still awaited may be the one whose failure stops renting.
    if (this.#cloud) await pause(CLOUD_LIMITS.provisionMs);
    this.#controlPlane.provisioning.resumeRenting();
    const hasRestarted = this.#gateways > 1;
    // With the only host that had accepted a request, its gateway may have gone too.
    if (this.#isSingle && hasRestarted) for (const each of this.#inState('open')) each.sendAgain();
    for (const kernel of [...this.#controlPlane.table])
      await this.#until(() => !isMisbooked(this.#controlPlane, kernel), 'core knows who has GPUs');
    for (const notebook of this.#inState('open')) await this.#answerAll(notebook);
    for (const notebook of this.#inState('open')) await this.#checkVariables(notebook);
    this.#check();
    if (this.#grows && !this.#cloud) await this.#kernelsGrow();
    const isShrunk = ({ kernel }: Notebook): boolean =>
      this.agents.groups.get(kernel)!.addresses.size === 1;
    if (this.#shrinks && this.#joined.length === 2)
      await this.#until(() => this.#inState('open').every(isShrunk), 'kernels shrink');
    if (this.#options.provisioner === undefined) await this.#deleteAll();
    await this.#until(() => this.#sweep?.finish() ?? true, 'all jobs end');
    if (!this.#hasLostHosts) this.#sweep?.checkUnharmed();
    if (this.#cloud) await this.#rentingEnds(this.#cloud);
    else if (this.#options.provisioner !== undefined) await this.#hostsSettle();
    for (const [cell, runs] of this.agents.runs) assert.is(runs, 1, `${cell} ran ${runs} times`);
    this.#checkGivenUp();
    const mayLose = this.#hasLostHosts || (hasRestarted && this.#isSingle);
    for (const notebook of this.#notebooks)
      notebook.checkCells({ mayRepeat: hasRestarted, mayLose });
  }

  /** A cell is given up only if it may have begun, and its kernel can go on elsewhere. */
  #checkGivenUp(): void {
    // A cell also ends if its process has died and the host cannot start another.
    if (this.#happened.has('break a host') || this.#happened.has('fill a disk')) return;
    const { hosts, hasStore, begun } = this.agents;
    const givenUp = this.#notebooks.flatMap((each) => each.givenUp());
    if (!this.#isSingle) {
      const unbegun = givenUp.filter((id) => !begun.has(id));
      assert.equal(unbegun, [], 'cells failed that had not begun');
    } else if (
      !this.#isPerCell &&
      !this.#grows &&
      !this.#shrinks &&
      (hosts.length === 1 || !hasStore)
    )
      assert.equal(givenUp, [], 'cells were given up for nothing');
  }

  async #answerAll(notebook: Notebook): Promise<void> {
    const kernel = this.#kernelOf(notebook);
    let open = -1;
    while (notebook.unanswered().length + kernel.cells.size > 0) {
      open = notebook.unanswered().length + kernel.cells.size;
      await this.#until(() => {
        // The endless cells of others may hold all GPUs, or the user's whole quota.
        const hasQuota = this.#controlPlane.limits.gpusPerUser > 0;
        const isCrowded = hasQuota || this.#isFairShare || this.agents.hosts.length === 1;
        for (const each of isCrowded ? this.#controlPlane.table : [kernel])
          if (each.running !== undefined && !each.isRetained && each.meta.userId === USER.id)
            void this.#controlPlane.kernels.interrupt(each.id);
        return notebook.unanswered().length + kernel.cells.size !== open;
      }, `the cells of kernel ${kernel.id} are answered`);
    }
    await this.#until(() => kernel.state !== 'restarting', `kernel ${kernel.id} has restarted`);
  }

  async #checkVariables(notebook: Notebook): Promise<void> {
    const { kernel } = notebook;
    const run = async (): Promise<Record<string, unknown>> => {
      const id = notebook.run('print 1');
      await this.#until(() => notebook.replies(id).length > 0, `kernel ${kernel} runs a cell`);
      return notebook.replies(id)[0]!;
    };
    let reply = await run();
    // The cell may have met the last effects of a failure.
    if (reply['status'] !== 'ok') reply = await run();
    if (reply['status'] !== 'ok' && this.#happened.has('store forgets')) {
      assert.match(this.#kernelOf(notebook).life.lastFailure, /does not have it/);
      assert.equal(notebook.acknowledged(), []);
      await this.#controlPlane.kernels.restart(kernel);
      reply = await run();
    }
    assert.is(reply['status'], 'ok', JSON.stringify(reply));
    if (this.#mayLoseVariables) return;
    const { units, history } = this.agents.groups.get(kernel)!.log;
    for (const { state, variables } of notebook.shutdowns) {
      // A store that forgets takes the named states of an archived kernel with it.
      if (state.until <= Date.now() || this.#happened.has('store forgets')) continue;
      const kept = history.named.find(({ label }) => label.name === shutdownStateName(state));
      // If no majority took the shutdown or the reopening, the kernel still has the variables.
      const isUndone = !kept && this.#kernelOf(notebook).meta.shutdownState === undefined;
      if (isUndone) for (const name of variables) notebook.removed.delete(name);
      const table = kept ? history.tableOf(kept) : isUndone ? units : new Map();
      const lost = variables.filter((name) => !table.has(name));
      assert.equal(lost, [], `kernel ${kernel} has lost variables of shutdown ${state.number}`);
    }
    const lost = notebook.acknowledged().filter((name) => !units.has(name));
    assert.equal(lost, [], `kernel ${kernel} has lost variables`);
    const back = [...notebook.removed, ...notebook.undone()].filter((name) => units.has(name));
    assert.equal(
      back,
      [],
      `kernel ${kernel} has variables that were undone, or from before its restart`,
    );
  }

  async #deleteAll(): Promise<void> {
    for (const notebook of this.#inState('open')) await this.#shutDown(notebook, true);
    const isLeft = (id: string): boolean =>
      this.agents.logsOf(id).length > 0 || (this.agents.saved.has(id) && !this.#forGc.has(id));
    const left = (): string[] => [...this.#deleted].filter(isLeft);
    await this.#until(() => left().length === 0, `hosts and store drop ${left()}`);
  }

  /** On three hosts, each notebook that is in use ends up with three replicas. */
  async #kernelsGrow(): Promise<void> {
    if (this.#joined.length < 3) return;
    this.agents.memory!.otherMb = 0;
    const isSmall = ({ kernel }: Notebook): boolean =>
      this.agents.groups.get(kernel)!.addresses.size !== 3;
    for (let round = 0; this.#inState('open').some(isSmall); round++) {
      assert.ok(round < 100, 'never: all kernels have three replicas');
      for (const notebook of this.#inState('open').filter(isSmall))
        await this.#checkVariables(notebook);
      await pause(2_000);
    }
  }

  /** Nothing stays rented above the minimum, and the notebooks are none the worse for it. */
  async #rentingEnds({ rented }: FakeCloud): Promise<void> {
    const needed = this.#options.config!.minHosts! - this.#joined.length;
    await this.#until(() => rented.size === needed, `only ${needed} machines are rented`);
    this.#check();
    for (const notebook of this.#inState('open')) await this.#checkVariables(notebook);
    await this.#until(() => rented.size === needed, `only ${needed} machines stay rented`);
  }

  /** Each kernel on hosts has all its replicas, on as few hosts as that takes. */
  async #hostsSettle(): Promise<void> {
    const { hosts, loop } = this.#controlPlane;
    const isWhole = ({ kernel }: Notebook): boolean => {
      const places = [...this.agents.groups.get(kernel)!.members.values()];
      // A kernel that began while hosts were away has one replica, and grows only while awake.
      const { replicas = 3 } = this.#controlPlane.table.get(kernel)?.meta ?? {};
      return places.length === replicas && places.every(({ host }) => hosts.isUp(host));
    };
    await this.#until(() => this.#inState('open').every(isWhole), 'all kernels are whole');
    const { state } = loop.core;
    const isSmall = (): boolean => state.up.length <= 3 && state.draining.length === 0;
    await this.#until(isSmall, 'no more hosts than replicas are in use');
  }
}

/** On a shared GPU, every third slow cell also waits in an allocation. */
function slowCode(ms: number): string {
  return ms % 3 === 0 ? `slow ${ms} ${400 * (ms + 1)}` : `slow ${ms}`;
}
