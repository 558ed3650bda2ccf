import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { NO_MEMBER, type RaftMessage, type RaftRoleStatus } from '../../../core/raft/index.ts';
import type { MemoryClaim } from '../../../core/state/gpu.ts';
import { HOST_WAIT_TEXTS } from '../../../core/status/wait-causes.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { cellOrJobNoun } from '../../protocol/api/job-types.ts';
import { isFromGuestClient } from '../../protocol/jupyter/guest-client-metadata.ts';
import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { PendingInputPrompt } from '../../protocol/jupyter/pending-input-prompt.ts';
import { buildStreamNote, type NoteKind } from '../../protocol/jupyter/user-notes.ts';
import type {
  AbortEntry,
  Delta,
  EndEntry,
  KernelMeta,
  LogEntry,
  StateUnit,
} from '../../protocol/log/entries.ts';
import type { EntryApplyResult, KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import {
  isPinned,
  pinReason,
  unsavedCellsText,
  unsavedStateText,
} from '../../protocol/log/reasons-to-keep-process.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import {
  allUnsavedStateText,
  unsavedForShortageText,
} from '../../protocol/log/state-loss-texts.ts';
import { MAX_LAST_SAVE_MS } from '../../protocol/shutdown-timeouts.ts';
import { jupyterMessageToFrames } from '../../protocol/wire/codec.ts';
import { MAX_VACATE_MS } from '../../protocol/wire/gpu-memory.ts';
import type {
  AgentFault,
  FingerprintRequest,
  ForkedState,
  ForkPointOptions,
  KernelReport,
  MemberAddress,
  OtherNotebookVariables,
  ReplicaHeartbeat,
  ResumeAnswer,
  SaveCheckAnswer,
  SavedStateReport,
  SuspendAnswer,
} from '../../protocol/wire/messages.ts';
import { GpuAccessGuard } from '../gpu/gpu-access-guard.ts';
import type { ForwardedEntriesReply, ReplicaHandle } from '../interfaces.ts';
import type { GpuMemoryService } from '../kernel/memory-requests/request.ts';
import { pageOutProcessTree } from '../kernel/process-tree/page-out.ts';
import type { KernelEvents, PortBridge } from '../kernel/runtime.ts';
import { RaftGroupMember } from '../raft/group.ts';
import type { LoadedGroup } from '../raft/identity.ts';
import type { GroupStateMachine } from '../raft/options.ts';
import { isolatedForMs } from '../supervisor/isolation-fence.ts';
import { hasProcessBegunCell, type SupervisedCell } from '../supervisor/state.ts';
import type {
  ClientChannel,
  ProcessEvent,
  SupervisedProcess,
} from '../supervisor/supervised-process.ts';
import { Supervisor, type SupervisorDependencies } from '../supervisor/supervisor.ts';
import { forkedState } from '../undo/forked-state.ts';
import { AppliedEntryNotifier } from './applied-entry-notifier.ts';
import { DeferredSaves } from './deferred-saves.ts';
import { evacuateLastCopy } from './evacuate-last-copy.ts';
import { isMajorityLeaving, type KernelPeers, standbyWaitMs } from './joint-stop.ts';
import { LeftoverHold } from './leftover-hold.ts';
import { ReplicaStateTable } from './log-state-and-blobs.ts';
import type { ReplicaOptions } from './options.ts';
import { CellOutcomeCommitter } from './outcome-committer.ts';
import { OutputForwarder } from './output-forwarder.ts';
import { ReplicaUndoController } from './replica-undo.ts';
import { ReplicaReporter } from './report.ts';
import { SavedStateVerifier } from './saved-state-verifier.ts';
import { AGENT_STOP_NOTE, noteAfterAgentStop } from './shutdown-interrupt.ts';
import { StateCommitter } from './state-committer.ts';
import { StoreSaveScheduler } from './store-save-scheduler.ts';
import { TickTimers } from './tick-timers.ts';

/** Log failures that are reported under their own code. Others become `replica-stopped`. */
const LOG_FAILURES = ['disk-full', 'file-unwritable', 'log-corrupt', 'format-version'];
/**
 * After a cell has waited this long for a replica, the start of the local process is sped up. A
 * replica whose process was ready would have begun the cell by then.
 */
const HURRY_AFTER_MS = 1_000;
/** How long a stopping agent waits for an interrupted cell's code to end. */
const MAX_INTERRUPT_MS = 10_000;
/**
 * When Docker shuts down, it signals the agent's container and the kernels' containers within this
 * time of each other.
 */
const STOP_SIGNAL_SPREAD_MS = 1_000;

/**
 * One kernel on this host: connects its Raft group, its state table and the supervisor of its
 * process. Committed entries are applied in log order, and the process's results are proposed as
 * new entries.
 */
export class KernelReplica implements ReplicaHandle, GroupStateMachine {
  readonly kernel: string;
  isEnding = false;
  readonly #options: ReplicaOptions;
  readonly #meta: KernelMeta;
  readonly #table: ReplicaStateTable;
  readonly #supervisor: Supervisor;
  readonly #process: SupervisedProcess;
  readonly #group: RaftGroupMember;
  readonly #outputs: OutputForwarder;
  readonly #changes: StateCommitter;
  readonly #verifier: SavedStateVerifier;
  readonly #undo: ReplicaUndoController;
  readonly #backlog: DeferredSaves;
  readonly #leftovers: LeftoverHold;
  readonly #decider: CellOutcomeCommitter;
  readonly #saving: StoreSaveScheduler;
  readonly #reporter: ReplicaReporter;
  readonly #ticks: TickTimers;
  readonly #notifier: AppliedEntryNotifier;
  readonly #faults: SupervisedCell['fault'][] = [];
  readonly #prompt = new PendingInputPrompt();
  #dead = false;
  /** true once this replica's cell was interrupted because the agent or Docker is stopping */
  #isStopping = false;
  #isAgentStopping = false;
  /** The final save before the process ends. Shared, because the agent and Docker may both ask. */
  #lastSave: Promise<void> | undefined;
  /**
   * Time since which a submitted cell has waited for a replica to start it, if a cell is waiting.
   */
  #cellWaitsSince: number | undefined;
  /** a client's message came to this replica since the last cell started */
  #addressed = false;
  /** the generation of the last process in which a cell has ended */
  #lastRunIn = 0;
  /** the cell that last started here; a cell starts again after it has asked for GPUs */
  #lastStarted = -1;

  constructor(options: ReplicaOptions, found: LoadedGroup) {
    const { kernel, blobs, limits, now, log, notify, devices, outputs, peers, saver } = options;
    this.#options = options;
    this.kernel = kernel;
    this.#meta = found.identity.meta;
    const table = new ReplicaStateTable({ ...limits, kernel, blobs });
    const supervised = this.#supervisorDependencies(table);
    const stopRequested = (): Promise<boolean> => this.#saveForContainerStop();
    this.#supervisor = new Supervisor({
      ...supervised,
      make: (first, events) => supervised.make(first, { ...events, stopRequested }),
    });
    const { process } = this.#supervisor;
    const group = new RaftGroupMember({ ...options, limits: limits.group }, this, found);
    const ticks = new TickTimers(now);
    this.#notifier = new AppliedEntryNotifier({ group, peers, notify, now });
    const deps = { kernel, table, process, group, limits, log, now, ticks };
    this.#table = table;
    this.#process = process;
    this.#group = group;
    this.#ticks = ticks;
    this.#outputs = new OutputForwarder({ ...options, member: group.member });
    this.#changes = new StateCommitter(deps);
    const verifier = new SavedStateVerifier({
      ...deps,
      peers,
      changes: this.#changes,
      cellPhase: () => (!this.#cell ? 'none' : this.#isCellInProcess ? 'running' : 'preparing'),
      memory: options.memory,
      makeTemporary: (niced, onOutOfMemory) =>
        new Supervisor({
          ...supervised,
          devices: new GpuAccessGuard(0, undefined, log).devicesOf(kernel),
          make: (_, events) => {
            const died = (exit: string, isOutOfMemory?: boolean): void => {
              events.died(exit);
              if (isOutOfMemory) onOutOfMemory();
            };
            return options.makeRuntime(
              table.log.meta!,
              niced,
              false,
              { ...events, died },
              { isTemporary: true },
            );
          },
          notify: () => undefined,
        }),
      onChange: () => this.#dead || this.#reporter.sendState(),
    });
    this.#verifier = verifier;
    const leftovers = new LeftoverHold(deps);
    this.#leftovers = leftovers;
    const saved = { devices, verifier, leftovers, changes: this.#changes };
    this.#backlog = new DeferredSaves({ ...deps, ...saved, member: this.#group.member });
    this.#undo = new ReplicaUndoController({
      ...deps,
      options,
      supervisor: this.#supervisor,
      verifier,
      backlog: this.#backlog,
      meta: () => this.latestMeta ?? this.#meta,
      isSaved: () => this.#isSaved,
      ensure: (units) => this.#ensure(units),
      ensureWithHistory: supervised.ensure,
      withoutGpuRoom: () => this.#gpuRoom(async () => false),
      warn: (text) => this.#say('variables', text),
    });
    this.#decider = new CellOutcomeCommitter({
      ...deps,
      peers,
      changes: this.#changes,
      outputs: this.#outputs,
    });
    const saving = new StoreSaveScheduler({ ...deps, saver, blobs, changes: this.#changes });
    this.#saving = saving;
    const reported = {
      meta: this.#meta,
      changes: this.#changes,
      saving,
      verifier,
      leftovers,
      backlog: this.#backlog,
      outputs,
      notify,
    };
    this.#reporter = new ReplicaReporter({ ...deps, ...reported });
  }

  #supervisorDependencies(table: ReplicaStateTable): SupervisorDependencies {
    const { blobs, peers, now, niced, makeRuntime } = this.#options;
    const isOnly = (): boolean => this.#group.voterHosts.length === 1;
    return {
      ...this.#options,
      table,
      hasDiskFor: (units) => blobs.hasRoomFor(this.kernel, fileBlobsOf(units)),
      replica: {
        log: () => table.log,
        held: () => this.#backlog.held,
        keepLevel: () => this.#backlog.keepLevel,
        isSaved: () => this.#isSaved,
        hasKeptToVerify: () => this.#undo.hasKeptToVerify && table.log.runsCountedCell,
        survivors: () => table.survivors(),
        silentMs: () => isolatedForMs(this.#group.voterHosts, peers, now()),
        gatewaySilentMs: () => peers.gatewaySilentMs(),
        isStopping: () => this.#isStopping,
        endedSilenceMs: () => (isOnly() ? peers.endedSilenceMs() : 0),
        isCurrent: (ms) => isOnly() || this.#group.isCurrent(ms),
      },
      catchUp: ({ start, fence }) => this.#group.catchUp(fence.pauseAfterMs, start),
      isExecutor: () => this.#isExecutor,
      saving: () => this.#backlog,
      ensure: async (units) => {
        await this.#ensure(units);
        await this.#saving.fetchHistory();
      },
      runCommand: (command) => this.#undo.run(command),
      prepareUndo: () => this.#undo.beforeCell(),
      make: (first, events) =>
        makeRuntime(
          table.log.meta ?? this.#meta,
          niced && !this.#isExecutor,
          first,
          { ...events, ...this.#gpuRoom((request) => this.#supervisor.makeRoom(request)) },
          { inherited: this.#undo.takeProcess(first) },
        ),
      notify: (event) => this.#hear(event),
      conclude: (start, outcome) => {
        // Defer the proposal: this may run while a log entry is applied, when proposing is not
        // safe.
        const decided = Promise.resolve().then(() => this.#decider.decide(start, outcome));
        this.#inBackground('a cell was not decided', decided);
      },
    };
  }

  /**
   * Starts the Raft member, and the kernel's process in the background. A reopened replica starts
   * no process if its kernel is hibernated, or gets a new process for each cell.
   */
  start({ snapshot }: LoadedGroup, isNew: boolean): void {
    this.#group.start(snapshot);
    if (isNew || !(this.#meta.visits || this.#options.rests))
      this.#supervisor.send({ kind: 'wake' });
  }

  settled(): Promise<void> {
    return this.#group.settled();
  }

  get member(): number {
    return this.#group.member;
  }

  get latestMeta(): KernelMeta | undefined {
    return this.#log.meta;
  }

  get #log(): KernelLogStateMachine {
    return this.#table.log;
  }

  get #isExecutor(): boolean {
    return this.#log.executor === this.member;
  }

  get #cell(): Readonly<SupervisedCell> | undefined {
    return this.#supervisor.state.cell;
  }

  get #isCellInProcess(): boolean {
    return hasProcessBegunCell(this.#supervisor.state);
  }

  get #isSaved(): boolean {
    return !this.#changes.isAhead && unsavedCellsText(this.#log) === '';
  }

  #ensure(units: readonly StateUnit[]): Promise<void> {
    return this.#options.blobs.ensure(this.kernel, fileBlobsOf(units), this.#group.hosts);
  }

  /**
   * The handlers for a process's requests for GPU memory. Empty if this host allows no requests.
   */
  #gpuRoom(make: GpuMemoryService['make']): Pick<KernelEvents, 'gpuRoom'> {
    const { limits, devices } = this.#options;
    if (limits.askForRoom === 0 || devices.open === undefined) return {};
    const isProven = (): boolean => devices.whyNoRoom() === undefined;
    const { neighbours, neighboursHeldMb } = devices;
    return { gpuRoom: { isProven, make, neighbours, neighboursHeldMb } };
  }

  #hear(event: ProcessEvent): void {
    const { kernel, member } = this;
    const { notify } = this.#options;
    switch (event.kind) {
      case 'message':
        this.#fromKernel(event.channel, event.message);
        break;
      case 'saved':
        this.#changes.found(event.delta);
        break;
      case 'ready':
        notify({ t: 'replica-ready', kernel, member, pid: this.#process.pid });
        this.#reporter.sendState();
        break;
      case 'died':
        this.#backlog.died(event.exit);
        notify({ t: 'process-died', kernel, member, exit: event.exit });
        break;
      case 'failed': {
        const { code, message } = event.error;
        notify({ t: 'replica-failed', kernel, member, code, message });
        break;
      }
    }
  }

  /**
   * Forwards a message of the kernel's process to the gateway. Outputs are dropped unless this
   * replica ran the latest cell, or has received a client's message since that cell started.
   */
  #fromKernel(channel: ClientChannel | 'iopub', message: JupyterMessage): void {
    const { kernel, member } = this;
    if (channel === 'stdin') this.#prompt.open(message);
    if (channel !== 'iopub')
      this.#options.notify(
        { t: 'from-kernel', kernel, member, channel },
        jupyterMessageToFrames(message),
      );
    else if (this.#isExecutor || this.#addressed) this.#outputs.add(message);
  }

  apply(index: number, entry: LogEntry): void {
    const { kernel, member } = this;
    const [former, formerCwd] = [this.#log.executor, this.#log.meta?.cwd];
    const applied = this.#log.apply(index, entry);
    const { notice, changed } = applied;
    if (entry.type !== 'state' && entry.type !== 'saved')
      this.#notifier.applied({ t: 'applied', kernel, member, index, entry: notice });
    if (changed) this.#follow(applied, former);
    const isNew = entry.type === 'annotate' && index > this.#group.lastAtOpen;
    if (isNew && this.#log.meta?.cwd !== formerCwd) this.#onFolderRenamed();
  }

  /**
   * A process that started after the rename is in the wrong directory. Replacing it loses nothing
   * while it has run no cell.
   */
  #onFolderRenamed(): void {
    const isUsed = this.#lastRunIn === this.#process.generation || this.#cell !== undefined;
    if (!isUsed) this.#supervisor.send({ kind: 'outdated' });
  }

  #follow({ index, entry }: EntryApplyResult, former: number): void {
    const { kernel, member } = this;
    this.#saving.follow(entry);
    switch (entry.type) {
      case 'start':
        this.#onStart(index, former);
        break;
      case 'yield': {
        const { cell, attempt, gpus, why = '' } = entry;
        this.#supervisor.send({ kind: 'cell-decided', isCommitted: false });
        this.#options.notify({
          t: 'yielded',
          kernel,
          cell,
          attempt,
          member,
          ...(gpus && { gpus, why }),
        });
        break;
      }
      case 'end':
      case 'abort':
        this.#onDecided(entry);
        break;
      case 'state':
        if (this.#isExecutor && this.#changes.confirmed(entry.n))
          this.#recorded(entry.delta, this.#isCellInProcess, this.#process.rechecks);
        else this.#process.changed(0);
        if (this.#isExecutor && !this.#isCellInProcess) this.#undo.wishForPreloading();
        this.#reporter.sendState();
        break;
      case 'saved':
        if (entry.unnamedBytes !== undefined) this.#reporter.sendState();
        break;
      case 'reset':
        this.#startOver();
        break;
      default:
    }
  }

  #recorded(delta: Delta, hasRun: boolean, rechecks: readonly string[]): void {
    this.#process.markApplied(delta);
    // Verify the changes only if user code may have made them. Without a cell or a client's
    // message, the process has merely pickled again what it had loaded.
    if (hasRun || this.#addressed || this.#verifier.hasOriginals)
      this.#verifier.recorded(delta, rechecks);
  }

  #onStart(index: number, former: number): void {
    const { start, submit } = this.#log.running!;
    const { executor, firstOutput = 0 } = start!;
    this.#addressed = false;
    this.#prompt.withdraw();
    if (executor !== this.member) {
      this.#verifier.forget();
      this.#undo.forget();
      // The cell runs on another replica. Restart the local process if it has threads, unsaved
      // changes or GPU state from earlier cells, because those are now obsolete.
      const lives = this.#log.pinned.length > 0 || this.#changes.isAhead;
      const hasGpus = this.#options.devices.kept() !== undefined;
      if (hasGpus || (former === this.member && lives)) this.#supervisor.send({ kind: 'outdated' });
      const standbys = this.#group.members.filter((each) => each.member !== executor);
      const isVoter = this.#group.node.config.voters.includes(this.member);
      this.#process.standBy(standbys[0]?.member === this.member, isVoter);
      this.#group.transferTo(executor);
      return;
    }
    if (former !== this.member) this.#reporter.sendAgain();
    // Report now, so that the gateway knows that this agent verifies saved variables before it
    // hears of the cell's end.
    if (this.#verifier.status !== undefined) this.#reporter.sendState();
    this.#options.outputs.advanceTo(firstOutput);
    // A cell started before this host reopened the log may already have run. Never run it twice.
    if (index <= this.#group.lastAtOpen) return;
    // The gateway runs cells here, so it has abandoned the restore that claimed the kernel.
    if (this.#options.saver?.isSuperseded(this.kernel)) this.#saving.takeBack();
    this.#outputs.begin(start!, submit);
    if (submit.cell !== this.#lastStarted)
      this.#say('kernel', noteAfterAgentStop(this.#log, start!.count));
    this.#lastStarted = submit.cell;
    this.#process.prioritize();
    const fault = this.#faults.shift();
    this.#supervisor.send({ kind: 'cell-started', start: start!, submit, fault });
  }

  /** Shows a text under the running cell. */
  #say(kind: NoteKind, text: string): void {
    const header = this.#log.running?.submit.header;
    if (text !== '' && header !== undefined)
      this.#outputs.add(buildStreamNote(kind, text, encodeUtf8(header), this.kernel));
  }

  #onDecided(entry: EndEntry | AbortEntry): void {
    const { outputs } = this.#options;
    outputs.decided(entry.cell);
    if (entry.type === 'end') outputs.advanceTo(entry.lastOutput + 1);
    const isOwn = this.#cell?.start.cell === entry.cell;
    const hasRun = isOwn && this.#isCellInProcess;
    const isCommitted = entry.type === 'end';
    if (hasRun) this.#lastRunIn = this.#process.generation;
    if (!hasRun) this.#process.changed();
    else if (isCommitted) this.#recorded(entry.delta, true, this.#process.rechecks);
    if (hasRun && this.#process.wantsVerification) this.#verifier.request();
    const ranIn = hasRun ? this.#process.generation : undefined;
    if (isCommitted && isOwn) this.#changes.afterCell(entry.n ?? 0, ranIn);
    const isGuest = isOwn && isFromGuestClient(this.#cell!.submit);
    if (isCommitted && hasRun) this.#backlog.afterCell(entry.timings, isGuest);
    if (isOwn) this.#supervisor.send({ kind: 'cell-decided', isCommitted });
    this.#undo.afterCell(entry.cell, isCommitted ? entry.command : undefined, isOwn, isGuest);
    if (isCommitted) this.#reporter.sendState(entry.timings.captureMs + entry.timings.saveMs);
  }

  #startOver(): void {
    this.#verifier.forget();
    this.#undo.forget();
    this.#supervisor.send({ kind: 'reset' });
    this.#reporter.sendState(0);
  }

  snapshot(): unknown {
    this.#saving.outdated();
    return this.#log.state();
  }

  restore(state: unknown): void {
    const before = this.#table.restore(state);
    this.#options.outputs.advanceTo(this.#log.lastOutput + 1);
    if (before.applied > 0) this.#leaveBehind(before);
    this.#process.changed();
  }

  /** After a snapshot from the leader, discards what the process did that is not in the log. */
  #leaveBehind({ executor, pinned, resets, replacedAt }: KernelLogStateMachine): void {
    const cell = this.#cell;
    const lost = cell !== undefined && !this.#table.isInForce(cell.start);
    const demoted = executor === this.member && !this.#isExecutor;
    if (demoted) this.#verifier.forget();
    const differs = this.#changes.isAhead || (demoted && pinned.length > 0);
    if (this.#log.resets !== resets || this.#log.replacedAt !== replacedAt) this.#startOver();
    else if (differs && (lost || cell === undefined)) this.#supervisor.send({ kind: 'reset' });
    else if (lost) this.#supervisor.send({ kind: 'cell-decided', isCommitted: false });
  }

  onRole({ role }: RaftRoleStatus): void {
    this.#saving.onRole();
    if (role !== 'leader' || this.#log.meta !== undefined) return;
    const created = this.#group.propose([{ v: 1, type: 'create', meta: this.#meta }]);
    this.#inBackground('the first entry of a kernel was not written', created);
  }

  onLostQuorum(): void {
    this.#options.notify({ t: 'lost-quorum', kernel: this.kernel, member: this.member });
  }

  onFailed(error: unknown): void {
    this.#dead = true;
    const { code: own = '', message = String(error) } = error as Partial<NbosError>;
    const code = LOG_FAILURES.includes(own) ? own : 'replica-stopped';
    const { kernel, member } = this;
    this.#options.notify({ t: 'replica-failed', kernel, member, code, message });
    this.#inBackground('a temporary process did not end', this.#verifier.stop());
    this.#undo.discardSuccessor();
    const why = `The log on this host failed: ${message}.`;
    this.#supervisor.send({ kind: 'cell-failed', message: why });
    this.#inBackground('a kernel process did not end', this.#supervisor.stop(false));
  }

  step(messages: readonly RaftMessage[], from: string): void {
    this.#group.step(messages, from);
  }

  get isBusy(): boolean {
    if (this.#ticks.isBusy) return true;
    if (this.#dead) return false;
    return (
      this.#group.isBusy ||
      this.#supervisor.isBusy ||
      this.#notifier.isBusy ||
      this.#changes.isBusy ||
      this.#verifier.isBusy
    );
  }

  get isIrreplaceable(): boolean {
    if (this.#dead || !this.#isExecutor || this.#process.generation === 0) return false;
    const isUnsaved = this.#isCellInProcess || this.#changes.isAhead || isPinned(this.#log);
    return isUnsaved || this.#group.voterHosts.length === 1;
  }

  tick(): void {
    this.#ticks.tick();
    if (this.#dead) return;
    this.#group.tick();
    this.#notifier.tick();
    this.#supervisor.tick();
    this.#hurryForCells();
    const isIdle = this.#cell === undefined;
    if (isIdle && this.#group.node.leader !== NO_MEMBER) this.#decider.abandonOld();
    const maySave = isIdle && this.#isExecutor && !this.#supervisor.betweenCells.isInGpuCallback;
    this.#changes.tick(maySave && this.#backlog.isSaveDue, () => this.#backlog.saveInPause());
    if (this.#leftovers.takeEnd()) this.#reporter.sendState();
    this.#verifier.tick();
    this.#undo.tick();
    this.#saving.tick();
  }

  /** A cell that no replica has started may be waiting for this process, so speed up its start. */
  #hurryForCells(): void {
    const { open, running } = this.#log;
    if (open.size === 0 || running !== undefined) {
      this.#cellWaitsSince = undefined;
      return;
    }
    const now = this.#options.now();
    this.#cellWaitsSince ??= now;
    if (now - this.#cellWaitsSince >= HURRY_AFTER_MS && this.#process.state !== 'ready') {
      this.#process.prioritize();
      this.#supervisor.send({ kind: 'hurry' });
    }
  }

  hostGone(host: string): void {
    if (!this.#dead) this.#group.hostGone(host);
  }

  propose(entries: readonly LogEntry[]): Promise<void> {
    this.#notifier.asked();
    return this.#group.propose(entries);
  }

  proposeHere(entries: readonly LogEntry[]): Promise<ForwardedEntriesReply> {
    return this.#group.proposeHere(entries);
  }

  async changeMembers(add: MemberAddress | undefined, remove: number | undefined): Promise<void> {
    const group = this.#group;
    const { role, config } = group.node;
    const removesVoter = remove !== undefined && config.voters.includes(remove);
    const leavesOne = config.voters.length === 2 || (this.latestMeta ?? this.#meta).replicas === 1;
    if (removesVoter && role === 'leader' && leavesOne)
      await evacuateLastCopy({ ...this.#options, table: this.#table, group }, remove);
    await group.changeMembers(add, remove);
  }

  bridge(port: number): Promise<PortBridge> {
    const bridge = this.#process.bridge(port);
    if (bridge !== undefined) return bridge;
    throw new NbosError('request-refused', 'the kernel has no process on this host');
  }

  toKernel(channel: ClientChannel, message: JupyterMessage): void {
    this.#addressed = true;
    if (channel === 'stdin' && !this.#prompt.accept(message)) return;
    const type = readField(message.header, 'msg_type');
    if (type === 'interrupt_request') this.#prompt.withdraw();
    if (type === 'comm_msg') this.#changes.expectChange();
    if (channel === 'shell' && this.#supervisor.betweenCells.holds(message)) return;
    const send = (): void => this.#process.send(channel, message);
    // A standby must have the variables before it answers in the place of the executor.
    if (this.#isExecutor || this.#process.state !== 'behind') send();
    else this.#process.inStep().then(send, send);
  }

  async interrupt(): Promise<void> {
    this.#prompt.withdraw();
    this.#supervisor.betweenCells.cancel();
    this.#supervisor.send({ kind: 'interrupt' });
  }

  suspend(attempt: number, maxMb: number): Promise<SuspendAnswer> {
    return this.#supervisor.suspend(attempt, maxMb);
  }

  resume(attempt: number, claim?: MemoryClaim): Promise<ResumeAnswer> {
    return this.#supervisor.resume(attempt, claim);
  }

  /** Waits for background verification instead of forcing it, so that a new cell can cancel it. */
  async vacateGpu(): Promise<boolean> {
    const { now, devices } = this.#options;
    const { nextAttempt } = this.#log;
    const { generation } = this.#process;
    const until = now() + MAX_VACATE_MS;
    const isWanted = (): boolean => {
      const isSamePause = this.#log.open.size === 0 && this.#log.nextAttempt === nextAttempt;
      const isSameProcess = this.#process.generation === generation && devices.kept() !== undefined;
      const isSafe = this.#backlog.held === '';
      return !this.#dead && isSamePause && isSameProcess && isSafe && now() < until;
    };
    const save = async (): Promise<boolean> =>
      isWanted() && (await this.#backlog.flushInPause()) && isWanted();
    await this.#supervisor.idle();
    if (!(await save())) return false;
    this.#verifier.request();
    while (isWanted() && this.#verifier.status === 'pending') await this.#ticks.wait(0);
    // The second save finds what has changed during the verification.
    if (!(await save()) || this.#verifier.status !== 'passed') return false;
    if (this.#changes.isAhead || unsavedCellsText(this.#log) !== '') return false;
    this.#supervisor.send({ kind: 'vacate' });
    return this.#process.generation !== generation;
  }

  async resendOutputs(from: number): Promise<void> {
    await this.#outputs.sendFrom(from);
    const { request } = this.#prompt;
    if (request !== undefined && this.#isCellInProcess) this.#fromKernel('stdin', request);
  }

  outputsSeen(upTo: number): void {
    this.#options.outputs.outputsSeen(upTo);
  }

  wake(): void {
    if (this.#meta.visits) this.#saving.takeBack();
    this.#supervisor.send({ kind: 'wake' });
  }

  async rest(
    force = false,
    keepLevel = Number.POSITIVE_INFINITY,
    isClosed = false,
  ): Promise<SavedStateReport | undefined> {
    const keeps = this.#isExecutor && !this.#meta.visits;
    if (keeps && this.#cell === undefined) {
      const { nextAttempt } = this.#log;
      await (force ? this.#flushBeforeEnd() : this.#collectLast()).catch((error: unknown) => {
        if (!force) throw error;
        this.#options.log.warn({ kernel: this.kernel, err: error }, 'a process ends regardless');
      });
      // Keep the process if the gateway has given up waiting and started another cell meanwhile.
      if (this.#log.nextAttempt !== nextAttempt)
        throw new NbosError('change-refused', 'a cell has started meanwhile');
      if (this.#backlog.keepLevel > keepLevel) return this.#reporter.state();
    }
    this.#options.preloader?.forget(this.kernel);
    await this.#supervisor.rest(isClosed && this.#isExecutor);
    return undefined;
  }

  pageOut(): Promise<number> {
    const isIdle = (): boolean => !this.#dead && this.#log.open.size === 0;
    return pageOutProcessTree(this.#process.pid, isIdle).finally(() =>
      this.#reporter.measureAgain(),
    );
  }

  /**
   * Saves and verifies the process's last changes before hibernation. Rejects if that reveals state
   * that would be lost with the process.
   */
  async #collectLast(): Promise<void> {
    const before = unsavedStateText(this.#log.condition);
    if (pinReason(this.#log, 'disk') !== '') await this.#flushBeforeEnd();
    await this.#flush(true);
    const held = unsavedStateText(this.#log.condition) || this.#verifier.problem;
    if ((before === '' && held !== '') || this.#verifier.status === 'failed')
      throw new NbosError(
        'change-refused',
        `hibernating would lose unsaved state: ${allUnsavedStateText(this.#log.condition) || held}`,
      );
  }

  async flush(releasesLeftovers = false): Promise<SavedStateReport> {
    if (releasesLeftovers && this.#log.open.size === 0) this.#leftovers.release();
    // Wait until this replica has applied the cell's end: the gateway may have heard of the end
    // from a faster replica.
    while (this.#cell?.phase.kind === 'over') await this.#ticks.wait(0);
    await this.#flush(true);
    return this.#reporter.state();
  }

  async #flush(verifies: boolean): Promise<void> {
    await this.#supervisor.idle();
    if (!this.#isExecutor || this.#cell !== undefined) return;
    await (verifies ? this.#backlog.flushAndVerify() : this.#backlog.flush());
  }

  async #flushBeforeEnd(): Promise<void> {
    await this.#flush(false);
    if (this.#isExecutor && this.#cell === undefined) await this.#backlog.saveHeldBack();
  }

  async fork(source: ForkPointOptions): Promise<ForkedState> {
    while (this.#cell?.phase.kind === 'over') await this.#ticks.wait(0);
    // Save without verifying: the source kernel keeps its process, so forking can lose nothing.
    await this.#flush(false);
    const state = forkedState(this.#log, source);
    await this.#ensure(state.delta.units);
    this.#undo.afterFork(source.at === undefined);
    return state;
  }

  borrow(cell: number, state: OtherNotebookVariables): void {
    this.#undo.borrow(cell, state);
  }

  describe(request: FingerprintRequest): Promise<string | undefined> {
    return this.#verifier.describe(request);
  }

  save(): Promise<SaveCheckAnswer> {
    return this.#saving.save();
  }

  unnamedBytes(): number {
    const { history } = this.#log;
    return this.#dead || history.bytes === 0 ? 0 : history.bytes - history.namedBytes;
  }

  get usesGpus(): boolean {
    if (this.#options.devices.kept() !== undefined) return true;
    return this.#supervisor.betweenCells.position().wantsGpu !== undefined;
  }

  position(): ReplicaHeartbeat {
    const gpuIdleMs = this.#options.devices.idleMs?.() ?? 0;
    const gpuMemory = this.#options.devices.memory?.();
    const handover = this.#supervisor.slowHandover;
    return {
      ...(handover && { loading: HOST_WAIT_TEXTS[handover], handover }),
      ...this.#reporter.position(),
      ...(gpuMemory && { gpuMemory }),
      ...(gpuIdleMs > 0 ? { gpuIdleMs } : {}),
      ...this.#kept(),
      ...this.#supervisor.betweenCells.position(),
    };
  }

  report(): KernelReport {
    return { ...this.#reporter.report(), ...this.#kept() };
  }

  #kept(): Pick<
    ReplicaHeartbeat,
    | 'kept'
    | 'hasClaim'
    | 'exhaustedCell'
    | 'lateGpus'
    | 'awaitedMb'
    | 'awaitsRoom'
    | 'isSuspended'
    | 'suspendedMs'
    | 'suspensionMs'
  > {
    const kept = this.#options.devices.kept();
    if (this.#cell === undefined) return { ...(kept && { kept }) };
    const now = this.#options.now();
    const { phase, suspendedAt = now, suspendedMs, lateGpus, start } = this.#cell;
    const awaitedMb = this.#options.devices.awaitedMb();
    const isSuspended = phase.kind === 'over' ? phase.wasSuspended : phase.kind === 'suspended';
    return {
      ...(kept && { kept }),
      ...((start.claim || this.#options.devices.isShared()) && { hasClaim: true }),
      ...(this.#supervisor.sharedRun?.isExhausted && { exhaustedCell: start.cell }),
      ...(awaitedMb > 0 && { awaitedMb }),
      ...(this.#supervisor.awaitsRoom && { awaitsRoom: true }),
      ...(lateGpus && phase.kind !== 'over' && { lateGpus }),
      ...(isSuspended && { isSuspended, suspensionMs: Math.round(now - suspendedAt) }),
      suspendedMs: Math.round(suspendedMs + now - suspendedAt),
    };
  }

  fault(fault: AgentFault): void {
    if (fault.kind === 'kill-replica') this.#process.died('killed by an injected fault');
    if (fault.kind === 'fail-next') this.#faults.push('fail');
    if (fault.kind === 'yield-next')
      for (let time = 0; time < fault.times; time++) this.#faults.push('yield');
  }

  async stop(how: 'leave' | 'purge', isClosed = false): Promise<void> {
    const { store, blobs, outputs } = this.#options;
    if (how === 'leave') await this.#flushLast();
    this.#dead = true;
    this.#decider.stop();
    this.#saving.stop();
    this.#options.preloader?.forget(this.kernel);
    await Promise.all([
      this.#group.stop(),
      this.#supervisor.stop(isClosed && this.#isExecutor),
      this.#verifier.stop(),
      this.#undo.close(),
    ]);
    await outputs.close();
    if (how === 'leave') return;
    await store.remove(this.kernel);
    await blobs.remove(this.kernel);
  }

  /**
   * Saves the unsaved cells of a kernel. Call before the agent begins to shut down.
   * Interrupts a running cell first, because killing its process would lose the cell's progress.
   */
  saveLast(): Promise<void> {
    this.#isAgentStopping = true;
    this.#lastSave ??= this.#saveBeforeEnd();
    return this.#lastSave;
  }

  /**
   * Saves the variables because Docker is stopping the kernel's container. Resolves false if the
   * agent is stopping too: the agent then ends the process itself, so that a job counts as lost
   * with its host.
   */
  async #saveForContainerStop(): Promise<boolean> {
    const { now } = this.#options;
    const until = now() + STOP_SIGNAL_SPREAD_MS;
    while (!this.#dead && !this.#isAgentStopping && now() < until) await this.#ticks.wait(0);
    this.#lastSave ??= this.#saveBeforeEnd();
    await this.#lastSave;
    if (this.#isAgentStopping) return false;
    this.#lastSave = undefined;
    this.#isStopping = false;
    return true;
  }

  async #saveBeforeEnd(): Promise<void> {
    this.isEnding = true;
    await this.#saveUnsavedCells().finally(() => (this.isEnding = false));
    const shortage =
      this.#isExecutor && this.#process.generation > 0 && unsavedForShortageText(this.#log);
    if (!shortage) return;
    // Log as an error: warnings do not reach the operator's terminal.
    const about = { kernel: this.kernel, user: this.#meta.userId };
    this.#options.log.error(about, `a kernel loses variables as its host stops: ${shortage}`);
  }

  /** A job is not interrupted: it has no variables, and must fail with its host to be retried. */
  get #runsUsersCell(): boolean {
    return this.#log.runsCountedCell && cellOrJobNoun(this.#meta) === 'cell';
  }

  async #saveUnsavedCells(): Promise<void> {
    const { mayLag, lostCells } = this.#changes;
    const isHeldBack = this.#process.generation > 0 && pinReason(this.#log, 'disk') !== '';
    const isUnsaved = isHeldBack || (mayLag && unsavedCellsText(this.#log) !== '');
    if (this.#dead || !(isUnsaved || this.#runsUsersCell)) return;
    if (!this.#isExecutor) return this.#awaitExecutorsSave();
    if (lostCells !== '' && !this.#runsUsersCell) return;
    const late = sleep(MAX_LAST_SAVE_MS, undefined, { ref: false });
    const saved = this.#interruptForStop().then(() => this.#flushBeforeEnd());
    await Promise.race([saved, late]).catch((err: unknown) =>
      this.#options.log.warn({ kernel: this.kernel, err }, 'the last cells were not saved'),
    );
  }

  /** Interrupts the running cell, if there is one, and waits a limited time for its end. */
  async #interruptForStop(): Promise<void> {
    if (this.#cell === undefined) return;
    const { limits, now } = this.#options;
    const { start, run, result } = this.#cell;
    if (this.#runsUsersCell && this.#isCellInProcess && result === undefined) {
      this.#decider.markInterrupted(start);
      this.#say('kernel', AGENT_STOP_NOTE);
    }
    // A long cell may spend this share of its run time on saving before it replies.
    const savingMs = ((now() - (run?.at ?? now())) * limits.saveShare) / 2;
    this.#isStopping = true;
    await this.interrupt();
    // A suspended cell gets the interrupt only when it has its GPUs back.
    while (this.isSuspended) await this.#ticks.wait(0);
    const until = now() + MAX_INTERRUPT_MS + savingMs;
    while (this.#cell !== undefined && !this.#dead && now() < until) await this.#ticks.wait(0);
  }

  get isSuspended(): boolean {
    return !this.#dead && this.#cell?.suspendedAt !== undefined;
  }

  async freeGpus(): Promise<void> {
    await this.#flushLast();
    await this.#supervisor.stop(false);
  }

  get mustSaveNow(): boolean {
    const hasProgress = !this.#dead && this.#isExecutor && this.#runsUsersCell;
    return hasProgress && isMajorityLeaving(this.#peers, this.#group.members);
  }

  get #peers(): KernelPeers {
    const { peers, now } = this.#options;
    return { kernel: this.kernel, peers, now };
  }

  /** When a whole site stops, the executor's last save needs this replica's vote and disk. */
  async #awaitExecutorsSave(): Promise<void> {
    const { now } = this.#options;
    const from = now();
    const isSaving = (): boolean => {
      const executor = this.#group.members.find(({ member }) => member === this.#log.executor);
      if (this.#dead || executor === undefined || this.#process.state === 'resting') return false;
      const limitMs = standbyWaitMs(this.#peers, executor.host, Boolean(this.#log.running));
      const isUnsaved = unsavedCellsText(this.#log) !== '' || pinReason(this.#log, 'disk') !== '';
      return (isUnsaved || this.#runsUsersCell) && now() - from < limitMs;
    };
    while (isSaving()) await this.#ticks.wait(0);
  }

  /**
   * Saves postponed GPU state before the agent stops. There is a timeout because the other hosts,
   * which the commit needs, may be shutting down too.
   */
  async #flushLast(): Promise<void> {
    if (
      this.#dead ||
      this.#supervisor.state.mode === 'stopped' ||
      unsavedCellsText(this.#log) === ''
    )
      return;
    const { log, limits } = this.#options;
    const late = sleep(limits.gpuParkMs, undefined, { ref: false });
    await Promise.race([this.#flush(false), late]).catch((error: unknown) =>
      log.warn({ kernel: this.kernel, err: error }, 'the last cells were not saved'),
    );
  }

  #inBackground(what: string, work: Promise<unknown>): void {
    runInBackground(this.#options.log, what, work, { kernel: this.kernel });
  }
}
