import { type Annotation, annotationOf, type KernelMeta } from '../../../log/entries.ts';
import type { Context } from './context.ts';
import { isListed } from './status.ts';

/** Changes the kernel's metadata. `settle` then proposes the change to the log. */
export function annotated({ kernel, effects, dateMs }: Context, fields: Annotation): void {
  const { life } = kernel;
  const annotatedAt = Math.max(dateMs, (kernel.meta.annotatedAt ?? 0) + 1);
  kernel.life.meta = { ...kernel.meta, ...fields, annotatedAt };
  life.isAnnotatedHere = true;
  life.annotation = life.annotation.startsWith('proposed') ? 'proposed-and-due' : 'due';
  if (isListed(kernel)) effects.push({ kind: 'update-list' });
}

/**
 * Takes the log's metadata, or corrects the log if the gateway's is newer. An earlier gateway's
 * change may commit late, or never.
 */
export function takeLoggedMeta({ kernel: { life } }: Context, logged: KernelMeta): void {
  if (life.annotation !== 'logged') return;
  const isOlder = (logged.annotatedAt ?? 0) < (life.meta.annotatedAt ?? 0);
  if (!life.isAnnotatedHere && !isOlder) life.meta = { ...logged, userId: life.meta.userId };
  else if (namesOf(logged) !== namesOf(life.meta)) life.annotation = 'due';
}

function namesOf(meta: KernelMeta): string {
  return JSON.stringify(annotationOf(meta));
}
