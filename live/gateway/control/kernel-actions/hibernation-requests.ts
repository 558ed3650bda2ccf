import { NbosError } from '../../../../core/errors.ts';
import type { RequestedHibernation } from '../../../protocol/api/admin-types.ts';
import { lossesAndCaveatsText } from '../../../protocol/log/state-loss-texts.ts';
import type { SaveBeforeMove } from '../cells/save-before-move.ts';
import type { HibernationRequest } from '../kernels/clients.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { LifecycleView } from '../kernels/lifecycle/context.ts';
import type { LifecycleEvent } from '../kernels/lifecycle/events.ts';
import { whyNotHibernate } from '../kernels/lifecycle/hibernation-checks.ts';
import {
  lossOfVerification,
  untoldAccepting,
  untoldWith,
} from '../kernels/lifecycle/untold-losses.ts';

/** Follows a person's request to hibernate a kernel, until the process has ended or stays. */

const FORCE_HINT = 'To hibernate anyway, use nbos sleep --force.';
/** How long the status shows the outcome of a request. */
export const OUTCOME_SHOWN_MS = 600_000;

export interface HibernationAsker {
  /** The user who asks; by default the kernel's owner. */
  readonly by?: string | undefined;
  /** Called once, as soon as it is certain that the process ends. */
  readonly onCertain?: () => void;
}

interface HibernationDependencies {
  readonly view: LifecycleView;
  readonly savedFirst: SaveBeforeMove;
  step(event: LifecycleEvent): void;
  until(holds: () => boolean, ms?: number): Promise<boolean>;
}

/**
 * Hibernates a kernel; with `force`, even if that loses values. Resolves once the process that ran
 * the latest cell has ended, however long it saves. A rejected request has no later effect.
 * @throws NbosError change-refused
 */
export function hibernateOnRequest(
  parts: HibernationDependencies,
  kernel: LiveKernel,
  force: boolean,
  { by = kernel.meta.userId, onCertain }: HibernationAsker,
): Promise<void> {
  const isOwnWish = by === kernel.meta.userId && whyNotHibernate(kernel) === '';
  const isDue = !force && (isOwnWish || (kernel.isUnverified && !kernel.isNeeded));
  const verified = isDue && parts.savedFirst.flush(kernel, kernel.executor, isOwnWish);
  if (!verified) assertMayHibernate(kernel, force);
  if (force && isOwnWish)
    parts.step({ kind: 'annotated', fields: { untold: untoldAccepting(kernel.meta, 'pins') } });
  const request: HibernationRequest = { by, at: Date.now() };
  kernel.mutable.activity.hibernation = request;
  const isLatest = (): boolean => kernel.activity.hibernation === request;
  let isCertain = false;
  const doubt = force ? lossOfVerification(kernel.report) : undefined;
  const becomeCertain = (): void => {
    const isNews = !isCertain && isLatest() && !kernel.isDeletedOrHandedOver;
    isCertain = true;
    if (!isNews) return;
    onCertain?.();
    if (doubt === undefined) return;
    const untold = untoldWith(kernel.meta, doubt, Date.now());
    parts.step({ kind: 'annotated', fields: { untold } });
  };
  const run = async (): Promise<void> => {
    try {
      if (verified) await verified;
      if (verified && !kernel.isHibernatedOrArchived) assertMayHibernate(kernel, false);
      await endProcesses(parts, kernel, force, becomeCertain);
      becomeCertain();
    } catch (error) {
      request.refusal = error as NbosError;
      if (isLatest()) parts.step({ kind: 'sleep-withdrawn' });
      throw error;
    } finally {
      request.endedAt = Date.now();
    }
  };
  return run();
}

function assertMayHibernate(kernel: LiveKernel, force: boolean): void {
  const why = whyNotHibernate(kernel);
  if (why !== '') throw new NbosError('change-refused', why);
  const held = lossesAndCaveatsText(kernel.currentReport);
  if ((held !== '' || kernel.isUnverified) && !force)
    throw new NbosError(
      'change-refused',
      `hibernating would lose unsaved state: ${held || kernel.saving.reason}`,
      FORCE_HINT,
    );
}

async function endProcesses(
  { view, step, until }: HibernationDependencies,
  kernel: LiveKernel,
  force: boolean,
  onCertain: () => void,
): Promise<void> {
  const { life } = kernel;
  const before = life.hibernations;
  const hasEnded = (): boolean => life.hibernations > before;
  const executorsRest = () => kernel.members.get(kernel.executor)?.rest;
  // Ignore replicas on hosts that miss heartbeats: they cannot be told to stop their processes,
  // and must not delay the answer.
  const isAsleep = (): boolean =>
    kernel.reachable(view.isHeard).every(({ rest, leaving }) => rest.isCold || leaving) &&
    (kernel.isHibernatedOrArchived || executorsRest()?.isCold === true) &&
    !kernel.isFallingAsleep;
  const isCancelled = (): boolean => life.sleep === 'when-idle';
  let refusal: NbosError | undefined;
  step({ kind: 'sleep-asked', force });
  // A process that is starting or moving is ended only afterwards, and a host whose link was lost
  // is asked again. Only these waits are limited by `moveMs`.
  while (!kernel.isDeletedOrHandedOver) {
    if (!kernel.isFallingAsleep)
      await until(() => kernel.isFallingAsleep || isAsleep() || isCancelled(), view.limits.moveMs);
    if (!kernel.isFallingAsleep) break;
    const rest = executorsRest()!;
    // A cell that arrives during the save cannot keep the process, and must get the note.
    if (force) onCertain();
    await until(() => rest.endingSince === undefined);
    if (hasEnded()) onCertain();
    refusal = rest.refusal;
    if (refusal !== undefined && refusal.code !== 'link-lost') break;
  }
  if (hasEnded() || isAsleep() || kernel.isDeletedOrHandedOver) return;
  if (refusal?.code === 'link-lost')
    throw new NbosError(
      'link-lost',
      "the link to the kernel's host was lost, so it is unknown whether the process has ended",
      '`nbos status` shows the state once the host is back.',
    );
  if (refusal !== undefined) throw refusal;
  if (!isCancelled())
    throw new NbosError(
      'change-refused',
      'the kernel stays awake, because one of its processes is still starting or moving to another host',
      'Try again when `nbos status` shows it as idle.',
    );
  const held = force ? '' : lossesAndCaveatsText(kernel.currentReport);
  throw new NbosError(
    'change-refused',
    `the kernel stays awake: ${held || 'it was used meanwhile'}`,
    held && FORCE_HINT,
  );
}

/** The progress or recent outcome of the latest request, for the status. */
export function requestedHibernationOf(kernel: LiveKernel): RequestedHibernation | undefined {
  if (kernel.activity.hibernation === undefined) return undefined;
  const { by, at, endedAt, refusal } = kernel.activity.hibernation;
  if (endedAt !== undefined && Date.now() - endedAt > OUTCOME_SHOWN_MS) return undefined;
  const asked = { by, elapsedMs: Math.max(0, (endedAt ?? Date.now()) - at) };
  if (refusal !== undefined) {
    const { code, message, hint } = refusal;
    return { ...asked, step: 'refused', refusal: { code, message, hint } };
  }
  if (endedAt !== undefined) return { ...asked, step: 'done' };
  if (kernel.isFallingAsleep) return { ...asked, step: 'saving' };
  return { ...asked, step: kernel.life.sleep === 'when-idle' ? 'verifying' : 'waiting' };
}
