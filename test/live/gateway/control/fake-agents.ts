import { NbosError } from '../../../../core/errors.ts';
import type { IdleGpuState } from '../../../../core/state/idle-gpu-state.ts';
import { forkedState } from '../../../../live/agent/undo/forked-state.ts';
import type { AgentConnections } from '../../../../live/gateway/control/agent-connections.ts';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import { JOB_SESSION_ID } from '../../../../live/protocol/api/job-types.ts';
import type { HostSetupReport } from '../../../../live/protocol/grants/host-accounts-and-pythons.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { AbortReason, LogEntry, StartEntry } from '../../../../live/protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';
import { maxPinKeepLevel } from '../../../../live/protocol/log/reasons-to-keep-process.ts';
import { DEFAULT_GRACE_PERIOD } from '../../../../live/protocol/log/silent-host-grace.ts';
import { jupyterMessageToFrames } from '../../../../live/protocol/wire/codec.ts';
import type {
  AgentHello,
  AgentNotification,
  GatewayNotification,
  GatewayRequest,
  KernelReport,
  RestoreAnswer,
  SavedStateReport,
} from '../../../../live/protocol/wire/messages.ts';
import type { UserResourceUsage } from '../../../../live/protocol/wire/user-resource-usage.ts';
import type { SavedSnapshot } from '../../../../live/stores/kernel-store.ts';
import { FakeCommand, type Say } from '../jobs/fake-command.ts';
import { FakeGpus, type FakeMachine } from './fake-gpus.ts';
import {
  type Change,
  changeMembers,
  type FakeGroup,
  type FakeMember,
  type FakeOutput,
  newGroup,
  processAfter,
  reportOf,
} from './fake-group.ts';
import { FakeGroups } from './fake-groups.ts';
import { groupFrom, type Restoring } from './fake-restore.ts';
import { answerTo, runCell } from './fake-run.ts';

const FENCE_MARGIN_MS = 500;

/**
 * Agents in memory: one true log for each kernel, hosts that can be cut off, and kernels that know
 * a few words: `print N` says N lines, `fail` raises, `hang` waits for an interrupt or `end`, `slow
 * MS` takes that long. `runs` counts how often each cell's code ran.
 */
export class FakeAgents {
  /** kernels whose log every host says that it has and cannot read */
  readonly unreadLogs: string[] = [];
  /** These agents as the gateway sees them. Tests may replace `request` and answer anything. */
  readonly links = this as AgentConnections;
  readonly hosts: readonly string[];
  readonly #logs = new FakeGroups();
  readonly groups = this.#logs.now;
  readonly runs = new Map<string, number>();
  /** msg_ids of the cells whose code has begun */
  readonly begun = new Set<string>();
  /** the cells of jobs that have run */
  readonly commands: { kernel: string; command: FakeCommand }[] = [];
  readonly requests: GatewayRequest[] = [];
  /** What the latest cell was told of losses. A real host would stop the cell for them. */
  lastLosses: StartEntry['losses'];
  /** names of pooled processes by host */
  readonly pooled = new Map<string, Set<string>>();
  controlPlane: ControlPlane | undefined;
  /** ms from start-replica to replica-ready */
  startMs = 1;
  /** of each host, as its hello says */
  gpus = 2;
  /** the loads of users that heartbeats report with `memory` */
  users: (() => UserResourceUsage[]) | undefined;
  /** hosts whose processes do not start */
  readonly broken = new Set<string>();
  /** hosts that no other host can connect to */
  readonly closedPorts = new Set<string>();
  /** by host, its accounts and packages */
  readonly setups = new Map<string, HostSetupReport>();
  /** by host, how many more writes its disk takes; other hosts have room */
  readonly writesLeft = new Map<string, number>();
  /** what the store has, by kernel */
  readonly saved = new Map<string, SavedSnapshot>();
  hasStore = true;
  /** whether hosts save their kernels by themselves, with each heartbeat */
  savesAlone = false;
  /** what the store says instead of an answer */
  storeSays: NbosError | undefined;
  /** as agents of the last release, they do not check the store's copy */
  isOld = false;
  beforeYield: (() => void) | undefined;
  /** While this is set, hosts find no room to resume a cell. */
  lacksRoom = false;
  /** ms that a save takes */
  saveMs = 1;
  /** outputs that are lost on their way, once each */
  readonly lost = new Set<number>();
  /** the last restore, by host and kernel */
  readonly #restores = new Map<string, Promise<unknown>>();
  /** by 'HOST KERNEL': what heartbeats say that a process keeps of the host's GPUs */
  readonly kept = new Map<string, IdleGpuState>();
  /** the one machine that all hosts run on; without it, hosts report no memory */
  memory: { totalMb: number; otherMb: number; processMb: number; swapMb?: number } | undefined;
  /** by kernel: the MB of its process that are in swap */
  readonly paged = new Map<string, number>();
  /** by kernel, what the check before its process ends will find */
  readonly lastChecks = new Map<string, SavedStateReport>();
  /** what heartbeats say of processes that are starting; '' for nothing */
  startFailure = '';
  /** by kernel, how many restores have claimed it in the store */
  readonly #claims = new Map<string, number>();
  /** cells that have begun while a host that is cut off still ran another of the same kernel */
  readonly overlaps: string[] = [];
  /** by kernel, the cell that a host went on running when it was cut off */
  readonly #cutRuns = new Map<string, { host: string; pausesAt: number }>();
  readonly #cut = new Set<string>();
  readonly #gone = new Set<string>();
  readonly #timer: NodeJS.Timeout;
  #realGpus: FakeGpus | undefined;

  constructor(count: number, beatMs = 20) {
    this.hosts = Array.from({ length: count }, (_, index) => `h${index + 1}`);
    for (const host of this.hosts) this.pooled.set(host, new Set());
    this.#timer = setInterval(() => this.#heartbeat(), beatMs);
  }

  /** Gives the hosts GPUs with memory, in place of simulated ones. */
  installGpus(machine: FakeMachine): void {
    const isRunning = (kernel: string): boolean => this.groups.get(kernel)?.run !== undefined;
    this.#realGpus = new FakeGpus(machine, this.kept, isRunning);
  }

  #gpuReport(host: string): Pick<AgentHello, 'gpuReport'> {
    if (this.#realGpus === undefined) return {};
    const withProcess = [...this.groups].filter(([, { members }]) =>
      [...members.values()].some((each) => each.host === host && each.process === 'ready'),
    );
    return {
      gpuReport: this.#realGpus.report(
        host,
        withProcess.map(([kernel]) => kernel),
      ),
    };
  }

  close(): void {
    clearInterval(this.#timer);
    this.controlPlane = undefined;
  }

  /** A gateway starts (anew): every agent says hello. */
  connect(controlPlane: ControlPlane, hosts: readonly string[] = this.hosts): void {
    this.controlPlane = controlPlane;
    for (const host of hosts) this.hello(host);
  }

  hello(host: string): void {
    this.#say(() => this.controlPlane?.hello(this.#helloOf(host)));
    this.boot(host);
  }

  /** The host's agent runs again, whether or not there is a gateway. */
  boot(host: string): void {
    this.#gone.delete(host);
    for (const kernel of this.groups.keys())
      for (const group of this.#logs.all(kernel))
        for (const [member, { host: at, process }] of group.members)
          if (at === host && process !== 'ready') this.#back(kernel, group, member);
  }

  /** The cause of failed starts is gone, and the agents' next attempts succeed. */
  mend(): void {
    this.broken.clear();
    this.startFailure = '';
    for (const [kernel, { members }] of this.groups)
      for (const member of members.keys()) this.#started(kernel, member);
  }

  /** The disks have room again, and the agents reopen the replicas that had stopped. */
  freeDisks(): void {
    this.writesLeft.clear();
    for (const kernel of this.groups.keys())
      for (const group of this.#logs.all(kernel))
        for (const [member, each] of group.members) {
          if (each.process !== 'dead') continue;
          each.process = processAfter(group);
          this.#back(kernel, group, member);
        }
  }

  #canWrite(host: string): boolean {
    const left = this.writesLeft.get(host);
    if (left) this.writesLeft.set(host, left - 1);
    return left !== 0;
  }

  /** Each member writes an entry, and stops if its disk is full. Throws without a majority. */
  #write(kernel: string): FakeGroup {
    const group = this.#quorum(kernel);
    for (const [member, each] of group.members) {
      if (each.process === 'dead' || this.#canWrite(each.host)) continue;
      each.process = 'dead';
      if (group.run?.start.executor === member) group.run = undefined;
      const failed = { code: 'disk-full', message: 'no space left' };
      this.#notifyGateway(each.host, { t: 'replica-failed', kernel, member, ...failed });
    }
    return this.#quorum(kernel);
  }

  /** Adding and removing are separate entries, so a disk can become full between them. */
  #changeMembers(host: string, { add, remove, ...about }: Change): void {
    const group = this.#write(about.kernel);
    if (add !== undefined && group.members.get(add.member)?.process === 'dead')
      throw new NbosError('change-refused', 'the new member does not catch up');
    if (add !== undefined) changeMembers(group, host, { ...about, add });
    if (this.writesLeft.size > 0) this.#write(about.kernel);
    if (remove !== undefined) changeMembers(group, host, { ...about, remove });
  }

  /** The agent is there again, its process and what that ran are not. One that rests stays so. */
  #back(kernel: string, group: FakeGroup, member: number): void {
    setTimeout(() => this.#started(kernel, member), this.startMs);
    const start = group.log.running?.start;
    if (start === undefined || start.executor !== member || group.run !== undefined) return;
    this.#abort(kernel, start, 'executor-died', group);
  }

  #abort(kernel: string, start: StartEntry, reason: AbortReason, group?: FakeGroup): void {
    const { cell, attempt, epoch } = start;
    const message = 'the kernel process died';
    this.apply(kernel, { v: 1, type: 'abort', cell, attempt, epoch, reason, message }, group);
  }

  /** The host and all that runs on it is lost. */
  kill(host: string): void {
    this.#forgetCutRuns(host);
    this.#gone.add(host);
    for (const group of this.#logs.every()) {
      const executor = group.members.get(group.log.executor);
      if (executor?.host === host) group.run = undefined;
      for (const member of group.members.values())
        if (member.host === host && member.process !== 'resting')
          member.process = processAfter(group);
    }
  }

  /** The machine is deleted with its disk. */
  destroy(host: string): void {
    this.kill(host);
    this.pooled.get(host)!.clear();
    for (const group of this.#logs.every())
      if (group.addresses.get(group.leader) === host) group.leader = 0;
    for (const kernel of this.groups.keys()) this.#logs.clear(host, kernel, -1);
  }

  /** All hosts lose power. They keep their logs, and forget what gateways have told them. */
  powerOff(): void {
    for (const host of this.hosts) this.kill(host);
    for (const group of this.#logs.every()) {
      group.seen.clear();
      group.replied = undefined;
    }
  }

  /** The gateway does not hear the host; what runs there goes on. */
  cut(host: string, isCut: boolean): void {
    if (isCut && !this.#cut.has(host)) this.#noteCutRuns(host);
    if (isCut) this.#cut.add(host);
    else this.#cut.delete(host);
    if (!isCut) this.#forgetCutRuns(host);
  }

  /** The host pauses each cell when a real agent's fence would. */
  #noteCutRuns(host: string): void {
    for (const [kernel, { run, members }] of this.groups) {
      if (run === undefined || members.get(run.start.executor)?.host !== host) continue;
      const { patience = DEFAULT_GRACE_PERIOD } = run.start;
      this.#cutRuns.set(kernel, {
        host,
        pausesAt: Date.now() + patience.leastMs - FENCE_MARGIN_MS,
      });
    }
  }

  #forgetCutRuns(host: string): void {
    for (const [kernel, run] of this.#cutRuns) if (run.host === host) this.#cutRuns.delete(kernel);
  }

  /** The host's agent dies on a machine that lives on, and so closes its link. */
  crash(host: string): void {
    this.kill(host);
    this.#say(() => this.controlPlane?.gone(host));
  }

  losePooled(pooled: string): void {
    for (const [host, names] of this.pooled)
      if (names.delete(pooled))
        this.#notifyGateway(host, { t: 'pooled-failed', pooled, message: 'exit 9' });
  }

  #hears(host: string): boolean {
    return !this.#gone.has(host) && !this.#cut.has(host);
  }

  #heartbeat(): void {
    if (this.savesAlone && this.hasStore && this.storeSays === undefined)
      for (const [kernel, { log, members }] of this.groups) {
        const isUp = [...members.values()].some(({ host }) => this.#hears(host));
        if (isUp && log.saved < log.changedAt) this.save(kernel);
      }
    for (const host of this.hosts.filter((each) => this.#hears(each)))
      this.#say(() => {
        const gpus = this.#gpuReport(host);
        const positions = this.#reports(host).map((report) => {
          const { startFailure } = this;
          if (startFailure !== '' && report.process === 'starting')
            return { ...report, process: 'dead' as const, startFailure };
          const isMeasured = this.memory !== undefined && report.process === 'ready';
          const pagedMb = this.paged.get(report.kernel) ?? 0;
          const size = isMeasured && { memoryMb: this.memory!.processMb - pagedMb };
          return { ...report, ...size };
        });
        const memory = this.memory && {
          memory: {
            pool: '',
            totalMb: this.memory.totalMb,
            availableMb: this.availableMb(),
            ...(this.memory.swapMb && { swapFreeMb: this.memory.swapMb - this.#pagedMb() }),
            ...(this.users && { users: this.users() }),
          },
        };
        const beat = { t: 'agent-beat' as const, at: Date.now(), positions, ...memory, ...gpus };
        const unheard = this.hosts.filter(
          (peer) => peer !== host && (this.closedPorts.has(host) || !this.#hears(peer)),
        );
        this.controlPlane?.notice(host, { ...beat, unheard }, []);
      });
  }

  #reports(host: string): KernelReport[] {
    return this.#logs.reports(host).map((report) => {
      const kept = this.kept.get(`${host} ${report.kernel}`);
      return { ...report, ...(kept && { kept }) };
    });
  }

  availableMb(): number {
    const { totalMb, otherMb, processMb } = this.memory!;
    const all = [...this.groups.values()].flatMap(({ members }) => [...members.values()]);
    const running = all.filter(({ process }) => process === 'ready').length;
    return totalMb - otherMb - processMb * running + this.#pagedMb();
  }

  #pagedMb(): number {
    return [...this.paged.values()].reduce((sum, mb) => sum + mb, 0);
  }

  #helloOf(host: string): AgentHello {
    const kernels = this.#reports(host);
    const gpuList = this.#realGpus?.list(host);
    const gpus = {
      gpus: gpuList?.length ?? this.gpus,
      ...(gpuList && { gpuList }),
      cpuMillis: 16_000,
      memoryMb: 122_000,
      vramMb: 32_000,
    };
    const about = { v: 1, host, pid: 1, peer: `tcp://${host}`, key: host };
    return {
      t: 'hello',
      ...about,
      ...gpus,
      kernels,
      store: this.hasStore ? 'shelf:' : 'none',
      knowsAskedGpus: true,
      describesSetup: !this.isOld,
      hasSimulatedGpus: this.#realGpus === undefined,
      ...this.#gpuReport(host),
      ...(!this.isOld && { unreadLogs: this.unreadLogs }),
      pooled: [...this.pooled.get(host)!],
    };
  }

  /** In order, and never within the call that causes it. */
  #say(act: () => void): void {
    setImmediate(act);
  }

  #notifyGateway(
    host: string,
    notice: AgentNotification,
    frames: readonly Uint8Array[] = [],
  ): void {
    this.#say(() => {
      if (this.#hears(host)) this.controlPlane?.notice(host, notice, frames);
    });
  }

  async request(host: string, request: GatewayRequest, _timeoutMs?: number): Promise<unknown> {
    await new Promise((resolve) => setImmediate(resolve));
    if (!this.#hears(host)) throw new NbosError('link-lost', `there is no link to ${host}`);
    this.requests.push(request);
    if ('kernel' in request && request.t !== 'stop-replica')
      this.#logs.goOnAt(host, request.kernel);
    else if (request.t === 'start-replica') {
      if (request.joins) this.#logs.clear(host, request.meta.kernel, request.member);
      this.#logs.goOnAt(host, request.meta.kernel);
    }
    switch (request.t) {
      case 'start-replica':
        this.pooled.get(host)!.delete(request.pooled);
        this.#start(host, request);
        return undefined;
      case 'stop-replica':
        // An agent does one thing at a time for a kernel.
        await this.#restores.get(`${host} ${request.kernel}`)?.catch(() => undefined);
        for (const { members } of this.#logs.all(request.kernel))
          if (members.get(request.member)?.host === host) members.delete(request.member);
        if (request.closed) this.saved.delete(request.kernel);
        return undefined;
      case 'rest-replica': {
        const found = this.lastChecks.get(request.kernel);
        if (found && maxPinKeepLevel(found) > (request.keepLevel ?? Infinity)) return found;
        this.#rest(request.kernel, request.member);
        return undefined;
      }
      case 'page-out': {
        const { processMb, swapMb = 0 } = this.memory!;
        this.paged.set(request.kernel, Math.min(processMb, swapMb - this.#pagedMb()));
        return this.paged.get(request.kernel);
      }
      case 'fork-replica':
        return forkedState(this.groups.get(request.kernel)!.log, request);
      case 'save-replica':
        await this.#saveNow(request.kernel, request.member);
        return this.isOld ? undefined : { checked: 'read-back' };
      case 'propose':
        if (!this.#logs.isOn(host, request.kernel))
          throw new NbosError('kernel-unknown', `no kernel ${request.kernel} here`);
        this.#refuseClosed(host, request.kernel);
        this.#write(request.kernel);
        for (const entry of request.entries) this.apply(request.kernel, entry);
        return undefined;
      case 'change-members':
        this.#refuseClosed(host, request.kernel, request.add?.host);
        return this.#changeMembers(host, request);
      case 'interrupt':
        this.groups.get(request.kernel)?.run?.end(true);
        return undefined;
      case 'suspend-cell': {
        const run = this.groups.get(request.kernel)?.run;
        if (run?.start.attempt !== request.attempt) return { refused: 'busy' };
        const { content } = this.groups.get(request.kernel)!.log.open.get(run.start.cell)!.submit;
        if (content.includes('unparkable'))
          return { refused: 'unparkable', reason: 'it has a process group' };
        const { canPark, keptMb: usedMb } = this.kept.get(`${host} ${request.kernel}`) ?? {};
        if (this.#realGpus?.park(host, request.kernel) === false)
          return { refused: canPark ? 'large' : 'unparkable', usedMb };
        if (!run.isSuspended) run.suspendedAt = Date.now();
        run.isSuspended = true;
        return { devices: run.start.devices, usedMb };
      }
      case 'resume-cell': {
        const run = this.groups.get(request.kernel)?.run;
        if (run?.start.attempt !== request.attempt) return { isResumed: false };
        if (run.isSuspended && this.lacksRoom) return { isResumed: false, lacksRoom: true };
        if (run.isSuspended)
          run.suspendedMs = (run.suspendedMs ?? 0) + Date.now() - run.suspendedAt!;
        run.isSuspended = false;
        run.awaitedMb = undefined;
        this.#realGpus?.use(host, request.kernel, run.start.devices, true);
        if (run.fails !== undefined) setImmediate(() => run.end(run.fails!));
        return { isResumed: true };
      }
      case 'resend-outputs': {
        const group = this.groups.get(request.kernel)!;
        for (const output of group.outputs)
          if (output.seq >= request.from) this.#sendOutput(request.kernel, group, output);
        return undefined;
      }
      case 'restore-replica': {
        const restored = this.#restore(host, request);
        this.#restores.set(`${host} ${request.meta.kernel}`, restored);
        return restored;
      }
      case 'stored-kernel': {
        if (this.storeSays !== undefined) throw this.storeSays;
        return this.saved.get(request.kernel)?.state;
      }
      case 'describe-setup':
        return this.setups.get(host) ?? { accounts: [], pythons: [] };
      case 'report':
        return this.#reports(host);
      case 'start-pooled':
        this.pooled.get(host)!.add(request.pooled);
        this.#notifyGateway(host, { t: 'pooled-ready', pooled: request.pooled });
        return undefined;
      case 'stop-pooled':
        this.pooled.get(host)!.delete(request.pooled);
        return undefined;
      case 'list-pooled':
        return [...this.pooled.get(host)!];
    }
  }

  /** A host with a closed port gets no Raft messages, so it neither commits nor catches up. */
  #refuseClosed(host: string, kernel: string, added?: string): void {
    const hosts = [...(this.groups.get(kernel)?.addresses.values() ?? [])];
    if (this.closedPorts.size === 0 || (hosts.length === 1 && added === undefined)) return;
    const isOpen = (each = host): boolean => !this.closedPorts.has(each);
    if (!isOpen(host) || !isOpen(added) || hosts.filter(isOpen).length * 2 <= hosts.length)
      throw new NbosError('no-quorum', 'no majority');
  }

  #quorum(kernel: string): FakeGroup {
    const group = this.groups.get(kernel);
    if (group === undefined) throw new NbosError('kernel-unknown', `no kernel ${kernel} here`);
    const alive = [...group.addresses].filter(
      ([member, host]) =>
        (group.members.get(member)?.process ?? 'dead') !== 'dead' && !this.#gone.has(host),
    );
    if (alive.length * 2 <= group.addresses.size) throw new NbosError('no-quorum', 'no majority');
    return group;
  }

  /** The logs of a kernel that some host still has. */
  logsOf(kernel: string): FakeGroup[] {
    return this.#logs.all(kernel).filter(({ members }) => members.size > 0);
  }

  /** Names of the variables that have a copy on a host or in the store. */
  variablesOf(kernel: string): Set<string> {
    const stored = this.saved.get(kernel)?.state.units.map(({ id }) => id) ?? [];
    return new Set([...stored, ...this.logsOf(kernel).flatMap(({ log }) => [...log.units.keys()])]);
  }

  /** The state of a kernel as it is now comes to the store. */
  save(kernel: string): void {
    const { log, index } = this.groups.get(kernel)!;
    this.saved.set(kernel, { index, state: structuredClone(log.state()) });
    log.saved = index;
  }

  async #restore(host: string, request: Restoring): Promise<RestoreAnswer> {
    const { kernel } = request.meta;
    if (request.empty) this.#cutRuns.delete(kernel);
    const former = this.groups.get(kernel);
    const taken = former?.taken;
    const claim = (this.#claims.get(kernel) ?? 0) + 1;
    this.#claims.set(kernel, claim);
    const begun = await groupFrom(host, request, async () => {
      await new Promise((resolve) => setTimeout(resolve, this.startMs));
      if (this.storeSays !== undefined) throw this.storeSays;
      return this.saved.get(kernel);
    });
    if (!this.#hears(host)) throw new NbosError('link-lost', `there is no link to ${host}`);
    if (former?.taken !== taken || this.#claims.get(kernel) !== claim)
      throw new NbosError('change-refused', `kernel ${kernel} was taken up by another host`);
    this.#logs.replace(kernel, begun.group);
    setTimeout(() => this.#started(kernel, request.member), this.startMs);
    const { index, store } = begun;
    return { index, store, report: reportOf(kernel, begun.group, request.member) };
  }

  #start(
    host: string,
    { meta, member, members, joins, wakes }: Extract<GatewayRequest, { t: 'start-replica' }>,
  ): void {
    const { kernel } = meta;
    let group = this.groups.get(kernel);
    const before = group?.members.get(member);
    if (before?.host === host) {
      this.#wake(kernel, member, before);
      return;
    }
    if (wakes) throw new NbosError('kernel-unknown', `no kernel ${kernel} here`);
    if (!this.#canWrite(host)) throw new NbosError('disk-full', 'no space left');
    if (group === undefined || (meta.visits === true && !joins)) {
      group = newGroup(new KernelLogStateMachine(), 0);
      this.groups.set(kernel, group);
      this.apply(kernel, { v: 1, type: 'create', meta });
    }
    if (!joins) for (const each of members) group.addresses.set(each.member, each.host);
    group.members.set(member, { host, process: 'starting' });
    setTimeout(() => this.#started(kernel, member), this.startMs);
  }

  /** It has a process again, if it had none. */
  #wake(kernel: string, member: number, found: FakeMember): void {
    this.groups.get(kernel)!.taken++;
    if (found.process !== 'resting') return;
    found.process = 'starting';
    setTimeout(() => this.#started(kernel, member), this.startMs);
  }

  #rest(kernel: string, member: number): void {
    const group = this.groups.get(kernel);
    const found = group?.members.get(member);
    if (group === undefined || found === undefined || found.process === 'dead') return;
    found.process = 'resting';
    const start = group.run?.start;
    if (start?.executor === member) this.#abort(kernel, start, 'executor-died');
  }

  async #saveNow(kernel: string, member: number): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, this.saveMs));
    if (this.groups.get(kernel)?.members.has(member) !== true)
      throw new NbosError('kernel-unknown', `no kernel ${kernel} here`);
    if (!this.hasStore) throw new NbosError('change-refused', 'this host has no store');
    if (this.storeSays !== undefined) throw this.storeSays;
    const { log } = this.groups.get(kernel)!;
    if (this.isOld && log.saved >= log.changedAt) return;
    this.save(kernel);
  }

  #started(kernel: string, member: number): void {
    const found = this.#logs
      .all(kernel)
      .map(({ members }) => members.get(member))
      .find((each) => each !== undefined);
    if (found?.process !== 'starting' || this.#gone.has(found.host)) return;
    if (this.broken.has(found.host)) {
      if (this.groups.get(kernel)?.log.meta?.visits === true) found.process = 'resting';
      const failed = { code: 'kernel-failed', message: 'no module named ipykernel' };
      this.#notifyGateway(found.host, { t: 'replica-failed', kernel, member, ...failed });
      return;
    }
    found.process = 'ready';
    const about = { kernel, member, pid: 1000 + member };
    this.#notifyGateway(found.host, { t: 'replica-ready', ...about });
  }

  /** A committed entry: one member tells whose host is heard, and the executor acts. */
  apply(kernel: string, entry: LogEntry, group = this.groups.get(kernel)!): void {
    const applied = group.log.apply(++group.index, entry);
    const { index, notice } = applied;
    this.#say(() => {
      const heard = [...group.members].filter(([, each]) => this.#hears(each.host));
      const [member, at] = heard.find(([each]) => group.addresses.has(each)) ?? heard[0] ?? [0];
      const told = { t: 'applied' as const, kernel, member, index, entry: notice };
      if (at !== undefined) this.controlPlane?.notice(at.host, told, []);
    });
    if (!applied.changed) return;
    // A user's restart does not wait for a silent host, and leaves nothing of the old kernel.
    if (['end', 'yield', 'reset'].includes(entry.type)) this.#cutRuns.delete(kernel);
    if (entry.type === 'start') this.lastLosses = entry.losses;
    if (entry.type === 'start') this.#run(kernel, group, entry);
    if (entry.type === 'reset') this.#reset(kernel, group);
    if (entry.type === 'abort' && group.run?.start.cell === entry.cell) group.run = undefined;
  }

  #reset(kernel: string, group: FakeGroup): void {
    group.run = undefined;
    for (const [member, each] of group.members) {
      if (each.process === 'resting' || each.process === 'dead') continue;
      each.process = 'starting';
      setTimeout(() => this.#started(kernel, member), this.startMs);
    }
  }

  /** The process of the executor dies; its agent says so and starts it again. */
  die(kernel: string, reason: AbortReason = 'executor-died'): void {
    const group = this.groups.get(kernel);
    if (group === undefined) return;
    const { executor } = group.log;
    const member = group.members.get(executor);
    if (member === undefined || !this.#hears(member.host)) return;
    if (member.process === 'resting' || member.process === 'dead') return;
    member.process = 'starting';
    this.#notifyGateway(member.host, { t: 'process-died', kernel, member: executor, exit: '9' });
    const start = group.run?.start;
    if (start !== undefined) this.#abort(kernel, start, reason);
    setTimeout(() => this.#started(kernel, executor), 30);
  }

  /** The cell that runs ends well. */
  end(kernel: string): void {
    this.groups.get(kernel)!.run!.end(false);
  }

  #run(kernel: string, group: FakeGroup, start: StartEntry): void {
    if (this.#gone.has(group.members.get(start.executor)?.host ?? '')) return;
    const process = group.members.get(start.executor)?.process;
    if (process === 'resting' || process === 'dead') {
      this.#abort(kernel, start, 'executor-died');
      return;
    }
    const { submit } = group.log.open.get(start.cell)!;
    const { header, content, msgId } = submit;
    const asked = submit.asksForGpus ? submit.need.gpuMillis / 1000 : 0;
    const gpus = Number(/reaches (\d+) cards/.exec(content)?.[1] ?? asked);
    if (gpus > start.devices.length) {
      const { cell, attempt, epoch, executor: member } = start;
      const yields = (): void => {
        this.beforeYield?.();
        this.apply(kernel, { v: 1, type: 'yield', cell, attempt, epoch, gpus }, group);
        const { host = '' } = group.members.get(member) ?? {};
        this.#notifyGateway(host, { t: 'yielded', kernel, cell, attempt, member, gpus });
      };
      this.#say(yields);
      return;
    }
    const parent = Buffer.from(header);
    const say: Say = (type, content, metadata = {}) => {
      const message = buildMessage({
        header: newHeader(type, `${start.executor}`),
        parent,
        content,
        metadata,
      });
      this.output(kernel, start, message, group);
    };
    this.begun.add(msgId);
    const { host: away, pausesAt = 0 } = this.#cutRuns.get(kernel) ?? {};
    if (Date.now() < pausesAt) this.overlaps.push(`${msgId} began while ${away} ran a cell`);
    const executor = group.members.get(start.executor);
    if (executor) this.#realGpus?.use(executor.host, kernel, start.devices);
    const key = `${kernel} ${start.cell}`;
    this.runs.set(key, (this.runs.get(key) ?? 0) + 1);
    runCell(group, start, say, (entry) => this.apply(kernel, entry, group));
    if (submit.session !== JOB_SESSION_ID) return;
    const command = new FakeCommand(group, submit, say);
    group.run!.command = command;
    this.commands.push({ kernel, command });
  }

  output(
    kernel: string,
    { cell, attempt, executor }: StartEntry,
    message: JupyterMessage,
    group = this.groups.get(kernel)!,
  ): void {
    const after = group.outputs.findLast(({ member }) => member === executor)?.seq ?? -1;
    const output = { seq: group.nextOutput++, after, member: executor, cell, attempt, message };
    group.outputs.push(output);
    if (!this.lost.delete(output.seq)) this.#sendOutput(kernel, group, output);
  }

  #sendOutput(kernel: string, group: FakeGroup, output: FakeOutput): void {
    const { message, ...about } = output;
    const { host } = group.members.get(output.member) ?? { host: '' };
    this.#notifyGateway(host, { t: 'output', kernel, ...about }, jupyterMessageToFrames(message));
  }

  notify(host: string, notice: GatewayNotification, frames: readonly Uint8Array[] = []): boolean {
    if (!this.#hears(host)) return false;
    if (notice.t === 'outputs-seen') {
      const group = this.groups.get(notice.kernel);
      if (group === undefined) return true;
      for (const [member, each] of group.members)
        if (each.host === host && notice.upTo >= 0) group.seen.set(member, notice.upTo);
      group.replied = notice.replied ?? -1;
    } else if (notice.t === 'to-kernel') this.#answer(host, notice, frames);
    return true;
  }

  #answer(
    host: string,
    { kernel, member, channel }: Extract<GatewayNotification, { t: 'to-kernel' }>,
    frames: readonly Uint8Array[],
  ): void {
    if (channel === 'stdin') return;
    const command = this.groups.get(kernel)?.run?.command;
    // A real kernel ignores these requests until the job's cell has installed their handler.
    if (!command && Buffer.from(frames[0]!).includes('nbos_job_request')) return;
    const answer = command?.control(JSON.parse(Buffer.from(frames[3]!).toString()));
    const reply = answerTo(frames[0]!, member, answer);
    this.#notifyGateway(
      host,
      { t: 'from-kernel', kernel, member, channel },
      jupyterMessageToFrames(reply),
    );
  }
}
