import { randomBytes, randomUUID } from 'node:crypto';
import { basename, dirname, isAbsolute } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import { maxPossibleReplicas } from '../../../../core/kernels/replica-count.ts';
import { newSession } from '../../../../core/state/session.ts';
import { finishesWithin } from '../../../../util/async/with-timeout.ts';
import { isExtensionKernelId } from '../../../protocol/api/extension-kernel-id.ts';
import { JOB_SESSION_ID } from '../../../protocol/api/job-types.ts';
import type {
  KernelMeta,
  MutableKernelMeta,
  ShutdownStateRef,
} from '../../../protocol/log/entries.ts';
import {
  PREWARM_PYTHON_HASH_SEED,
  UNFINISHED_FORK_SESSION_TYPE,
} from '../../../protocol/log/entries.ts';
import { unsavedCellsText } from '../../../protocol/log/reasons-to-keep-process.ts';
import type { User } from '../../users/known-users.ts';
import type { CellEffectRunner } from '../cells/cell-effect-runner.ts';
import type { GpuRequestLimits } from '../cells/gpu-request-limits.ts';
import type { SaveBeforeMove } from '../cells/save-before-move.ts';
import { type AdminInterventions, isIntervention } from '../delivery/admin-interventions.ts';
import { collectCellOutputs } from '../delivery/cell-outputs.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { statusMessage } from '../delivery/jupyter-replies.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { hostShortageText } from '../hosts/host-shortage.ts';
import type { ProvisioningController } from '../hosts/provisioning-controller.ts';
import { cellsOutliveClient, shutdownLossText } from '../kernels/detached-cells.ts';
import { specForImage, withUserKernelSpecs } from '../kernels/environment-kernelspecs.ts';
import { resourcesOfGpus } from '../kernels/execute-request.ts';
import { LiveKernel } from '../kernels/kernel.ts';
import type { LifecycleEvent } from '../kernels/lifecycle/events.ts';
import { MINUTE_MS, MINUTES_PER_DAY } from '../kernels/lifecycle/hibernation-decision.ts';
import { targetReplicaCount } from '../kernels/lifecycle/replica-count.ts';
import { scalesToZero } from '../kernels/lifecycle/scale-to-zero.ts';
import { untoldAccepting } from '../kernels/lifecycle/untold-losses.ts';
import { KernelLifecycleState } from '../kernels/lifecycle-state.ts';
import type { NotebookLocator } from '../kernels/notebook-locator.ts';
import type { KernelNotice } from '../kernels/pending-notices.ts';
import {
  earlierKernelsOfNotebook,
  hasNoClients,
  isSavingAfterShutdown,
  kernelToJoin,
  kernelToReopen,
  needsFreshStart,
  nextShutdownState,
  queueReopenedNotice,
  retainedKernelsOverQuota,
  shutdownStateOf,
} from '../kernels/reopen-closed-kernels.ts';
import type {
  ClientLeaveReason,
  ClientTransport,
  CreateKernelRequest,
  KernelClientHandle,
  KernelModel,
  KernelService,
  KernelSpec,
  KernelSpecRequester,
  KernelSpecs,
  SessionFields,
} from '../kernels/service-interface.ts';
import { KERNEL_ID_PATTERN } from '../kernels/service-interface.ts';
import { guessedFolderText } from '../kernels/working-directory.ts';
import type { QuotaEnforcer } from '../quotas.ts';
import { isExtensionServer } from '../quotas.ts';
import type { ArchivedKernels } from './archived-kernels.ts';
import type { LifecycleRunner } from './lifecycle-runner.ts';
import type { KernelMessageRouter } from './message-router.ts';
import {
  gatewayEndedError,
  kernelShutDownError,
  startAbandonedError,
  startFailedError,
  startTimeoutError,
  tooFewHostsError,
} from './start-errors.ts';

export interface KernelControlOptions
  extends PickDependencies<
    'loop' | 'table' | 'log' | 'limits' | 'specs' | 'isPerCell' | 'isUp' | 'isDraining' | 'onNamed'
  > {
  cells: CellEffectRunner;
  hosts: HostRegistry;
  delivery: MessageDelivery;
  router: KernelMessageRouter;
  interventions: AdminInterventions;
  savedFirst: SaveBeforeMove;
  /** resolves once the kernels of the previous gateway are known */
  recovered: Promise<void>;
  locate: NotebookLocator;
  ownSpecs?: ((asker: KernelSpecRequester) => Promise<KernelSpec[]>) | undefined;
  allowance: GpuRequestLimits;
  provisioning: ProvisioningController;
  /** whether processes of the default kernelspec are prewarmed */
  isPooled: boolean;
  quotas: QuotaEnforcer;
  archived: ArchivedKernels;
  lifecycle: LifecycleRunner;
}

/**
 * Jupyter sends an interrupt before each shutdown. For a cell that should outlive a shutdown, the
 * interrupt is delayed this long, and dropped if the client has left by then.
 */
const SHUTDOWN_FOLLOWS_MS = 1_500;
const MAX_INHERITANCES = 1_000;
/** How long a kernel is reserved for the client that requested it to connect. */
const CLAIM_MS = 60_000;
/** How long a shutdown or reopening waits to be committed to the kernel's Raft log. */
const NOTE_MS = 2_000;
/** How long a shutdown waits for an interrupted cell, if earlier cells are not saved yet. */
const MAX_INTERRUPT_MS = 10_000;

/** Implements KernelService: creates, lists, restarts and shuts down kernels for the API. */
export class KernelControl implements KernelService {
  readonly #options: KernelControlOptions;
  /**
   * Settings (`%gpus` and `keepsRunning`) to pass on when a client restarts a kernel by deleting it
   * and creating another. Keyed by user and by the `successor` value that both requests carry.
   */
  readonly #inheritances = new Map<string, MutableKernelMeta>();

  constructor(options: KernelControlOptions) {
    this.#options = options;
  }

  async specs(asker?: KernelSpecRequester): Promise<KernelSpecs> {
    const { specs, ownSpecs } = this.#options;
    return asker && ownSpecs ? withUserKernelSpecs(await specs(), await ownSpecs(asker)) : specs();
  }

  async create(request: CreateKernelRequest): Promise<KernelModel> {
    await this.#options.recovered;
    const { table } = this.#options;
    this.#refuseIfDraining();
    const { locate } = this.#options;
    const {
      folder,
      folderId = '',
      notebook: seen,
    } = await locate(request.isJob ? { ...request, path: '' } : request);
    // A laptop's folder can have the very path of one here, and still hold other files.
    const isOther = request.notebook?.file && request.notebook.file !== seen?.file;
    const namesake =
      isOther && folder.notice === undefined ? guessedFolderText(folder.cwd, 'your folder') : '';
    const { notice, guess = namesake, ...place } = folder;
    // A file in a folder that was chosen by its name is only a copy of the client's notebook.
    const notebook = seen?.file === '' || guess !== '' ? (request.notebook ?? seen) : seen;
    const file = notebook === undefined ? {} : { file: notebook.file, folderId };
    const heir = `${request.user.id}\0${request.successor}`;
    const meta = {
      ...(await this.#metaOf(request, place)),
      ...file,
      ...this.#inheritances.get(heir),
      ...(request.isGuest && { detachedAt: Date.now() }),
    };
    this.#inheritances.delete(heir);
    if (table.get(meta.kernel) !== undefined || table.wasRemoved(meta.kernel))
      throw new NbosError('kernel-exists', `Kernel already exists: ${meta.kernel}`);
    if (request.isGuest && notebook === undefined)
      throw new NbosError('file-not-found', `the server has no notebook ${request.path} of yours`);
    const find = request.isGuest ? kernelToJoin : kernelToReopen;
    const findKnown = () => (notebook && !request.kernel ? find(table, meta, notebook) : undefined);
    await this.#closed(findKnown());
    const known = findKnown();
    if (request.isGuest && known?.isRetained === false) return this.#join(known, meta);
    if (known !== undefined) return this.#reopen(known, meta, request.user, guess);
    const told = {
      kind: guess ? 'guessed-folder' : 'folder',
      text: guess || (notice ?? ''),
    } as const;
    return this.#model(await this.#start(meta, told, request));
  }

  /**
   * Waits until a kernel that was just shut down has saved its variables. A fresh start before that
   * would end its process, and lose the cells that are not saved yet.
   */
  async #closed(kernel: LiveKernel | undefined): Promise<void> {
    const { lifecycle, limits, hosts } = this.#options;
    const isDone = (): boolean =>
      !kernel || !isSavingAfterShutdown(kernel, (host) => hosts.isHeard(host));
    if (
      isDone() ||
      (await lifecycle.until(kernel!, isDone, limits.startMs)) ||
      kernel!.isDeletedOrHandedOver
    )
      return;
    throw new NbosError(
      'request-refused',
      `the last kernel of ${kernel!.meta.path} is still saving its variables`,
      'Start the kernel again in a minute.',
    );
  }

  #refuseIfDraining(): void {
    if (this.#options.isDraining())
      throw new NbosError('request-refused', 'the gateway is shutting down and takes no kernels');
  }

  /**
   * Starts an empty kernel for a fork, which no notebook can claim yet. It shares the original's
   * `stateKey` and hash seed, because it must load the original's saved variables.
   */
  startCopy({ meta: original, session: forkOf }: LiveKernel, path: string): Promise<LiveKernel> {
    this.#refuseIfDraining();
    const { file: _file, loss: _loss, detachedAt: _detachedAt, ...shared } = original;
    const { KERNEL_ID: _id, ...env } = original.env;
    const meta: KernelMeta = {
      ...shared,
      kernel: randomUUID(),
      env,
      path,
      name: basename(path),
      sessionType: UNFINISHED_FORK_SESSION_TYPE,
      jupyterSession: '',
      untold: { accepted: 'all' },
      createdAt: Date.now(),
      session: this.#options.table.newSession(),
    };
    return this.#start(meta, undefined, { forkOf });
  }

  /**
   * Makes a fork the kernel that its notebook gets when it is opened. Fails unless the fork's log
   * has that change, because the next gateway would delete the fork as unfinished.
   */
  async giveToNotebook(kernel: LiveKernel, user: User, sessionType: string): Promise<void> {
    const file = (await this.#locate(kernel.meta, user)).notebook?.file ?? '';
    // An earlier fork to this path that nobody has used would otherwise stay for ever.
    const former = kernelToReopen(this.#options.table, kernel.meta, { file: '', isBlank: false });
    if (former?.executor === 0) await this.remove(former.id);
    kernel.activity.used(Date.now());
    kernel.mutable.activity.claimedUntil = 0;
    const { startMs } = this.#options.limits;
    await this.#annotated(kernel, { kind: 'annotated', fields: { file, sessionType } }, startMs);
    if (kernel.isDeletedOrHandedOver)
      throw kernel.life.isDeleted ? kernelShutDownError(kernel) : gatewayEndedError();
    if (kernel.life.annotation !== 'logged') throw startTimeoutError(kernel, startMs);
  }

  /** Finds the file that is now at the path of a kernel's notebook, and its directory. */
  #locate({ spec, env, path, name, sessionType: type }: KernelMeta, user: User) {
    return this.#options.locate({ spec, env, user, path, name, type, id: '' });
  }

  /** Gives a new kernel as many replicas as the hosts can take now. It gains the others later. */
  #withReplicas(meta: KernelMeta): KernelMeta {
    const { loop, provisioning } = this.#options;
    const { state } = loop.core;
    const target = targetReplicaCount(state, meta);
    const session = newSession(meta.session, meta.need, meta.gpuType, state.now, target);
    return {
      ...meta,
      replicas: maxPossibleReplicas(state, session, target, provisioning.spareHosts),
    };
  }

  async #start(
    wanted: KernelMeta,
    notice: KernelNotice | undefined,
    request: Pick<CreateKernelRequest, 'isJob' | 'isTemporary' | 'onlyHost' | 'signal'> & {
      forkOf?: number;
    },
  ): Promise<LiveKernel> {
    const { table, loop, log, quotas, allowance } = this.#options;
    if (!isExtensionServer(wanted)) quotas.admit(wanted);
    // A job was checked when it was submitted, and waits if its hosts are away now.
    if (!request.isJob) allowance.admitKernel(wanted);
    this.#options.provisioning.useSpareWith(wanted.gpuType);
    const meta = this.#withReplicas(wanted);
    const { most } = quotas.usageOf(meta.userId).kernels;
    // Each notebook may have a temporary kernel at once, as when an editor restores its tabs.
    this.#delete(
      retainedKernelsOverQuota(table, meta.userId, request.isTemporary ? 2 * most : most),
    );
    const { state } = loop.core;
    const { onlyHost, forkOf } = request;
    const isFork = forkOf !== undefined;
    const isDeferred = scalesToZero(state) && !isFork && !meta.visits;
    const life = isDeferred
      ? new KernelLifecycleState(meta, 'archived', true)
      : new KernelLifecycleState(meta);
    const kernel = new LiveKernel(life, meta.session);
    kernel.mutable.activity.claimedUntil = Number.POSITIVE_INFINITY;
    kernel.notices.replace(notice);
    if (kernel.isPerCell && meta.language !== 'python') kernel.notices.add({ kind: 'forgets' });
    table.add(kernel);
    this.#options.onNamed(kernel);
    const { session } = kernel;
    const { need, gpuType, replicas } = meta;
    // An extension server holds up a drain until its kernels have ended, as in a grading run.
    const outlastsDrain = isExtensionKernelId(kernel.id) && !request.isJob ? true : undefined;
    const opened = { session, need, gpuType, replicas, onlyHost, forkOf, outlastsDrain } as const;
    if (isDeferred) {
      // A host may take hours, and clients wait for a new kernel only for seconds. The kernel
      // therefore begins as an empty archived one, and its first cell asks for a host.
      kernel.mutable.activity.claimedUntil = performance.now() + CLAIM_MS;
      loop.post({ kind: 'session-opened', ...opened, isStored: true });
      this.#options.archived.add(kernel);
      return kernel;
    }
    loop.post({ kind: 'session-opened', ...opened });
    try {
      if (!request.isJob) await this.#started(kernel, request.signal);
    } catch (error) {
      log.warn({ err: error, kernel: kernel.id }, 'a kernel did not start');
      await this.remove(kernel.id);
      throw error;
    }
    if (!isFork) kernel.mutable.activity.claimedUntil = performance.now() + CLAIM_MS;
    return kernel;
  }

  /** Admits a guest. A kernel that no client has is detached, so that its notebook can reopen it. */
  async #join(kernel: LiveKernel, { detachedAt = 0, file = '' }: KernelMeta): Promise<KernelModel> {
    const isOwnerless = hasNoClients(kernel) && kernel.meta.jupyterSession === '';
    kernel.activity.used(Date.now());
    if (isOwnerless && !kernel.isDetached) {
      kernel.mutable.activity.claimedUntil = performance.now() + CLAIM_MS;
      const fields = { detachedAt, file: kernel.meta.file || file };
      await this.#note(kernel, { kind: 'annotated', fields });
    }
    return this.#model(kernel);
  }

  /**
   * Gives an existing kernel back to its notebook. Reserves the kernel before the first await, so
   * that only one of two concurrent clients gets it.
   */
  async #reopen(
    kernel: LiveKernel,
    wanted: KernelMeta,
    user: User,
    guess: string,
  ): Promise<KernelModel> {
    if (kernel.isRetained) this.#options.quotas.admit(kernel.meta);
    kernel.mutable.activity.claimedUntil = performance.now() + CLAIM_MS;
    kernel.activity.used(Date.now());
    const { path, name, sessionType, jupyterSession, file = '', detachedAt = 0 } = wanted;
    if (needsFreshStart(kernel)) this.#startFresh(kernel, wanted);
    else queueReopenedNotice(kernel, file, path);
    if (guess !== '') kernel.notices.add({ kind: 'guessed-folder', text: guess });
    const fields = { path, name, sessionType, jupyterSession, file, removedAt: 0, detachedAt };
    await this.#note(kernel, { kind: 'annotated', fields });
    await this.#follow(kernel, wanted, user);
    const { lifecycle, limits } = this.#options;
    await lifecycle.until(kernel, () => !kernel.restarting, limits.hostsMs);
    if (kernel.meta.cwd !== wanted.cwd)
      kernel.notices.add({ kind: 'moved', from: kernel.meta.cwd });
    return this.#model(kernel);
  }

  /** How long the variables from before a shutdown are kept. */
  get #keptMs(): number {
    return this.#options.limits.keepDeletedDays * MINUTES_PER_DAY * MINUTE_MS;
  }

  /** Restarts a kernel that was shut down, and keeps its variables as a named state. */
  #startFresh(kernel: LiveKernel, { cwd }: KernelMeta): void {
    const { lifecycle } = this.#options;
    const shutdownState = nextShutdownState(kernel, kernel.meta.removedAt! + this.#keptMs);
    const fields = { cwd, ...(shutdownState && { shutdownState }) };
    lifecycle.step(kernel, { kind: 'annotated', fields });
    lifecycle.step(kernel, { kind: 'restart-asked', keeps: shutdownState });
    const state = shutdownStateOf(kernel);
    kernel.notices.take();
    if (state) kernel.notices.add({ kind: 'fresh-start', state, loss: kernel.meta.loss });
  }

  /**
   * Notes the folder that a kernel's notebook is now in. If the kernel's directory was renamed or
   * is gone, the next process must not enter a new directory of the old name.
   */
  async #follow(
    kernel: LiveKernel,
    { cwd: folder, folderId = '' }: Pick<KernelMeta, 'cwd' | 'folderId'>,
    user: User,
  ): Promise<void> {
    const { cwd, movedTo = cwd } = kernel.meta;
    const isSameFolder = folderId === (kernel.meta.folderId ?? '');
    if (folder === cwd && folder === movedTo && isSameFolder) return;
    const old = await this.#locate(
      { ...kernel.meta, path: '', env: { KERNEL_WORKING_DIR: cwd } },
      user,
    );
    const isRenamed = folderId !== '' && isSameFolder && movedTo === cwd;
    const isLeft = isRenamed || old.folder.cwd !== cwd;
    const fields = { movedTo: folder, folderId, ...(isLeft && { cwd: folder }) };
    if (!kernel.isDeletedOrHandedOver) await this.#note(kernel, { kind: 'annotated', fields });
  }

  /** Waits for a usable process. Gives up when the kernel has failed to start on every host. */
  async #started(kernel: LiveKernel, signal: AbortSignal | undefined): Promise<void> {
    const { loop, hosts, lifecycle, limits } = this.#options;
    const { hostsMs, startMs } = limits;
    const { up, config } = loop.core.state;
    const tries = Math.max(kernel.meta.replicas, Math.min(up.length, config.maxAttempts));
    const isSettled = (): boolean => kernel.life.everReady || kernel.life.failedStarts >= tries;
    // If there are too few hosts, fail after `hostsMs` instead of waiting for `startMs`.
    const isEarly = await lifecycle.until(kernel, isSettled, Math.min(hostsMs, startMs), signal);
    const shortage = hostShortageText(loop.core.state, hosts, kernel);
    if (!isEarly && !signal?.aborted && shortage !== '') throw tooFewHostsError(shortage);
    await lifecycle.until(kernel, isSettled, Math.max(0, startMs - hostsMs), signal);
    if (signal?.aborted) throw startAbandonedError(kernel);
    if (kernel.isDeletedOrHandedOver)
      throw kernel.life.isDeleted ? kernelShutDownError(kernel) : gatewayEndedError();
    if (kernel.life.everReady || this.#isStillStarting(kernel)) return;
    throw isSettled() ? startFailedError(kernel) : startTimeoutError(kernel, startMs);
  }

  /**
   * Whether nothing has failed, and a host still works on the process. The client then gets the
   * kernel in the state `starting`, and its cells wait with a notice. The agent ends a start that
   * makes no progress.
   */
  #isStillStarting({ life, members, startFailure, isFounded }: LiveKernel): boolean {
    if (!isFounded || life.failedStarts > 0 || life.refusal !== '' || startFailure !== '')
      return false;
    return [...members.values()].some(
      ({ host, position }) => position?.process === 'starting' && this.#options.hosts.isHeard(host),
    );
  }

  async #metaOf(
    request: CreateKernelRequest,
    place: Pick<KernelMeta, 'cwd' | 'folders'>,
  ): Promise<KernelMeta> {
    const { table, allowance, isPerCell } = this.#options;
    const { user, env } = request;
    const site = await this.specs();
    const isOfSite = Object.hasOwn(site.specs, request.spec || site.default);
    const offered = isOfSite ? site : await this.specs({ user, near: place.cwd });
    const { specs, default: usual } = offered;
    const name = specForImage(offered, request.spec || usual, env['KERNEL_IMAGE']);
    const found = Object.hasOwn(specs, name) ? specs[name] : undefined;
    if (found === undefined) {
      throw new NbosError(
        'spec-unknown',
        `no kernelspec is called "${name}"`,
        `Installed are: ${Object.keys(specs).join(', ')}.`,
      );
    }
    if (found.problem !== undefined)
      throw new NbosError('request-invalid', found.problem, 'Repair or delete that file.');
    const { argv, env: ownEnv, language, metadata } = found.spec;
    const nbos = (metadata as { nbos?: { gpus?: unknown } } | undefined)?.nbos;
    const gpus = gpusOf(env['KERNEL_GPUS'] ?? nbos?.gpus, allowance.defaultGpus);
    const wished = env['KERNEL_ID'] ?? '';
    const isKnown = table.get(wished) !== undefined || table.wasRemoved(wished);
    const isFree = KERNEL_ID_PATTERN.test(wished) && !isKnown;
    const isPooled = (this.#options.isPooled && name === usual) || found.environment?.prewarm;
    // Only administrators may act as a trace's users: others could gain GPU time under many names.
    const replayedUser = user.admin ? env['KERNEL_REPLAYED_USER'] : undefined;
    return {
      kernel: request.kernel ?? (isFree ? wished : randomUUID()),
      spec: name,
      ...(found.environment && { isEnvironment: true as const }),
      ...(found.isOwn && { isOwnSpec: true as const }),
      language: typeof language === 'string' ? language : '',
      argv: Array.isArray(argv) ? (argv as string[]) : [],
      userId: user.id,
      ...(replayedUser && { replayedUser }),
      path: request.path,
      name: request.name,
      sessionType: request.type,
      jupyterSession: request.id,
      env: { ...(ownEnv as Record<string, string> | undefined), ...env },
      ...place,
      need: resourcesOfGpus(gpus),
      gpuType: request.gpuType ?? this.usualGpuType(found),
      replicas: 1,
      hashSeed: isPooled ? PREWARM_PYTHON_HASH_SEED : randomBytes(4).readUInt32LE(),
      stateKey: randomBytes(32).toString('hex'),
      createdAt: Date.now(),
      session: table.newSession(),
      ...(isPerCell ? { visits: true as const } : {}),
    };
  }

  /** The number of GPUs for a kernel of this kernelspec if the client does not specify one. */
  usualGpus({ spec }: KernelSpec): number {
    const metadata = spec['metadata'] as { nbos?: { gpus?: unknown } } | undefined;
    return gpusOf(metadata?.nbos?.gpus, this.#options.allowance.defaultGpus);
  }

  /** The type of GPU that a kernelspec asks for; '' for any. */
  usualGpuType({ spec }: KernelSpec): string {
    const type = (spec['metadata'] as { nbos?: { gpuType?: unknown } } | undefined)?.nbos?.gpuType;
    return typeof type === 'string' ? type : '';
  }

  list(user: User, withJobs = true): KernelModel[] {
    return this.#options.table
      .seenBy(user)
      .filter(({ meta }) => withJobs || meta.sessionType !== JOB_SESSION_ID)
      .filter((kernel) => isSeen(kernel, user))
      .map((kernel) => this.#model(kernel));
  }

  get(id: string, user: User): KernelModel | undefined {
    const kernel = this.#options.table.get(id);
    return kernel !== undefined && isSeen(kernel, user) ? this.#model(kernel) : undefined;
  }

  #model(kernel: LiveKernel): KernelModel {
    const { id, meta, state } = kernel;
    const { lastActivityMs } = kernel.activity;
    const { links } = kernel.clients;
    const busy = state === 'busy' ? Date.now() : lastActivityMs;
    return {
      id,
      name: meta.spec,
      last_activity: `${new Date(busy).toISOString().slice(0, -1)}000Z`,
      execution_state: state,
      connections: links.size,
    };
  }

  #known(id: string): LiveKernel {
    const kernel = this.#options.table.get(id);
    if (kernel !== undefined && !kernel.isDeletedOrHandedOver && !kernel.isRetained) return kernel;
    throw new NbosError('kernel-unknown', `kernel does not exist: ${id}`);
  }

  async remove(id: string, isFinal = false, successor = '', by?: User): Promise<void> {
    const kernel = this.#options.table.get(id);
    if (kernel === undefined || kernel.isDeletedOrHandedOver || kernel.isRetained) return;
    this.#options.interventions.onKernel(kernel, 'shut-down', by);
    const hasMore = kernel.report.hasNamedStates || kernel.life.awaited !== undefined;
    if (successor !== '' && hasMore && kernel.meta.file !== undefined)
      return this.#restartForRelay(kernel);
    if (successor !== '') this.#bequeath(kernel.meta, successor);
    if (isFinal) this.#delete(earlierKernelsOfNotebook(this.#options.table, kernel));
    const mayLoseMore = !isFinal && unsavedCellsText(kernel.report) !== '' && kernel.cells.size > 0;
    const loss = mayLoseMore ? await this.#interruptCells(kernel) : shutdownLossText(kernel);
    if (kernel.isDeletedOrHandedOver || kernel.isRetained) return;
    for (const { host } of isFinal ? [] : kernel.members.values()) {
      const freeBytes = this.#options.hosts.get(host)?.vitals?.diskFreeBytes ?? -1;
      if (freeBytes >= 0) this.#options.quotas.trimBeforeClosing(id, freeBytes);
    }
    await this.#note(kernel, { kind: 'shut-down', isFinal, loss });
  }

  /**
   * Aborting a cell ends its process, and with it the earlier cells that are not saved yet. So the
   * cell is interrupted first. Returns the text that tells the user which cells were ended.
   */
  async #interruptCells(kernel: LiveKernel): Promise<string> {
    const { cells, lifecycle } = this.#options;
    const loss = shutdownLossText(kernel, true);
    cells.interrupt(kernel);
    await lifecycle.until(kernel, () => kernel.cells.size === 0, MAX_INTERRUPT_MS);
    return kernel.cells.size === 0 ? loss : shutdownLossText(kernel);
  }

  /**
   * The relay between Jupyter and the gateway restarts a kernel by replacing it, which would delete
   * the states that the user named with `%keep`, and the copy on a host that is away. Such a kernel
   * is restarted in place instead, and released so that the next relay reopens it.
   */
  async #restartForRelay(kernel: LiveKernel): Promise<void> {
    const { table, lifecycle, delivery } = this.#options;
    this.#delete(earlierKernelsOfNotebook(table, kernel));
    for (const link of [...kernel.clients.links]) delivery.detach(kernel, link);
    lifecycle.step(kernel, { kind: 'restart-asked' });
    await this.#note(kernel, { kind: 'annotated', fields: { jupyterSession: '' } });
  }

  #bequeath(
    { userId, cellNeed, cellGpuType, wholeGpus, keepsRunning }: KernelMeta,
    successor: string,
  ): void {
    const all = this.#inheritances;
    all.set(`${userId}\0${successor}`, {
      ...(cellNeed && { cellNeed }),
      ...(cellGpuType && { cellGpuType }),
      ...(wholeGpus && { wholeGpus }),
      ...(keepsRunning && { keepsRunning }),
    });
    if (all.size > MAX_INHERITANCES) all.delete(all.keys().next().value!);
  }

  async leave(id: string, how: ClientLeaveReason, user: User): Promise<void> {
    const { table, delivery } = this.#options;
    const kernel = table.get(id);
    if (kernel?.meta.userId !== user.id || kernel.isRetained || !cellsOutliveClient(kernel, how))
      return this.remove(id, false, '', user);
    for (const link of [...kernel.clients.links]) {
      link.client.send('iopub', statusMessage(id, 'dead'));
      delivery.detach(kernel, link);
    }
    const fields = { detachedAt: Date.now(), jupyterSession: '' };
    await this.#note(kernel, { kind: 'annotated', fields });
  }

  #delete(kernels: readonly LiveKernel[]): void {
    for (const kernel of kernels)
      this.#options.lifecycle.step(kernel, { kind: 'shut-down', isFinal: true });
  }

  /** Applies a shutdown or reopening. It takes effect even if it cannot be persisted. */
  async #note(kernel: LiveKernel, event: LifecycleEvent): Promise<void> {
    try {
      await this.#annotated(kernel, event, NOTE_MS);
    } catch (error) {
      this.#options.log.error({ err: error, kernel: kernel.id }, 'a kernel was not annotated');
    }
  }

  /** Applies a metadata change, and waits up to `ms` until it is in the kernel's log. */
  #annotated(kernel: LiveKernel, event: LifecycleEvent, ms: number): Promise<unknown> {
    const { lifecycle, onNamed, isUp } = this.#options;
    lifecycle.step(kernel, event);
    if (!kernel.life.isDeleted) onNamed(kernel);
    // If the kernel has no Raft log now, do not wait: its next log will get the metadata.
    const hasNoLog = kernel.restoring || (kernel.isPerCell && !kernel.hasLog(isUp));
    return lifecycle.until(kernel, () => hasNoLog || kernel.life.annotation === 'logged', ms);
  }

  async interrupt(id: string, mayShutDown = false, by?: User): Promise<void> {
    const { cells, interventions } = this.#options;
    const kernel = this.#known(id);
    interventions.onKernel(kernel, 'interrupt', by);
    if (!mayShutDown || !cellsOutliveClient(kernel, 'shutdown')) return cells.interrupt(kernel);
    const [first] = kernel.cells.keys();
    const links = [...kernel.clients.links];
    setTimeout(() => {
      const hasLeft = !links.some(({ open }) => open);
      if (!hasLeft && kernel.cells.has(first!)) cells.interrupt(kernel);
    }, SHUTDOWN_FOLLOWS_MS).unref();
  }

  interruptCell(id: string, msgId: string, by?: User): void {
    const kernel = this.#known(id);
    const cell = [...kernel.cells.values()].find(({ submit }) => submit.msgId === msgId);
    if (cell === undefined) return;
    this.#options.interventions.onKernel(kernel, 'interrupt', by, { cell });
    this.#options.cells.interruptOnly(kernel, cell);
  }

  /** Call when the owner has asked for all that the kernel has lost. Her next cell then runs. */
  acceptLosses(kernel: LiveKernel): void {
    const fields = { untold: untoldAccepting(kernel.meta, 'all') };
    this.#options.lifecycle.step(kernel, { kind: 'annotated', fields });
  }

  /** A loss that somebody other than the owner has forced stops the owner's next cell. */
  hibernate(kernel: LiveKernel, force: boolean, by: User): Promise<void> {
    const onCertain = (): void => this.#options.interventions.onKernel(kernel, 'hibernate', by);
    return this.#options.lifecycle.hibernate(kernel, force, { by: by.id, onCertain });
  }

  /**
   * Restarts a kernel. The returned state is `restarting` if the kernel's Raft log has not applied
   * the restart within `startMs`.
   */
  async restart(id: string, by?: User): Promise<KernelModel> {
    const kernel = this.#known(id);
    const { table, lifecycle, limits } = this.#options;
    const { startMs } = limits;
    const cwd = kernel.meta.movedTo ?? kernel.meta.cwd;
    if (cwd !== kernel.meta.cwd) lifecycle.step(kernel, { kind: 'annotated', fields: { cwd } });
    const isImposed = isIntervention(kernel, by);
    const keeps = isImposed ? await this.#keepVariables(kernel, by) : undefined;
    if (kernel.isDeletedOrHandedOver || kernel.isRetained)
      throw kernel.life.isHandedOver ? gatewayEndedError() : kernelShutDownError(kernel);
    if (!isImposed) this.#delete(earlierKernelsOfNotebook(table, kernel));
    // VS Code restarts a kernel by shutting it down, opening it and then asking for this.
    kernel.notices.remove('fresh-start');
    lifecycle.step(kernel, { kind: 'restart-asked', keeps });
    await lifecycle.until(kernel, () => !kernel.restarting, startMs);
    if (kernel.life.isHandedOver) throw gatewayEndedError();
    if (kernel.state === 'dead') throw kernelShutDownError(kernel);
    if (kernel.life.restart?.isApplied) throw startTimeoutError(kernel, startMs);
    return this.#model(kernel);
  }

  /**
   * Tells the owner of a restart that she has not asked for, and has her variables saved. Returns
   * the state that is to keep them, or undefined if there is nothing to keep.
   */
  async #keepVariables(kernel: LiveKernel, by: User): Promise<ShutdownStateRef | undefined> {
    const { interventions, lifecycle, savedFirst, limits } = this.#options;
    const { meta, cellQueue: line, isPerCell, isJob } = kernel;
    const canKeep = meta.language === 'python' && !isPerCell && !isJob && this.#keptMs > 0;
    const kept =
      canKeep && line.count > 0 ? nextShutdownState(kernel, Date.now() + this.#keptMs) : undefined;
    interventions.onKernel(kernel, 'restart', by, { kept });
    if (kept === undefined) return undefined;
    if (kernel.cells.size > 0) await this.#interruptCells(kernel);
    // A cell that ignores the interrupt keeps its process from saving.
    const flushed = kernel.cells.size === 0 && savedFirst.flush(kernel, kernel.executor);
    if (flushed) await finishesWithin(flushed, limits.startMs);
    if (!kernel.isDeletedOrHandedOver && !kernel.isRetained)
      lifecycle.step(kernel, { kind: 'annotated', fields: { shutdownState: kept } });
    return kept;
  }

  async annotate(id: string, session: SessionFields, user?: User): Promise<void> {
    const kernel = this.#known(id);
    const { path, name, type: sessionType, id: jupyterSession } = session;
    const fields = { path, name, sessionType, jupyterSession };
    const before = kernel.meta;
    await this.#annotated(kernel, { kind: 'annotated', fields }, this.#options.limits.proposeMs);
    // A notebook that was renamed while its kernel started was not found under its first name.
    const isMoved = dirname(path) !== dirname(before.path);
    // When a session gets a new path, its kernel belongs to the notebook file at that path. Not for
    // absolute paths: they may name a file on the user's laptop, of which the server has a copy.
    const followsPath = path !== before.path && !isAbsolute(path);
    if (before.file && !isMoved && !followsPath) return;
    if (before.path === '' || user?.id !== before.userId) return;
    const { folder, folderId = '', notebook } = await this.#locate(kernel.meta, user);
    if (notebook === undefined) return;
    const file = (!followsPath && before.file) || notebook.file;
    if (file !== before.file) await this.#note(kernel, { kind: 'annotated', fields: { file } });
    if (isMoved && folder.notice === undefined)
      await this.#follow(kernel, { ...folder, folderId }, user);
  }

  /** Without its session, the kernel goes to the notebook that `kernelToReopen` finds to fit. */
  async checkNotebook(path: string, user: User): Promise<void> {
    for (const kernel of [...this.#options.table]) {
      const { meta } = kernel;
      if (meta.path !== path || meta.userId !== user.id || !meta.file || !meta.jupyterSession)
        continue;
      const { notebook } = await this.#locate(meta, user);
      if (
        !notebook?.file ||
        notebook.file === meta.file ||
        kernel.isDeletedOrHandedOver ||
        !hasNoClients(kernel)
      )
        continue;
      await this.#note(kernel, { kind: 'annotated', fields: { jupyterSession: '' } });
    }
  }

  sessionOf(id: string): SessionFields {
    const { path, name, sessionType: type, jupyterSession } = this.#known(id).meta;
    return { path, name, type, id: jupyterSession };
  }

  attach(id: string, client: ClientTransport): KernelClientHandle {
    const kernel = this.#known(id);
    const { delivery, router } = this.#options;
    const link = delivery.attach(kernel, client);
    kernel.mutable.activity.claimedUntil = 0;
    kernel.activity.seenOpen(Date.now());
    return {
      receive: (channel, message) => {
        if (link.open && !kernel.isDeletedOrHandedOver)
          router.receive(kernel, link, channel, message);
      },
      position: () => link.position,
      detach: (received) => delivery.detach(kernel, link, received),
    };
  }

  outputsOf(id: string, msgId: string, { forFile = false } = {}): readonly unknown[] | undefined {
    const kernel = this.#known(id);
    const cell = [...kernel.cellQueue.known.values()].find(({ submit }) => submit.msgId === msgId);
    if (cell === undefined) return undefined;
    const folded = collectCellOutputs(kernel, cell);
    return forFile ? folded.outputsForFile() : folded.outputs();
  }
}

function isSeen(
  { isDeletedOrHandedOver: isOver, isRetained, meta }: LiveKernel,
  user: User,
): boolean {
  return !isOver && !isRetained && (user.admin || meta.userId === user.id);
}

function gpusOf(asked: unknown, usual: number): number {
  if (asked === undefined || asked === '') return usual;
  const gpus = Number(asked);
  if (Number.isFinite(gpus) && gpus >= 0 && gpus <= 1024) return gpus;
  throw new NbosError(
    'request-invalid',
    `KERNEL_GPUS or the kernelspec's nbos.gpus is "${String(asked).slice(0, 40)}"`,
    'Give a number of GPUs, such as 0, 0.5 or 2.',
  );
}
