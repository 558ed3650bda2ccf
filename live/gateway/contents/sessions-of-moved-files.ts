import { posix } from 'node:path';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import type { KernelService } from '../control/kernels/service-interface.ts';
import type { User } from '../users/known-users.ts';

/** How long a rename waits for kernels to log their new paths, which a silent host delays. */
const LOGGED_MS = 2_000;

/**
 * Gives the user's sessions at or below `from` their new paths. JupyterLab does that only for open
 * tabs, and would offer the other kernels to whatever file gets their old path.
 */
export async function updateSessionPathsAfterMove(
  service: Pick<KernelService, 'list' | 'sessionOf' | 'annotate'>,
  user: User,
  from: string,
  to: string,
): Promise<void> {
  const moves = service.list({ ...user, admin: false }, false).map(async ({ id }) => {
    const session = service.sessionOf(id);
    const below = posix.relative(`/${from}`, `/${session.path}`);
    if (session.id === '' || below.split('/')[0] === '..') return;
    const path = posix.join('/', to, below).slice(1);
    const name = below === '' ? posix.basename(path) : session.name;
    await service.annotate(id, { ...session, path, name }, user);
  });
  // The file has moved, even if one of its kernels has just ended.
  await withTimeout<unknown>(Promise.allSettled(moves), LOGGED_MS, () => undefined);
}
