import { hash } from 'node:crypto';
import { z } from 'zod';
import { countCellsHeldUpBy } from '../../../../core/allocation/stuck-neighbours.ts';
import { NbosError } from '../../../../core/errors.ts';
import { countOwnStuckGpus } from '../../../../core/gpus/stuck-gpus.ts';
import { processInContainer } from '../../../../core/state/gpu.ts';
import type { NotebookState } from '../../../../core/status/notebook-state.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import {
  CELL_OUTPUTS_MSG_TYPE,
  NOTEBOOK_REPLY_MSG_TYPE,
  type NotebookControlReply,
  type NotebookStatus,
} from '../../../protocol/api/notebook-status.ts';
import { parseObject, readField } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { defaultCellResources, shutdownStateName } from '../../../protocol/log/entries.ts';
import {
  caveatsOf,
  lossesAndCaveats,
  unsavedCellsText,
  withoutCaveats,
  withoutLeftovers,
} from '../../../protocol/log/reasons-to-keep-process.ts';
import { jupyterMessageToFrames } from '../../../protocol/wire/codec.ts';
import type { ForkAnswer, ForkRequest } from '../../../protocol/wire/fork.ts';
import type { User } from '../../users/known-users.ts';
import type { GpuRequestLimits } from '../cells/gpu-request-limits.ts';
import type { NotebookStateResolver } from '../cells/notebook-state.ts';
import { isSuspended, schedulerExecutionOf } from '../cells/scheduler-queries.ts';
import type { AdminInterventions } from '../delivery/admin-interventions.ts';
import { buildResponseMessage } from '../delivery/jupyter-replies.ts';
import {
  cellStateAndOutputs,
  cellsForReloadedPage,
  followersAfterReattach,
} from '../delivery/reattach.ts';
import type { PickDependencies } from '../dependencies.ts';
import { currentCellResources } from '../kernels/cell.ts';
import { GPU_TYPE_SCHEMA, resourcesOfGpus } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { whyNotHibernate } from '../kernels/lifecycle/hibernation-checks.ts';
import { shutdownStateOf } from '../kernels/reopen-closed-kernels.ts';
import type { AttachedClient } from '../kernels/service-interface.ts';
import type { QuotaEnforcer } from '../quotas.ts';
import { HeldStatusRequests } from './held-status-requests.ts';

export interface NotebookRequestHandlerOptions
  extends PickDependencies<'loop' | 'links' | 'log' | 'notifyLifecycle'> {
  allowance: GpuRequestLimits;
  quotas: QuotaEnforcer;
  states: NotebookStateResolver;
  interventions: AdminInterventions;
  hibernate: (kernel: LiveKernel, force: boolean, by: User) => Promise<void>;
  fork: (kernel: LiveKernel, user: User, request: ForkRequest) => Promise<ForkAnswer>;
  /** Called when a page has saved its notebook, with the outputs of some cells. */
  onSaved: (kernel: LiveKernel) => void;
}

export const FORK_REQUEST_SCHEMA = z.strictObject({
  name: z.string().regex(/^[^/\0]{1,249}\.ipynb$/, 'expected a file name that ends in .ipynb'),
  at: z.string().min(1).max(64).exactOptional(),
  force: z.boolean().exactOptional(),
});

const REQUEST = z.object({
  since: z.string().max(64).optional(),
  gpus: z.number().min(0).max(1024).optional(),
  gpuType: GPU_TYPE_SCHEMA.optional(),
  hibernate: z.literal([true, 'force']).optional(),
  wholeGpus: z.boolean().optional(),
  keepsRunning: z.boolean().optional(),
  cells: z.literal(true).optional(),
  outputs: z.string().optional(),
  saved: z.number().optional(),
  fork: FORK_REQUEST_SCHEMA.optional(),
});
type Request = z.infer<typeof REQUEST>;
/** Least interval between status replies to a kernel, which may call `nbos.status()` in a loop. */
const ANSWER_MS = 10;
const UNSAVED_NAMED = 20;
const LOSSES_NAMED = 50;
const CAVEATS_NAMED = 3;
const COARSE_STATES: Readonly<Record<NotebookState['is'], NotebookStatus['state']>> = {
  running: 'running',
  suspended: 'suspended',
  waiting: 'waiting',
  starting: 'starting',
  unknown: 'starting',
  idle: 'idle',
  parked: 'idle',
  saving: 'hibernated',
  hibernated: 'hibernated',
  closed: 'hibernated',
};

/**
 * Answers the status requests of the toolbar and of `nbos.status()`. The gateway answers from its
 * own state, so a busy kernel causes no delay and a hibernated one is not woken.
 */
export class NotebookRequestHandler {
  readonly #options: NotebookRequestHandlerOptions;
  /** by kernel: the message header of the latest unanswered `nbos.status()` call */
  readonly #asked = new Map<LiveKernel, Uint8Array>();
  readonly #hibernating = new Set<LiveKernel>();
  readonly #held = new HeldStatusRequests();

  constructor(options: NotebookRequestHandlerOptions) {
    this.#options = options;
  }

  /**
   * Answers a request from the notebook's toolbar. Sends no busy or idle status on iopub, because
   * Jupyter servers would count that as kernel activity.
   */
  fromClient(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: 'shell' | 'control',
    { header, content }: JupyterMessage,
  ): void {
    const { client } = link;
    const status = (): NotebookStatus => this.#status(kernel, client.page ?? '');
    const untilNews = async (request: Request): Promise<Request> => {
      const { since } = request;
      const hasNews = (): boolean =>
        !link.open || kernel.isDeletedOrHandedOver || versionOf(status()) !== since;
      if (since !== undefined) await this.#held.hold(kernel.id, hasNews);
      return request;
    };
    const answered = this.#perform(kernel, content, client.user)
      .then(untilNews)
      .then(
        async (request): Promise<NotebookControlReply> => ({
          status: 'ok',
          ...(request.fork && {
            fork: await this.#options.fork(kernel, client.user, request.fork),
          }),
          ...withVersion(status()),
          ...reattach(kernel, link, header, request, this.#options),
        }),
      )
      .catch(
        ({ code, message }: NbosError): NotebookControlReply => ({
          status: 'error',
          ename: code,
          evalue: message,
          traceback: [],
        }),
      )
      .then((reply) =>
        client.send(
          channel,
          buildResponseMessage(NOTEBOOK_REPLY_MSG_TYPE, kernel.id, header, JSON.stringify(reply)),
        ),
      );
    runInBackground(this.#options.log, 'a notebook got no status', answered, { kernel: kernel.id });
  }

  /**
   * Schedules the answer to `nbos.status()`. The running cell waits for the answer on the stdin
   * channel, as it does for `input()`.
   */
  fromProcess(kernel: LiveKernel, { header }: JupyterMessage): void {
    if (!this.#asked.has(kernel)) setTimeout(() => this.#answerProcess(kernel), ANSWER_MS).unref();
    this.#asked.set(kernel, header);
  }

  #answerProcess(kernel: LiveKernel): void {
    const header = this.#asked.get(kernel)!;
    this.#asked.delete(kernel);
    const executor = kernel.members.get(kernel.executor);
    // Send nothing while the cell waits at `input()`. The status request is then a stale, resent
    // one, and its answer would be mistaken for the user's input.
    if (
      kernel.isDeletedOrHandedOver ||
      executor === undefined ||
      kernel.routing.pendingInput !== undefined
    )
      return;
    const reply = JSON.stringify({ status: 'ok', ...this.#status(kernel, '') });
    const { host, member } = executor;
    this.#options.links.notify(
      host,
      { t: 'to-kernel', kernel: kernel.id, member, channel: 'stdin' },
      jupyterMessageToFrames(
        buildResponseMessage(NOTEBOOK_REPLY_MSG_TYPE, kernel.id, header, reply),
      ),
    );
  }

  async #perform(kernel: LiveKernel, content: Uint8Array, user: User): Promise<Request> {
    const { allowance, notifyLifecycle, hibernate } = this.#options;
    const request = REQUEST.safeParse(parseObject(content)).data;
    if (request === undefined)
      throw new NbosError(
        'request-invalid',
        'expected {}, {"gpus": NUMBER}, {"gpuType": TEXT}, {"wholeGpus": BOOLEAN}, {"keepsRunning": BOOLEAN} or {"hibernate": true or "force"}',
      );
    const { keepsRunning, wholeGpus } = request;
    if (wholeGpus !== undefined)
      notifyLifecycle(kernel, { kind: 'annotated', fields: { wholeGpus } });
    if (keepsRunning !== undefined)
      notifyLifecycle(kernel, { kind: 'annotated', fields: { keepsRunning } });
    const { gpus, gpuType: cellGpuType } = request;
    if (gpus !== undefined || cellGpuType !== undefined) {
      const cellNeed = gpus === undefined ? undefined : resourcesOfGpus(gpus);
      const why = allowance.allowsGpusPerCell
        ? allowance.whyNot(kernel, cellNeed?.gpuMillis ?? 0) ||
          allowance.whyNotChosen(kernel, cellNeed?.gpuMillis, cellGpuType)
        : 'this kernel keeps the GPUs that it was started with';
      if (why !== '') throw new NbosError('request-refused', why);
      const fields = {
        ...(cellNeed && { cellNeed }),
        ...(cellGpuType !== undefined && { cellGpuType }),
      };
      notifyLifecycle(kernel, { kind: 'annotated', fields });
    }
    if (request.hibernate === undefined || this.#hibernating.has(kernel)) return request;
    this.#hibernating.add(kernel);
    try {
      await hibernate(kernel, request.hibernate === 'force', user);
    } finally {
      this.#hibernating.delete(kernel);
    }
    return request;
  }

  #status(kernel: LiveKernel, page: string): NotebookStatus {
    const { quotas, states, interventions } = this.#options;
    const notebookState = states.of(kernel);
    const awaited = notebookState.is === 'waiting' ? notebookState.for : undefined;
    const state = awaited === 'memory' ? 'suspended' : COARSE_STATES[notebookState.is];
    const intervention = interventions.untold(kernel);
    const { gpuHours, memoryMb } = quotas.usageOf(kernel.meta.userId);
    const { used, most } = gpuHours;
    const mb = kernel.servingReplica()?.position?.memoryMb;
    const shutdownState = shutdownStateOf(kernel);
    const crash = kernel.cells.size === 0 && kernel.notices.crash;
    const { state: scheduler } = this.#options.loop.core;
    const session = scheduler.sessions[kernel.session];
    const holdsUp = session === undefined ? 0 : countCellsHeldUpBy(scheduler, session);
    return {
      notebookState,
      state,
      reason: states.why(kernel, notebookState, 'owner'),
      ...(intervention && { intervention }),
      ...(state === 'hibernated' && kernel.life.slept && { slept: kernel.life.slept }),
      ...(kernel.life.awaited !== undefined && { waitsForHost: true }),
      ...(awaited === 'memory' && { waitsForMemory: true }),
      host: kernel.servingReplica()?.host ?? '',
      gpus: this.#gpus(kernel),
      ...(holdsUp > 0 && { holdsUp }),
      gpuMemory: gpuMemoryOf(kernel),
      ...(mb !== undefined && { memory: { mb, userMb: memoryMb.used, mostMb: memoryMb.most } }),
      variables: variablesOf(kernel),
      hours: { used, left: most === 0 ? null : Math.max(0, most - used) },
      noHibernation: whyNotHibernate(kernel),
      page,
      keepsRunning: kernel.meta.keepsRunning === true,
      ...(shutdownState && { shutdownState: shutdownStateName(shutdownState) }),
      ...(kernel.meta.loss && { loss: kernel.meta.loss }),
      ...(crash && { crash: { ...crash, lost: firstNamed(crash.lost) } }),
      finished: Math.min(kernel.cellQueue.nextCell, ...kernel.cells.keys()),
      ...pendingInput(kernel),
    };
  }

  #gpus(kernel: LiveKernel): NotebookStatus['gpus'] {
    const { allowance, loop } = this.#options;
    const { state } = loop.core;
    const { meta, running } = kernel;
    const canChange = allowance.allowsGpusPerCell;
    const each = (canChange ? defaultCellResources(meta) : meta.need).gpuMillis / 1000;
    const first = running ?? kernel.waiting()[0];
    const asked =
      first === undefined ? 0 : canChange ? currentCellResources(first).gpuMillis / 1000 : each;
    const session = state.sessions[kernel.session];
    const stuck = session === undefined ? 0 : countOwnStuckGpus(state, session);
    const reserved = state.reserves && kernel.servingReplica() !== undefined ? each : 0;
    const held = Math.max(
      running === undefined || isSuspended(loop, running) ? 0 : asked,
      stuck,
      reserved,
    );
    const onDemand = each > 0 && allowance.isOnDemand(kernel) ? { isOnDemand: true as const } : {};
    const whole = state.sharesGpus && { isWhole: meta.wholeGpus === true };
    const execution = running && schedulerExecutionOf(loop, running);
    const host = execution && state.hosts[execution.host];
    const shared = host &&
      processInContainer(host, execution.container)?.claim && { isShared: true as const };
    const most = allowance.max(kernel);
    const types = allowance.gpuChoices();
    const choice = (types.length > 0 || meta.cellGpuType) && {
      type: meta.cellGpuType ?? '',
      types,
    };
    return { each, asked, held, most, canChange, ...choice, ...onDemand, ...whole, ...shared };
  }
}

/** GPU-hours grow all the time, so they count only as exactly as the toolbar shows them. */
function versionOf({ hours: { used, left }, ...status }: NotebookStatus): string {
  const hours = [used.toFixed(2), left?.toFixed(2), left === 0];
  return hash('sha256', JSON.stringify([status, hours]), 'base64url');
}

function withVersion(status: NotebookStatus): NotebookStatus & { version: string } {
  return { ...status, version: versionOf(status) };
}

/** Handles the parts of a request by which a reloaded page gets its cells back. */
function reattach(
  kernel: LiveKernel,
  { client }: AttachedClient,
  header: Uint8Array,
  request: Request,
  { notifyLifecycle, onSaved }: NotebookRequestHandlerOptions,
) {
  for (const cell of kernel.cellQueue.decided.values())
    if (cell.cell < (request.saved ?? 0)) cell.outputs = 'saved';
  if (request.saved !== undefined) onSaved(kernel);
  if (request.outputs !== undefined) {
    const outputs = cellStateAndOutputs(kernel, request.outputs);
    if (outputs === undefined)
      throw new NbosError('request-refused', 'the outputs of this cell are no longer kept');
    const content = JSON.stringify({ msgId: request.outputs, ...outputs });
    client.send('iopub', buildResponseMessage(CELL_OUTPUTS_MSG_TYPE, kernel.id, header, content));
  }
  if (!request.cells) return {};
  const session = readField(header, 'session');
  const followers = followersAfterReattach(kernel, session);
  if (followers !== undefined)
    notifyLifecycle(kernel, { kind: 'annotated', fields: { followers } });
  return { cells: cellsForReloadedPage(kernel, session) };
}

function pendingInput({ running, routing }: LiveKernel): Pick<NotebookStatus, 'input'> {
  const asked = routing.pendingInput;
  if (asked === undefined || running === undefined) return {};
  const { msgId } = running.submit;
  return {
    input: { msgId, header: parseObject(asked.header), content: parseObject(asked.content) },
  };
}

function gpuMemoryOf(kernel: LiveKernel): NotebookStatus['gpuMemory'] {
  const { gpuMemory: live, kept } = kernel.servingReplica()?.position ?? {};
  if (live !== undefined) return { mb: live.usedMb, ofMb: live.totalMb, parked: false };
  return kept === undefined
    ? null
    : { mb: kept.keptMb, ofMb: null, parked: kept.state === 'parked' };
}

function firstNamed(all: readonly string[], max = UNSAVED_NAMED): string[] {
  return all.length > max ? [...all.slice(0, max), `and ${all.length - max} more`] : [...all];
}

function variablesOf(kernel: LiveKernel): NotebookStatus['variables'] {
  const names = withoutCaveats(kernel.currentReport).unreplicated.filter(({ isGone }) => !isGone);
  const unsaved = firstNamed(names.map(({ name, reason }) => `${name}: ${reason}`));
  const lag = unsavedCellsText(kernel.report);
  const lasting = withoutLeftovers(kernel.currentReport);
  const caveats = firstNamed(caveatsOf(lasting), CAVEATS_NAMED);
  const losses = lossesAndCaveats(lasting);
  const leftovers = lossesAndCaveats(kernel.currentReport).filter((each) => !losses.includes(each));
  return {
    replicated: kernel.meta.language === 'python',
    bytes: kernel.report.stateBytes,
    unsaved: lag === '' ? unsaved : [`the changes of ${lag}`, ...unsaved],
    pin: kernel.unsavedStateText,
    ...(caveats.length > 0 && { caveats }),
    ...(losses.length > 0 && { losses: firstNamed(losses, LOSSES_NAMED) }),
    ...(leftovers.length > 0 && { leftovers: firstNamed(leftovers, CAVEATS_NAMED) }),
    saving: kernel.saving,
  };
}
