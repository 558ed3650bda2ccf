import { randomUUID } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import pLimit from 'p-limit';
import { NbosError } from '../../../core/errors.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { setStallAwareTimeout } from '../../../util/async/stall-aware-timeout.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import type {
  KernelRights,
  KernelRightsAndSecrets,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { inboxFullResponse } from '../../protocol/jupyter/inbox-limits.ts';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../protocol/jupyter/user-notes.ts';
import { MAX_LAST_SAVE_MS, SLOW_BYTES_PER_MS } from '../../protocol/limit-definitions.ts';
import type { Delta, StateUnit } from '../../protocol/log/entries.ts';
import { mergeDeltas } from '../../protocol/log/state-delta.ts';
import { isBetweenCellGpuRequest } from '../../protocol/wire/between-cell-gpu.ts';
import {
  type HelperProcessFacts,
  parseProcessFacts,
} from '../../protocol/wire/helper-process-report.ts';
import { CellStartMarker } from './cell-start-marker.ts';
import { prepareExecuteRequest, replyRequestsExit } from './connection/cell-request.ts';
import { SubshellTracker, withoutSubshellId } from './connection/subshells.ts';
import { isWidgetQuery } from './connection/widget-queries.ts';
import type { KernelChannel } from './connection/zmq-kernel-client.ts';
import { splitKernelVariables, withExpanded } from './environment/kernelspec-variables.ts';
import { setVisibleGpusSnippet } from './environment/visible-gpus-code.ts';
import { readHelperModuleSource } from './helper-injection.ts';
import {
  JupyterProcess,
  type JupyterProcessOwner,
  kernelDiedError,
  type ParentHeaderIds,
} from './jupyter-process.ts';
import { HelperGpuClient, type ProcessGpuClient } from './kernel-gpu-operations.ts';
import type { KernelLauncher, ProcessLogger, StartedProcess } from './launcher.ts';
import { KERNEL_LIMITS, type KernelLimits } from './limits.ts';
import { pollLoadedModules } from './loaded-modules.ts';
import type { GpuMemoryService } from './memory-requests/request.ts';
import { GpuMemoryRequestSocket } from './memory-requests/request-socket.ts';
import { StallGuard } from './pause-cells-on-agent-stall.ts';
import { hasRunnableThread } from './process-tree/descendants.ts';
import { pauseExceptServers } from './process-tree/partial-pause.ts';
import { removeTree } from './remove-folder-tree.ts';
import { runGpuCheckpointer } from './run-gpu-checkpointer.ts';
import type {
  ApplyResult,
  CellResult,
  CellRunRequest,
  CopyComparisonStatus,
  IdleSaveWindow,
  KernelRuntime,
  LoadProgress,
  PortBridge,
  PreloadImports,
  RuntimeOptions,
  StateUpdate,
} from './runtime.ts';
import type { StandbyStartQueue } from './standby-start-queue.ts';
import { type ParsedChangeReport, splitOffChangeReport } from './state/change-reports.ts';
import { StateExchange } from './state/state-exchange.ts';
import { UnsavedVariableWarnings } from './state/unsaved-warnings.ts';

/** What all kernel processes of a host share. */
export interface SharedRuntimeSettings {
  readonly place: KernelLauncher;
  readonly python?: string;
  /** Largest total size of one kernel's saved variables, in bytes. 0 means no limit. */
  readonly quotaBytes: number;
  readonly limits?: Partial<KernelLimits>;
  readonly log: ProcessLogger;
}

/** Message types that are forwarded between cells even if their parent is the agent's request. */
const LATE_OUTPUT = /^(stream|display_data|update_display_data|error|clear_output|comm_)/;

const NOTHING: Delta = { units: [], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };

const UPKEEP_MS = 5_000;
/** Timeout for preloading imports. An undo or a fork that takes over the process waits for them. */
const MAX_PRELOAD_MS = 120_000;
/** Most times that recording is repeated after disk space was freed for it. */
const MAX_RETRIES = 5;

type Secrets = NonNullable<KernelRightsAndSecrets['secrets']>;

interface Running {
  msgId: string;
  hasGpus: boolean;
  reply: JupyterMessage | undefined;
  idle: boolean;
  timer: NodeJS.Timeout | undefined;
  done(): void;
  fail(error: Error): void;
}

/** KernelRuntime over an operating system process; see runtime.ts for the contract. */
export class ProcessRuntime implements KernelRuntime {
  lastCollect = { cpuMs: 0, isQuiet: false, gaveWay: false };
  loaded: KernelRuntime['loaded'];
  #options: RuntimeOptions;
  /** The rights and secrets with which the process was started. */
  #grant: KernelRightsAndSecrets | undefined;
  #preloading: Promise<unknown> = Promise.resolve();
  readonly #host: SharedRuntimeSettings;
  readonly #limits: KernelLimits;
  readonly #startQueue: StandbyStartQueue;
  /** Aborted to start the process at once, without waiting for a slot in the host's start queue. */
  readonly #hurry = new AbortController();
  readonly #stopped = new AbortController();
  #kernel: JupyterProcess | undefined;
  #taken: JupyterProcess | undefined;
  #exchange: StateExchange | undefined;
  #gpuRoom: Promise<GpuMemoryRequestSocket | undefined> | undefined;
  #openRoom: GpuMemoryRequestSocket | undefined;
  #state: KernelRuntime['state'] = 'starting';
  #running: Running | undefined;
  #helper = false;
  #skipsAnnouncement = false;
  /** A client's request or a callback may be queued ahead of the next cell in the kernel. */
  #mayBeBusy = false;
  readonly #mark = new CellStartMarker();
  readonly #subshells = new SubshellTracker();
  readonly #cuda = new HelperGpuClient({
    ask: (channel, type, content, ms = this.#limits.loadMs) =>
      this.#kernel!.ask(channel, type, content, ms),
    checkpoint: (...order) => runGpuCheckpointer(this.#kernel!.process!, ...order),
    runningCell: () => this.#running,
    isRunnable: () => hasRunnableThread(this.pid),
    isWaitingForRoom: () => this.#openRoom?.isWaiting === true,
  });
  /** Number of the latest pause in which the helper was asked to collect. */
  #pauses = 0;
  #isPaused = false;
  #endPartialPause: (() => void) | undefined;
  /** True while state is being loaded. Output printed meanwhile is discarded. */
  #applying = false;
  /** The user has called `exit()`. */
  #exits = false;
  #lastHeader: Uint8Array | undefined;
  readonly #saveQueue = pLimit(1);
  #upkeep: PeriodicTimer | undefined;
  #guard: StallGuard | undefined;
  #setUpError = '';
  readonly #unsavedNotes = new UnsavedVariableWarnings();
  /** The GPUs that a kernel without the helper was last told. */
  #shownGpus: string | undefined;
  diedRecording = false;
  wantsVerification = false;
  facts: HelperProcessFacts = {};
  rechecks: readonly string[] = [];
  readonly #owner: JupyterProcessOwner = {
    message: (channel, message, parent) => this.#message(channel, message, parent),
    ownOutput: (message) => this.#ownOutput(message),
    exit: (exit, isOutOfMemory) => this.#exited(exit, isOutOfMemory),
  };

  /**
   * `taken` is a prewarmed process to use instead of a new one, with the same argv and hash seed.
   */
  constructor(
    options: RuntimeOptions,
    host: SharedRuntimeSettings,
    startQueue: StandbyStartQueue,
    taken?: JupyterProcess,
  ) {
    this.#options = options;
    this.#host = host;
    this.#limits = { ...KERNEL_LIMITS, ...host.limits };
    this.#startQueue = startQueue;
    this.#taken = taken;
  }

  get #stopping(): boolean {
    return this.#stopped.signal.aborted;
  }

  get pid(): number {
    return this.#kernel?.pid ?? 0;
  }

  memoryMb(): number | undefined {
    return this.#kernel?.memoryMb();
  }

  get state(): KernelRuntime['state'] {
    return this.#running !== undefined ? 'busy' : this.#state;
  }

  get cards(): ProcessGpuClient | undefined {
    return this.#helper ? this.#cuda : undefined;
  }

  /**
   * Why the Python helper, which saves and loads variables, is unavailable in the process, or ''.
   */
  get helperError(): string {
    return this.#kernel?.helperError || this.#setUpError;
  }

  async start(): Promise<void> {
    const { niced, blobs } = this.#options;
    // Synchronous, so that the directory cannot appear after the kernel has been deleted.
    mkdirSync(blobs, { recursive: true, mode: 0o700 });
    if (niced && !(await this.#host.place.canPrioritize()))
      await pause(this.#limits.standbyDelayMs);
    if (!niced || this.#taken !== undefined) this.#hurry.abort();
    const grant = (await this.#options.grant?.(this.#stopped.signal)) ?? {};
    if (this.#kernel !== undefined && (await this.#keepsHandedOver(this.#kernel, grant))) return;
    this.#grant = grant;
    await this.#startQueue.run(this.#hurry.signal, () => this.#start(grant));
  }

  async #start({ secrets = {}, ...rights }: KernelRightsAndSecrets): Promise<void> {
    const { meta, niced } = this.#options;
    if (this.#stopping) throw kernelDiedError('it was stopped while it started');
    const kernel = (await this.#takePooled(rights)) ?? (await this.#fresh(rights, secrets));
    if (this.#stopping) throw kernelDiedError('it was stopped while it started');
    this.#kernel = kernel;
    if (kernel.pid === 0) await kernel.launch();
    else if (!niced) this.prioritize();
    if (meta.language === 'python' && kernel.helperError === '') await this.#setUp(kernel, secrets);
    if (kernel.dead !== '') throw kernelDiedError(kernel.dead);
    this.#state = 'ready';
    this.#host.log.info(
      { kernel: meta.kernel, kernelPid: kernel.pid, ...kernel.process?.anchor },
      'the process of a kernel is ready',
    );
    this.#guard = new StallGuard(kernel.process!, this.#options, () => this.#isPaused);
    const everyMs = Math.max(100, Math.min(UPKEEP_MS, this.#options.orphanMs / 3));
    this.#upkeep = new PeriodicTimer(everyMs, () => this.#attend()).unref();
    runInBackground(
      this.#host.log,
      'a container was not ended',
      this.#endOnRequest(kernel.process!),
    );
  }

  async #endOnRequest(process: StartedProcess): Promise<void> {
    if (process.stopRequested === undefined) return;
    await process.stopRequested;
    if ((await this.#options.events.stopRequested?.()) ?? true) await process.kill();
  }

  async preload(request: PreloadImports): Promise<boolean> {
    const kernel = this.#usable('import');
    this.#openRoom?.offerLibrary();
    if (!this.#helper) return false;
    const asked = kernel.ask('shell', 'nbos_preload_request', request, MAX_PRELOAD_MS);
    this.#preloading = asked.then(({ isDone }) => isDone === true);
    return (await this.#preloading) === true;
  }

  handOver(options: RuntimeOptions): void {
    this.#options = { ...options, directory: this.#options.directory };
    this.#state = 'starting';
    this.prioritize();
  }

  /**
   * Assigns a process that was started in advance to its kernel. If the process is no longer
   * suitable, ends it and resolves false.
   */
  async #keepsHandedOver(kernel: JupyterProcess, grant: KernelRightsAndSecrets): Promise<boolean> {
    const { blobs, isAhead } = this.#options;
    const assign = async (): Promise<boolean> => {
      if (!isDeepStrictEqual(grant, this.#grant) || (await this.#preloading) === false)
        return false;
      if (await kernel.isOutdated()) return false;
      const before = this.#exchange!.folders;
      const folders = before.inside
        ? await kernel.process!.folders(blobs)
        : { ...before, shown: blobs };
      this.#exchange = new StateExchange(folders, blobs, this.#limits.recordBytes);
      const content = {
        blobs: (folders.inside ?? folders).shown,
        notebook: this.#notebook,
        isAhead,
      };
      return (await kernel.ask('shell', 'nbos_assign_request', content))['status'] === 'ok';
    };
    const isKept = (await assign().catch(() => false)) && kernel.dead === '' && !this.#stopping;
    if (isKept) this.#state = 'ready';
    else await this.#dropProcess(kernel);
    return isKept;
  }

  async #dropProcess(kernel: JupyterProcess): Promise<void> {
    kernel.handOver({ message: () => {}, ownOutput: () => {}, exit: () => {} });
    this.#upkeep?.stop();
    this.#guard?.stop();
    this.loaded = undefined;
    this.#preloading = Promise.resolve();
    await kernel.kill();
    await (await this.#gpuRoom)?.close();
    await this.#exchange?.folders.remove();
    this.#kernel = undefined;
    this.#gpuRoom = undefined;
    this.#openRoom = undefined;
    if (!this.#stopping) this.#state = 'starting';
  }

  get #notebook(): string {
    const meta = this.#options.latestMeta?.() ?? this.#options.meta;
    return meta.path && join(meta.movedTo ?? meta.cwd, basename(meta.path));
  }

  async #takePooled(rights: KernelRights): Promise<JupyterProcess | undefined> {
    const taken = this.#taken;
    const isOutdated =
      taken && (!isDeepStrictEqual(taken.rights, rights) || (await taken.isOutdated()));
    this.#taken = undefined;
    if (isOutdated) await taken?.kill();
    if (taken?.dead !== '' || isOutdated) return undefined;
    taken.handOver(this.#owner);
    return taken;
  }

  async #fresh(rights: KernelRights, secrets: Secrets): Promise<JupyterProcess> {
    const { meta, directory, niced, isAhead = false } = this.#options;
    const { plain, templates } = splitKernelVariables(meta);
    // Python gets secrets through the helper, since the engine stores a container's env on disk.
    const env = meta.language === 'python' ? plain : { ...plain, ...secrets };
    const launch = await this.#host.place.launch({ ...meta, env, rights });
    const options = {
      place: this.#host.place,
      ...launch,
      env: withExpanded(launch.env, templates),
      directory,
      niced,
      pooled: isAhead,
      python: meta.language === 'python',
      limits: this.#limits,
      log: this.#host.log,
    };
    return new JupyterProcess(options, this.#owner);
  }

  async #setUp(kernel: JupyterProcess, secrets: Secrets): Promise<void> {
    const { blobs, isTemporary, isAhead, latestMeta } = this.#options;
    const folders = await kernel.process!.folders(blobs);
    const meta = latestMeta?.() ?? this.#options.meta;
    this.#exchange = new StateExchange(folders, blobs, this.#limits.recordBytes);
    // Look the handlers up for each request, because `handOver` replaces them.
    const room: GpuMemoryService = {
      isProven: () => this.#options.events.gpuRoom!.isProven(),
      make: (request) => this.#options.events.gpuRoom!.make(request),
      neighbours: () => this.#options.events.gpuRoom!.neighbours(),
      neighboursHeldMb: () => this.#options.events.gpuRoom!.neighboursHeldMb(),
    };
    if (this.#options.events.gpuRoom && !this.#stopping)
      this.#gpuRoom = GpuMemoryRequestSocket.open(folders, room, this.#host.log);
    this.#openRoom = await this.#gpuRoom;
    const content = {
      gpuRoom: this.#openRoom?.path,
      hostGpus: meta.sessionType === JOB_SESSION_ID ? 0 : this.#options.hostGpus,
      key: meta.stateKey,
      directory: (folders.inside ?? folders).home,
      blobs: (folders.inside ?? folders).shown,
      home: kernel.rights.account === undefined ? '' : kernel.home,
      cwd: meta.cwd,
      notebook: this.#notebook,
      env: splitKernelVariables(meta).plain,
      secrets,
      hashSeed: meta.hashSeed,
      lifeline: kernel.process!.lifeline,
      isTemporary,
      isAhead,
      quotaBytes: this.#host.quotaBytes,
      outputBytes: this.#limits.outputBytes,
      outputBuffers: this.#limits.outputBuffers,
      excluded: [],
      isContained: this.#host.place.isolates?.({}) === true,
      tree: kernel.process!.anchor,
    };
    const answer = await kernel.ask('shell', 'nbos_setup_request', content, this.#limits.answerMs);
    this.#helper = answer['status'] === 'ok';
    this.#skipsAnnouncement = answer['skipsAnnouncement'] === true;
    this.#cuda.identify(answer['identity']);
    if (this.#helper) return;
    this.#setUpError = `${String(answer['ename'])}: ${String(answer['evalue'])}`;
    this.#host.log.warn({ kernel: meta.kernel, error: this.#setUpError }, 'helper set-up failed');
  }

  async run(cell: CellRunRequest): Promise<CellResult> {
    const kernel = this.#usable('run a cell');
    this.#openRoom?.offerLibrary();
    // Run every cell on the main shell, because the Python helper records no changes of cells in
    // subshells. Cells run one at a time anyway.
    const header = withoutSubshellId(encodeUtf8(cell.request.header));
    const record = `cell-${cell.cell}-${cell.attempt}-${randomUUID().slice(0, 8)}`;
    const startedAt = performance.now();
    const ended = new Promise<void>((done, fail) => {
      this.#running = {
        msgId: cell.request.msgId,
        hasGpus: cell.devices.length > 0,
        reply: undefined,
        idle: false,
        timer: undefined,
        done,
        fail,
      };
    });
    this.#guard?.cellBegins(cell.maxStallMs);
    this.wantsVerification = false;
    if (!isBetweenCellGpuRequest(cell.request)) this.#lastHeader = header;
    if (this.#helper) this.#mark.set(this.#exchange!.folders.spool, record);
    else this.#mark.clear();
    const running = this.#running!;
    ended.catch(() => undefined);
    const events = this.#options.events;
    const stopNotifying = this.#helper && pollLoadedModules(kernel, this.#exchange!, events);
    try {
      const asked = this.#helper ? this.#exchange?.askedOf(cell, record) : undefined;
      const mayAnnounce = this.#skipsAnnouncement && !this.#mayBeBusy;
      const request = prepareExecuteRequest(cell, header, asked, mayAnnounce);
      this.#mayBeBusy = false;
      if (!this.#helper) this.#showGpus(kernel, cell, header);
      kernel.send('shell', request.message);
      for (const each of request.announcement(this.#options.meta.kernel))
        events.message('iopub', each);
      await ended;
      if (!running.idle) await this.#checkOutputs(kernel, header);
      const repliedAt = performance.now();
      const { reply, text } = splitOffChangeReport(running.reply!, this.#limits.recordBytes);
      const picked = await this.#pick(record, text);
      this.#mayBeBusy ||= picked.delta?.pinned.length !== 0;
      this.#notifyUnsaved(cell, header, picked.delta, picked.helperError);
      const pickedAt = performance.now();
      const captureMs = picked.captureMs + pickedAt - repliedAt;
      this.#exits = this.#options.meta.language === 'python' && replyRequestsExit(reply);
      return { ...picked, reply, runMs: pickedAt - startedAt, captureMs, exits: this.#exits };
    } finally {
      if (stopNotifying) stopNotifying();
      clearTimeout(running.timer);
      this.#running = undefined;
    }
  }

  /** Queues code that sets the cell's GPUs. If that is impossible, tells the user their numbers. */
  #showGpus(kernel: JupyterProcess, { devices }: CellRunRequest, header: Uint8Array): void {
    if (devices.join() === this.#shownGpus) return;
    this.#shownGpus = devices.join();
    const notify = (): void => {
      if (devices.every((number, at) => number === at)) return;
      const text = `CUDA_VISIBLE_DEVICES cannot be set in this kernel. Use only GPU ${devices.join(', ')}, as nvidia-smi numbers them.`;
      this.#options.events.message('iopub', buildStreamNote('gpu', text, header, 'nbos'));
    };
    const code = setVisibleGpusSnippet(kernel.language, devices);
    if (code === undefined) notify();
    else
      kernel.runSilently(code).then(
        ({ status }) => {
          if (status === 'ok') return;
          this.#shownGpus = undefined;
          if (status === 'error') notify();
        },
        // A busy kernel still runs the code before the cell, and the cell reports a dead one.
        () => undefined,
      );
  }

  #notifyUnsaved(
    { request }: CellRunRequest,
    header: Uint8Array,
    delta: Delta | null,
    error: string,
  ): void {
    if (parseObject(encodeUtf8(request.content))?.['silent']) return;
    const text = this.#unsavedNotes.after(delta, error);
    if (text !== '')
      this.#options.events.message('iopub', buildStreamNote('variables', text, header, 'nbos'));
  }

  /** The cell has replied, but its `idle` is missing: the connection for outputs may be closed. */
  async #checkOutputs(kernel: JupyterProcess, header: Uint8Array): Promise<void> {
    if (await kernel.publishes()) return;
    const text = `outputs were lost here, probably because one was larger than frameBytes (${this.#limits.frameBytes}) or had too many buffers.`;
    this.#options.events.message('iopub', buildStreamNote('output-lost', text, header, 'nbos'));
    await kernel.subscribeAgain();
  }

  async bridge(port: number): Promise<PortBridge> {
    const source = await readHelperModuleSource('process.port_bridge');
    return this.#kernel!.process!.startBridge(['-I', '-S', '-c', source, String(port)]);
  }

  get begun(): boolean {
    return this.#kernel === undefined || this.#kernel.dead === '' || !this.#mark.isThere;
  }

  #usable(what: string): JupyterProcess {
    const kernel = this.#kernel;
    if (kernel === undefined || this.#state !== 'ready' || kernel.dead !== '')
      throw kernelDiedError(kernel?.dead || `it cannot ${what}: it is ${this.#state}`);
    if (this.#running !== undefined || this.#applying)
      throw new NbosError('kernel-failed', `kernel process ${this.pid}: busy, it cannot ${what}`);
    return kernel;
  }

  /**
   * Reads the Python helper's report of what a cell changed: from `text` if the reply carried the
   * report, and otherwise from the file `name`.
   */
  async #pick(
    name: string,
    text: string | undefined,
  ): Promise<Omit<CellResult, 'reply' | 'runMs'>> {
    if (this.#options.meta.language !== 'python')
      return { delta: NOTHING, helperError: '', captureMs: 0 };
    if (!this.#helper)
      return { delta: null, helperError: this.helperError || 'no helper', captureMs: 0 };
    // Wait for saves made during the cell, which must be reported before its final changes.
    await this.#saveQueue(() => undefined);
    try {
      const first = await this.#exchange?.recordOfCell(name, text).catch((error: NbosError) => {
        if (error.code !== 'blob-lost') throw error;
        return this.#collected(true);
      });
      const record = await this.#withRoom(first, true);
      if (record === undefined)
        return { delta: null, helperError: 'the helper left no record', captureMs: 0 };
      const { delta, error: helperError, gpu, captureMs } = record;
      this.#cuda.learn(gpu);
      this.facts = { ...this.facts, ...parseProcessFacts(record) };
      this.rechecks = record.rechecks ?? [];
      return { delta, helperError, captureMs };
    } catch (error) {
      return { delta: null, helperError: (error as Error).message, captureMs: 0 };
    }
  }

  async apply(state: StateUpdate): Promise<ApplyResult> {
    const kernel = this.#usable('take state');
    this.#openRoom?.offerLibrary();
    if (!this.#helper) {
      const message = `this host's process cannot load variables: ${this.helperError}`;
      return { failed: state.units.map(({ id, names }) => ({ unit: id, names, message })) };
    }
    this.#applying = true;
    try {
      const update = (await this.#exchange?.shown(state)) ?? state;
      const answer = await kernel.ask('shell', 'nbos_apply_request', update, this.#limits.loadMs);
      if (answer['status'] !== 'ok')
        throw new NbosError(
          'kernel-failed',
          `kernel process ${this.pid}: state not taken: ${String(answer['evalue'])}`,
        );
      const failed = (answer['failed'] ?? []) as ApplyResult['failed'];
      const outdated = (answer['outdated'] ?? []) as readonly string[];
      const recovered = (answer['recovered'] ?? []) as readonly string[];
      const waiting = (answer['waiting'] ?? []) as readonly string[];
      this.#cuda.learn(answer['gpu']);
      if (outdated.length > 0) return { failed, outdated };
      const unloadable = answer['unloadable'] as ApplyResult['unloadable'];
      const result = {
        failed,
        ...(recovered.length > 0 && { recovered }),
        ...(waiting.length > 0 && { waiting }),
        ...(unloadable && { unloadable }),
        ...(answer['hasEditedModules'] === true && { hasEditedModules: true as const }),
      };
      if (state.isSuccessor) this.loaded = { units: state.units, result };
      return result;
    } finally {
      this.#applying = false;
    }
  }

  async describe(
    ids: readonly string[],
    waiting: readonly StateUnit[],
  ): Promise<string | undefined> {
    const kernel = this.#usable('describe state');
    if (!this.#helper) return undefined;
    this.#applying = true;
    try {
      const update = { reset: false, units: waiting, dropped: [], count: 0 };
      const { units } = waiting.length === 0 ? update : await this.#exchange!.shown(update);
      const { copies, gpu } = await this.#askOk(kernel, 'describe', { ids, units });
      this.#cuda.learn(gpu);
      return String(copies);
    } finally {
      this.#applying = false;
    }
  }

  async select(names: readonly string[], all: readonly StateUnit[]): Promise<unknown> {
    const kernel = this.#usable('select variables');
    if (!this.#helper) throw new NbosError('request-refused', 'This kernel saves no variables.');
    this.#applying = true;
    try {
      const update = { reset: false, units: all, dropped: [], count: 0 };
      const { units } = await this.#exchange!.shown(update);
      return await this.#askOk(kernel, 'select', { names, units });
    } finally {
      this.#applying = false;
    }
  }

  async compare(copies: string, versions: object): Promise<Record<string, CopyComparisonStatus>> {
    const answer = await this.#askOk(this.#usable('compare state'), 'compare', {
      copies,
      versions,
    });
    return { ...(answer['outcomes'] as Record<string, CopyComparisonStatus>) };
  }

  #askAboutState(kernel: JupyterProcess, what: string, content: object) {
    // A forced hibernation ends the process after this timeout, so a large save gets more time.
    const mb = (kernel.memoryMb() ?? 0) + this.#cuda.facts.usedMb;
    const ms = this.#limits.loadMs + Math.min(MAX_LAST_SAVE_MS, (mb * 2 ** 20) / SLOW_BYTES_PER_MS);
    return this.#cuda.unlessBlocked(() =>
      kernel.ask('shell', `nbos_${what}_request`, content, Math.round(ms)),
    );
  }

  async #askOk(kernel: JupyterProcess, what: string, content: object) {
    const answer = await this.#askAboutState(kernel, what, content);
    if (answer['status'] === 'ok') return answer;
    const error = `${String(answer['ename'])}: ${String(answer['evalue'])}`;
    throw new NbosError('kernel-failed', `kernel process ${this.pid} could not ${what}: ${error}`);
  }

  async progress(): Promise<LoadProgress> {
    const answer = await this.#kernel?.ask('control', 'nbos_progress_request', {});
    const { importing, cpuMs } = answer ?? {};
    return {
      importing: typeof importing === 'string' && importing !== '' ? importing : undefined,
      cpuMs: typeof cpuMs === 'number' ? cpuMs : 0,
    };
  }

  async collect(flush = false, during?: IdleSaveWindow, isLast = false): Promise<Delta | null> {
    this.#usable('collect state');
    if (!this.#helper) return null;
    const extra = isLast ? { isLast } : {};
    const first = await this.#collected(flush, during, extra);
    const record = await this.#withRoom(first, flush, during, extra);
    if (record?.delta) this.rechecks = record.rechecks ?? [];
    if (record?.delta || record?.unwrittenBytes === undefined) return record?.delta ?? null;
    throw new NbosError('kernel-failed', `changes not read: ${record.error}`);
  }

  async #collected(
    flush: boolean,
    during?: IdleSaveWindow,
    extra = {},
  ): Promise<ParsedChangeReport | undefined> {
    return this.#exchange?.collected(async (again) => {
      const answer = await this.#askToCollect({ ...again, ...extra, flush }, during);
      this.lastCollect = {
        cpuMs: Number(answer['cpuMs']) || 0,
        isQuiet: answer['isQuiet'] === true,
        gaveWay: answer['gaveWay'] === true,
      };
      this.#cuda.learn(answer['gpu']);
      return answer;
    });
  }

  async #askToCollect(content: object, during: IdleSaveWindow | undefined) {
    const kernel = this.#kernel!;
    if (during === undefined) return this.#askAboutState(kernel, 'collect', content);
    const { signal, insistMs } = during;
    const number = ++this.#pauses;
    // If this request fails, the process has died or is blocked, and `collect` fails too.
    const end = (): void =>
      void kernel.ask('control', 'nbos_give_way_request', { number }).catch(() => undefined);
    if (signal.aborted) end();
    else signal.addEventListener('abort', end);
    try {
      return await this.#askAboutState(kernel, 'collect', {
        ...content,
        pause: { number, insistMs },
      });
    } finally {
      signal.removeEventListener('abort', end);
    }
  }

  /** Repeats a recording that lacked disk space, as long as space can be freed. */
  async #withRoom(
    first: ParsedChangeReport | undefined,
    flush: boolean,
    during?: IdleSaveWindow,
    extra = {},
  ) {
    let record = first;
    for (let failures = 0; record?.unwrittenBytes && failures < MAX_RETRIES; failures++) {
      if (!(await this.#options.makeRoom?.(record.unwrittenBytes, failures))) break;
      const next = await this.#collected(flush, during, { ...extra, hasMoreRoom: true });
      // The helper reports each change once, so the earlier record's changes must be kept.
      if (!record.delta) record = next;
      else if (!next?.delta) return next ?? record;
      else {
        const { unwrittenBytes: _, gpu: _gpu, ...earlier }: ParsedChangeReport = record;
        record = { ...earlier, ...next, delta: mergeDeltas(record.delta, next.delta) };
      }
    }
    return record;
  }

  async releaseBlobs(): Promise<void> {
    await this.#exchange?.folders.tidy();
  }

  send(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void {
    const { events, meta } = this.#options;
    this.#mayBeBusy = true;
    const overtakes = this.#helper && this.#running !== undefined && isWidgetQuery(message);
    const to = overtakes ? 'control' : channel;
    if (this.#kernel?.hasRoom(to) === false)
      events.message(...inboxFullResponse(channel, message, meta.kernel));
    else this.#kernel?.send(to, this.#subshells.addressed(message));
  }

  #message(channel: KernelChannel, message: JupyterMessage, parent: ParentHeaderIds): void {
    // Messages during startup, such as debugger warnings, are not for clients.
    if (this.#state === 'starting') return;
    if (channel === 'control') this.#subshells.learn(message);
    const running = this.#running;
    const ofCell = running !== undefined && parent.msgId === running.msgId;
    if (!ofCell && readField(message.header, 'msg_type') === 'nbos_gpu')
      this.#cuda.learn(parseObject(message.content));
    else if (!ofCell || !this.#keeps(channel, message, running))
      this.#options.events.message(channel, message);
    else if (running.reply !== undefined && running.idle) running.done();
    else if (running.reply !== undefined || running.idle)
      running.timer ??= this.#interruptTimeout(running);
  }

  /** Consumes the running cell's reply, idle status and saves. False for messages to forward. */
  #keeps(channel: KernelChannel, message: JupyterMessage, running: Running): boolean {
    const type = readField(message.header, 'msg_type');
    if (channel === 'shell' && type === 'execute_reply') {
      running.reply = message;
      return true;
    }
    if (channel !== 'iopub') return false;
    if (type === 'nbos_verify') {
      this.wantsVerification = true;
      return true;
    }
    if (type === 'nbos_saved') {
      this.#saved(message);
      return true;
    }
    if (type !== 'status' || readField(message.content, 'execution_state') !== 'idle') return false;
    running.idle = true;
    return true;
  }

  /**
   * Starts the timeout for a cell of which only the reply or only the idle status has arrived. The
   * other message normally follows at once, so a long wait means that it is lost.
   */
  #interruptTimeout(running: Running): NodeJS.Timeout {
    return setStallAwareTimeout(() => {
      if (this.#isPaused) running.timer = this.#interruptTimeout(running);
      else if (running.reply !== undefined) running.done();
      else
        running.fail(
          new NbosError(
            'kernel-timeout',
            `kernel process ${this.pid}: the cell ended, but its reply did not come`,
            'Restart the kernel.',
          ),
        );
    }, this.#limits.idleMs);
  }

  #saved(message: JupyterMessage): void {
    const name = parseObject(message.content)?.['record'];
    void this.#saveQueue(async () => {
      try {
        const record = await this.#exchange?.record(name);
        if (record?.delta) this.#options.events.saved(record.delta);
      } catch (error) {
        this.#host.log.warn({ name, error: (error as Error).message }, 'save was not taken');
      }
    });
  }

  /**
   * Forwards output whose parent is a request of the agent, as output of the last cell. The kernel
   * can give that parent to what a user's background thread prints.
   */
  #ownOutput(message: JupyterMessage): void {
    if (this.#applying || this.#state !== 'ready') return;
    const type = readField(message.header, 'msg_type') ?? '';
    if (!LATE_OUTPUT.test(type) || this.#lastHeader === undefined) return;
    this.#options.events.message('iopub', { ...message, parent: this.#lastHeader });
  }

  #exited(exit: string, isOutOfMemory?: boolean): void {
    const wasReady = this.#state === 'ready';
    this.#state = 'dead';
    this.diedRecording = this.#exchange?.isRecording ?? false;
    this.#upkeep?.stop();
    this.#guard?.stop();
    this.#running?.fail(kernelDiedError(exit));
    // During startup, `start` reports the death by rejecting.
    if (wasReady && !this.#stopping) this.#options.events.died(exit, isOutOfMemory);
  }

  #attend(): void {
    this.#guard?.heartbeat(this.#running !== undefined);
    void this.#kernel?.process?.attend().catch(() => undefined);
  }

  async interrupt(): Promise<void> {
    const kernel = this.#kernel;
    if (kernel === undefined || kernel.dead !== '') return;
    // Wait until the cell's code has begun, because the kernel would ignore an earlier interrupt.
    if (this.#running !== undefined) await this.#mark.gone(this.#limits.interruptMs);
    try {
      await kernel.ask('control', 'interrupt_request', {}, this.#limits.interruptMs);
    } catch {
      kernel.process?.signal('SIGINT');
    }
    (await this.#gpuRoom)?.refuseAll();
  }

  pause(sparesServers = false): void {
    this.#isPaused = true;
    const process = this.#kernel?.process;
    if (sparesServers && process) this.#endPartialPause ??= pauseExceptServers(process);
    else process?.pause();
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#endPartialPause) this.#endPartialPause();
    else this.#kernel?.process?.resume();
    this.#endPartialPause = undefined;
  }

  prioritize(): void {
    if (this.#state === 'starting') this.#hurry.abort();
    this.#kernel?.process?.prioritize();
  }

  standBy(isNext: boolean): void {
    this.#kernel?.process?.standBy(isNext);
  }

  async stop(now = false): Promise<void> {
    this.#stopped.abort();
    this.#hurry.abort();
    this.#upkeep?.stop();
    const kernel = this.#kernel ?? this.#taken;
    // Kill a batch job at once: it has had its grace period, and its GPUs go to the next cell now.
    const isJob = this.#options.meta.sessionType === JOB_SESSION_ID;
    // After `exit()`, let Python flush files and run its exit handlers, as in plain Jupyter.
    if (isJob || (now && !this.#exits)) await kernel?.kill();
    else await kernel?.shutdown();
    this.#state = 'dead';
    await (await this.#gpuRoom)?.close();
    await this.#exchange?.folders.remove();
    await removeTree(this.#options.directory);
  }
}
