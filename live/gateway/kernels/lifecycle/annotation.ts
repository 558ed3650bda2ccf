import type { Annotation } from '../../../log/entries.ts';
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
