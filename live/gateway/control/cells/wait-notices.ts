import { hasPartitionedReplica } from '../../../../core/hosts/replica-admission.ts';
import { gpusText } from '../../../../core/number-text.ts';
import type { SchedulerCore } from '../../../../core/scheduler.ts';
import type { WaitReport } from '../../../../core/state/cell-plan-types.ts';
import { gpuTypeText, meetsConstraints } from '../../../../core/state/gpu-type-matching.ts';
import { STATE_LABELS } from '../../../../core/status/state-labels.ts';
import type { ExplanationAudience } from '../../../../core/wait-reason-text.ts';
import { HOST_SHORTAGE_HINT } from '../../../protocol/api/host-shortage.ts';
import { cellOrJobNoun } from '../../../protocol/api/job-types.ts';
import {
  buildDisplayNote,
  buildStreamNote,
  type WaitNoteKind,
} from '../../../protocol/jupyter/user-notes.ts';
import { lossesAndCaveats } from '../../../protocol/log/reasons-to-keep-process.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { buildResponseMessage } from '../delivery/jupyter-replies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { shortageNotice } from '../hosts/host-shortage.ts';
import { excludedGpuNotices } from '../hosts/unusable-gpus.ts';
import { type GatewayCell, isUnstarted, requestHeaderOf } from '../kernels/cell.ts';
import { hasExecutionCount, isInteractive } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { kernelAwaitsHostNotice } from '../kernels/lifecycle/host-outage.ts';
import { scalesToZero } from '../kernels/lifecycle/scale-to-zero.ts';
import {
  isNoticeForJobs,
  isWarning,
  type KernelNotice,
  noteForNotice,
} from '../kernels/pending-notices.ts';
import type { GpuRequestLimits } from './gpu-request-limits.ts';
import { cellWaitReasonText } from './wait-reason.ts';

const POLL_MS = 500;
/** The most notes that one poll words anew. Each costs a plan and a message, so they take turns. */
const MAX_UPDATES = 32;
const WAITING = `${STATE_LABELS.waiting} `;
const SLOW_START = 'On a busy server, that can take some minutes.';
const WAITS_FOR_PIN = 'It cannot use other GPUs, because its process must stay: ';
const RELEASES_PIN =
  'To release it, interrupt this cell. Then close, delete or reload that, or give it up with nbos sleep --force.';

/** Why a cell waits. `lead` makes a sentence of it where nothing else says that the cell waits. */
interface Wait {
  readonly lead: string;
  readonly why: string;
  /** what to do about it */
  readonly hint?: string | undefined;
}

/** Texts that tell a user why a cell waits for a host. Each is '' while it does not apply. */
interface HostNotices {
  /** says for how long the running cell waits for its silent host */
  outage(kernel: LiveKernel): string;
  /** says that no further machine is rented */
  renting(): string;
}

function backText(kernel: LiveKernel): string {
  return `a host of this ${cellOrJobNoun(kernel.meta)} was out of reach for a while.`;
}

function because(why: string, hint?: string): Wait {
  return { lead: `${STATE_LABELS.waiting}: `, why, hint };
}

/**
 * Tells users why a cell is waiting, in one message under the cell that is updated in place. As in
 * any notebook, cells queued behind another cell of the same kernel get no message.
 */
export class WaitNotices {
  readonly #core: SchedulerCore;
  readonly #hosts: HostRegistry;
  readonly #delivery: MessageDelivery;
  readonly #afterMs: number;
  readonly #allowance: GpuRequestLimits;
  readonly #hostNotices: HostNotices;
  readonly #secretsNotes: (kernel: LiveKernel) => readonly string[];
  readonly #kernels = new Set<LiveKernel>();
  /** the notice that a cell has woken its kernel, which stays if the cell then waits for GPUs */
  readonly #woke = new WeakMap<GatewayCell, string>();
  readonly #said = new WeakMap<GatewayCell, { kind: WaitNoteKind; text: string }>();
  /** when the kernel last answered a cell: the time behind one's own cell is no wait */
  readonly #answeredAt = new WeakMap<LiveKernel, number>();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    core: SchedulerCore,
    hosts: HostRegistry,
    delivery: MessageDelivery,
    afterMs: number,
    allowance: GpuRequestLimits,
    hostNotices: HostNotices,
    secretsNotes = (_: LiveKernel): readonly string[] => [],
  ) {
    this.#secretsNotes = secretsNotes;
    this.#hostNotices = hostNotices;
    this.#allowance = allowance;
    this.#core = core;
    this.#hosts = hosts;
    this.#delivery = delivery;
    this.#afterMs = afterMs;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** Starts polling a kernel that has a waiting cell. */
  watch(kernel: LiveKernel): void {
    this.#kernels.add(kernel);
    this.#timer ??= setInterval(() => this.#poll(), POLL_MS);
  }

  #poll(): void {
    let updates = 0;
    for (const kernel of [...this.#kernels]) {
      const { running } = kernel;
      const first = running ?? kernel.waiting()[0];
      if (first === undefined || kernel.isDeletedOrHandedOver) this.#kernels.delete(kernel);
      else if (running !== undefined && this.#isCutOff(kernel, running))
        this.#sayCutOff(kernel, running);
      else if (this.#said.get(first)?.kind === 'cut-off')
        this.#send(kernel, first, backText(kernel));
      else if (running?.inputShown) this.endWait(kernel);
      else if (running === undefined || variableLoadProgressText(kernel) !== '') {
        if (first.noticed && ++updates > MAX_UPDATES) continue;
        this.#say(kernel, first);
        this.#kernels.delete(kernel);
        this.#kernels.add(kernel);
      }
    }
    if (this.#kernels.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Replaces the wait notice once the cell's code has begun. Until then, a cell that has GPUs may
   * still be waiting for memory on them. Call after each output, so that this precedes the results.
   */
  endWait(kernel: LiveKernel): void {
    const { running } = kernel;
    if (running?.inputShown && this.#said.get(running)?.kind === 'waiting')
      this.#sayStarted(kernel, running);
  }

  #say(kernel: LiveKernel, cell: GatewayCell): void {
    const waitedMs = Math.min(performance.now() - cell.arrivedAt, this.#firstForMs(kernel));
    if (waitedMs < this.#afterMs || !isInteractive(cell.submit)) return;
    // The cell before has ended, but its outputs are still on their way.
    const isBehind = kernel.cells.values().next().value !== cell;
    if (isBehind && !cell.noticed && !kernel.lostQuorum && !kernel.life.awaited) return;
    const { sessions, executions } = this.#core.state;
    const state = executions.slots[sessions[kernel.session]?.active ?? -1]?.state;
    const lacksGpus = state === 'gpu-wait' || state === 'quota-wait';
    const advice = lacksGpus ? this.#allowance.advice(kernel, cell) : '';
    const text = [this.textsOf(kernel, 'owner').reason, advice].filter(Boolean).join('\n');
    if (this.#said.get(cell)?.text === text) return;
    if (!cell.noticed) this.#delivery.status(kernel, 'busy', requestHeaderOf(cell), cell.cell);
    this.#send(kernel, cell, text, 'waiting');
  }

  #isCutOff(kernel: LiveKernel, { executor }: GatewayCell): boolean {
    const { life, members } = kernel;
    if (this.#hostNotices.outage(kernel) !== '') return true;
    const isSilent = !this.#hosts.isHeard(members.get(executor)?.host ?? '');
    return life.awaited !== undefined || (life.absent !== undefined && isSilent);
  }

  /** The note under a running cell whose host is out of reach. */
  cutOffText(kernel: LiveKernel): string {
    return `this ${cellOrJobNoun(kernel.meta)} may be paused, because a host is out of reach.\n${kernelAwaitsHostNotice(kernel, this.#hosts) || this.#hostNotices.outage(kernel)}`.trim();
  }

  #sayCutOff(kernel: LiveKernel, cell: GatewayCell): void {
    const text = this.cutOffText(kernel);
    if (!isInteractive(cell.submit) || this.#said.get(cell)?.text === text) return;
    this.#send(kernel, cell, text, 'cut-off');
  }

  /** For how long the kernel's first cell has had no other before it, at most. */
  #firstForMs(kernel: LiveKernel): number {
    return performance.now() - (this.#answeredAt.get(kernel) ?? Number.NEGATIVE_INFINITY);
  }

  /** How long a cell has waited. It may have been submitted to an earlier gateway. */
  #secondsOf(kernel: LiveKernel, { submit }: GatewayCell): number {
    const ms = Math.min(Date.now() - submit.submittedAt, this.#firstForMs(kernel));
    return Math.max(1, Math.round(ms / 1000));
  }

  /** Call before a cell's reply. Takes back the notice about a silent host, if the cell has one. */
  ended(kernel: LiveKernel, cell: GatewayCell): void {
    // A short cell can end before a poll has seen that its wait is over.
    if (cell.decision?.type === 'end' && this.#said.get(cell)?.kind === 'waiting')
      this.#sayStarted(kernel, cell);
    // The reply of a cell that ended under an earlier gateway may only be repeated now.
    const isRepeated = cell.isInherited && cell.submit.submittedAt === 0;
    if (kernel.cells.values().next().value === cell && !isRepeated)
      this.#answeredAt.set(kernel, performance.now());
    if (this.#said.get(cell)?.kind === 'cut-off') this.#send(kernel, cell, backText(kernel));
  }

  #send(kernel: LiveKernel, cell: GatewayCell, text: string, kind: WaitNoteKind = 'over'): void {
    const id = `nbos-wait-${cell.cell}`;
    // The page may still show an earlier gateway's note, and the cell has no output of its own yet.
    if (!cell.noticed && cell.receivedAt === -1 && isUnstarted(cell)) {
      const header = requestHeaderOf(cell);
      const clear = buildResponseMessage('clear_output', kernel.id, header, '{"wait":true}');
      this.#delivery.broadcast(kernel, clear, cell.cell);
    }
    const note = { kind, text: [this.#woke.get(cell), text].filter(Boolean).join('\n') };
    const message = buildDisplayNote(note, {
      parent: requestHeaderOf(cell),
      session: kernel.id,
      id,
      isUpdate: cell.noticed,
    });
    cell.noticed = true;
    this.#said.set(cell, { kind, text });
    this.#delivery.broadcast(kernel, message, cell.cell);
  }

  /** Shows any pending notice of the kernel whose cell has started. */
  started(kernel: LiveKernel, cell: GatewayCell): void {
    const { notices } = kernel;
    // A cell that an earlier gateway has started may lose its host too.
    this.watch(kernel);
    if (hasExecutionCount(cell.submit)) {
      for (const text of this.#secretsNotes(kernel)) notices.add({ kind: 'secrets', text });
      // The notice for a reopened notebook already says what state the kernel has, so skip the
      // separate notice about waking from hibernation.
      if (notices.has('reopened') && isAllSaved(kernel) && !kernel.report.unloaded)
        notices.slept(false);
      notices.cellStarts();
      const all = notices.take().filter((each) => !kernel.isJob || isNoticeForJobs(each));
      for (const each of all.filter((each) => !isWarning(each))) {
        const id = `nbos-${each.kind}-${cell.cell}`;
        const { kind, text } = noteForNotice(each);
        // A client that prints plain text would otherwise begin the cell's output on the same line.
        const message = buildDisplayNote(
          { kind, text: `${text}\n` },
          {
            parent: requestHeaderOf(cell),
            session: kernel.id,
            id,
            isUpdate: false,
          },
        );
        this.#delivery.broadcast(kernel, message, cell.cell);
      }
      this.#warn(kernel, cell, all.filter(isWarning));
    }
    if (notices.hasSlept && isInteractive(cell.submit)) {
      const except =
        kernel.report.unloaded === undefined ? '' : ` except for ${kernel.report.unloaded}`;
      const { slept } = kernel.life;
      const why = slept === undefined ? '' : ` It had hibernated because ${slept.reason}.`;
      const text = `the kernel woke from hibernation in ${this.#secondsOf(kernel, cell)} s, with its ${isAllSaved(kernel) ? '' : 'saved '}variables${except}.${why}`;
      this.#send(kernel, cell, text);
      this.#woke.set(cell, text);
    }
    notices.slept(false);
  }

  #warn(kernel: LiveKernel, cell: GatewayCell, notices: readonly KernelNotice[]): void {
    const shown = notices.filter((each) => !kernel.isJob || isNoticeForJobs(each));
    for (const { kind, text } of shown.map(noteForNotice))
      if (text !== '')
        this.#delivery.broadcast(
          kernel,
          buildStreamNote(kind, text, requestHeaderOf(cell), kernel.id),
          cell.cell,
        );
  }

  #sayStarted(kernel: LiveKernel, cell: GatewayCell): void {
    this.#send(kernel, cell, `started after ${this.#secondsOf(kernel, cell)} s.`);
  }

  /** Why the kernel's first waiting cell waits, for a place that already says that it waits. */
  explanationOf(kernel: LiveKernel, reader: ExplanationAudience): string {
    const report = this.#reportOf(kernel);
    const { lead, why, hint } = this.#waitOf(kernel, reader, report);
    const more = this.#moreOf(kernel, reader, report, hint);
    return [lead === WAITING ? lead + why : why, ...more].join(' ');
  }

  /** The same in the forms that `KernelStatus` has, so that no client takes the text apart. */
  textsOf(
    kernel: LiveKernel,
    reader: ExplanationAudience,
  ): Record<'reason' | 'why' | 'brief' | 'more', string> {
    const report = this.#reportOf(kernel);
    const { lead, why, hint } = this.#waitOf(kernel, reader, report);
    const more = this.#moreOf(kernel, reader, report, hint);
    return {
      reason: [lead + why, ...more].join(' '),
      why: [why, ...more].join(' '),
      brief: `${lead || `${STATE_LABELS.waiting}: `}${why}`,
      more: more.join(' '),
    };
  }

  /** The scheduler's reason, if the kernel's cell waits for GPUs. It is costly, so ask once. */
  #reportOf(kernel: LiveKernel): WaitReport | undefined {
    const { state } = this.#core;
    const execution = state.executions.slots[state.sessions[kernel.session]?.active ?? -1];
    return execution?.state === 'gpu-wait' ? this.#core.whyWaits(execution) : undefined;
  }

  /** The sentences that follow the reason. */
  #moreOf(
    kernel: LiveKernel,
    reader: ExplanationAudience,
    report: WaitReport | undefined,
    hint = '',
  ): string[] {
    const outlook = report && [
      cellWaitReasonText(report, kernel, this.#hosts, reader),
      this.#hostNotices.renting(),
      ...excludedGpuNotices(this.#hosts.all()),
    ];
    return [hint, ...(outlook ?? [])].filter(Boolean);
  }

  #waitOf(kernel: LiveKernel, reader: ExplanationAudience, report: WaitReport | undefined): Wait {
    const { state } = this.#core;
    const session = state.sessions[kernel.session];
    const execution = session === undefined ? undefined : state.executions.slots[session.active];
    if (kernel.life.awaited !== undefined)
      return because(kernelAwaitsHostNotice(kernel, this.#hosts));
    if (kernel.meta.replicas > 1 && session !== undefined && hasPartitionedReplica(state, session))
      return because(
        'the hosts of this kernel cannot reach each other.',
        'nbos hosts shows an administrator the remedy.',
      );
    if (kernel.lostQuorum)
      return because(
        'too few replicas of this kernel answer.',
        'Start the hosts that nbos hosts lists as down, or use nbos recover if they are gone for good.',
      );
    if (kernel.life.refusal !== '' && kernel.servingReplica() === undefined)
      return because(kernel.life.refusal);
    if (kernel.startFailure !== '') return because(kernel.startFailure);
    const renting = state.up.length === 0 ? this.#hostNotices.renting() : '';
    if (renting !== '') return because('no host is up.', renting);
    if (scalesToZero(state) && state.up.length === 0)
      return because(
        'a host has been requested.',
        "The gateway's log shows the request's progress.",
      );
    if (state.up.length === 0 && state.draining.length > 0 && state.config.fixed)
      return because(
        'an operator has taken the hosts out of service.',
        `The ${cellOrJobNoun(kernel.meta)} starts once they run nbos hosts enable.`,
      );
    const shortage = shortageNotice(state, this.#hosts, kernel);
    if (shortage !== '') return because(shortage, HOST_SHORTAGE_HINT);
    if (kernel.restoring) {
      const why = kernel.life.lastFailure === '' ? '' : ` (${kernel.life.lastFailure})`;
      return because(`the variables come back from the store${why}.`);
    }
    if (execution?.state === 'quota-wait') {
      const max = gpusText(session!.quota!.gpuMillis / 1000);
      const [owner, their] =
        reader === 'owner' ? ['your', 'your'] : [`${kernel.meta.userId}'s`, 'their'];
      return because(
        `${owner} cells may hold ${max} at once, and those of ${their} other notebooks came first.`,
      );
    }
    if (
      !kernel.life.everReady &&
      kernel.cellQueue.count === 0 &&
      !kernel.isJob &&
      !kernel.isPerCell
    )
      return { lead: WAITING, why: 'for the kernel to start.', hint: SLOW_START };
    const loading = variableLoadProgressText(kernel);
    if (loading !== '' && execution?.state !== 'gpu-wait') return because(`${loading}.`);
    if (kernel.notices.hasSlept && kernel.servingReplica() === undefined)
      return { lead: '', why: 'the kernel is waking up from hibernation.' };
    if (execution?.state === 'gpu-wait') {
      const { mustStay, awaitsOwnGpus } = report!;
      const pin =
        mustStay && kernel.unsavedStateText
          ? `${WAITS_FOR_PIN}${kernel.unsavedStateText}. ${RELEASES_PIN}`
          : undefined;
      // The cell can only use its process's GPUs, so its position in the queue is irrelevant.
      if (awaitsOwnGpus)
        return because("another notebook's cell runs on the GPUs of this kernel's process.", pin);
      const kind = execution.gpuType && ` ${gpuTypeText(execution.gpuType)}`;
      const trouble = replicaTrouble(kernel);
      if (kind !== '' && session!.migrations.length > 0)
        return {
          lead: '',
          why: `the kernel is moving to a host with a GPU${kind}.`,
          hint: trouble,
        };
      if (
        kind !== '' &&
        !state.up.some((id) => meetsConstraints(state, state.hosts[id]!, execution))
      )
        return because(
          `no host that is in service has a GPU${kind}.`,
          kernel.isJob ? undefined : 'To use another GPU, interrupt the cell and run %gpus any.',
        );
      let position = 1;
      for (const other of state.queue.inOrder()) {
        if (other === execution) break;
        position++;
      }
      return {
        lead: WAITING,
        why: `for ${gpusText(execution.need.gpuMillis / 1000)}${kind}, number ${position} in line.`,
        hint: pin ?? trouble,
      };
    }
    if (execution?.state === 'container-wait')
      return {
        lead: '',
        why: 'a replica of this kernel is moving to a host with free GPUs.',
        hint: replicaTrouble(kernel),
      };
    if (execution?.state === 'kernel-wait')
      return { lead: WAITING, why: 'for the kernel to start.' };
    if (execution?.state === 'running' && execution.need.gpuMillis > 0)
      return because('it has been given its GPU, and its host is getting that ready.');
    return { lead: WAITING, why: 'for the kernel.' };
  }
}

/** Why one of the kernel's replicas keeps failing to get ready, so that its GPUs are of no use. */
function replicaTrouble({ members }: LiveKernel): string | undefined {
  for (const { host, position } of members.values())
    if (position?.startFailure !== undefined)
      return `It cannot run on ${host}: ${position.loading ?? position.startFailure}`;
  return undefined;
}

/** The progress text of a process that is slow to load the variables for a cell, or ''. */
export function variableLoadProgressText({ running, members }: LiveKernel): string {
  const awaited = running === undefined ? [...members.values()] : [members.get(running.executor)];
  const loading = awaited.map((member) => member?.position?.loading);
  return loading.find((each) => typeof each === 'string') ?? '';
}

/** Whether the process of the last cell had nothing that the saved state lacks. */
function isAllSaved({ report }: LiveKernel): boolean {
  return lossesAndCaveats(report).length === 0;
}
