import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../core/errors.ts';
import { WORKSPACE_MARKER_PATTERN, type WorkspaceProbeAnswer } from '../protocol/wire/messages.ts';

/** How long a file created by another host may take to appear in a shared file system. */
const SEEN_MS = 3_000;
const POLL_MS = 100;

/**
 * Whether the file `mark`, which `nbos doctor` creates to test that hosts share their workspace, is
 * visible on this host.
 * @throws NbosError request-invalid
 */
export async function isMarkerVisible(
  workspace: string | undefined,
  mark: string,
): Promise<WorkspaceProbeAnswer> {
  if (!WORKSPACE_MARKER_PATTERN.test(mark))
    throw new NbosError('request-invalid', `"${mark}" is no mark in a workspace`);
  const folder = await stat(workspace ?? '').catch(() => undefined);
  if (workspace === undefined || !folder?.isDirectory()) return { sees: 'unknown' };
  const until = performance.now() + SEEN_MS;
  for (;;) {
    const found = await stat(join(workspace, mark)).catch(() => undefined);
    if (found !== undefined) return { sees: 'yes' };
    if (performance.now() > until) return { sees: 'no' };
    await sleep(POLL_MS);
  }
}
