import {
  type KernelMeta,
  type MutableKernelMeta,
  metaUpdateEntryOf,
} from '../../../../protocol/log/entries.ts';
import type { LifecycleContext } from './context.ts';
import { isListedAsArchived } from './hibernation-checks.ts';
import { type NewLoss, untoldWith } from './untold-losses.ts';

/** Changes the kernel's metadata. `settle` then proposes the change to the log. */
export function updateMetadata(
  { kernel, effects, dateMs }: LifecycleContext,
  fields: MutableKernelMeta,
): void {
  const { life } = kernel;
  const annotatedAt = Math.max(dateMs, (kernel.meta.annotatedAt ?? 0) + 1);
  kernel.life.meta = { ...kernel.meta, ...fields, annotatedAt };
  life.isAnnotatedHere = true;
  life.annotation = life.annotation.startsWith('proposed') ? 'proposed-and-due' : 'due';
  if (isListedAsArchived(kernel)) effects.push({ kind: 'update-list' });
}

/** Keeps a loss for the kernel's next cell. Either way, that ends a loss that was only assumed. */
export function recordLoss(context: LifecycleContext, loss: NewLoss | undefined): void {
  const { kernel, dateMs } = context;
  if (loss !== undefined) kernel.notices.lostVariables();
  if (!kernel.isJob) updateMetadata(context, { untold: untoldWith(kernel.meta, loss, dateMs) });
}

/**
 * Takes the log's metadata, or corrects the log if the gateway's is newer. An earlier gateway's
 * change may commit late, or never.
 */
export function reconcileLoggedMetadata(
  { kernel: { life } }: LifecycleContext,
  logged: KernelMeta,
): void {
  if (life.annotation !== 'logged') return;
  const isOlder = (logged.annotatedAt ?? 0) < (life.meta.annotatedAt ?? 0);
  if (!life.isAnnotatedHere && !isOlder) life.meta = { ...logged, userId: life.meta.userId };
  else if (namesOf(logged) !== namesOf(life.meta)) life.annotation = 'due';
}

function namesOf(meta: KernelMeta): string {
  return JSON.stringify(metaUpdateEntryOf(meta));
}
