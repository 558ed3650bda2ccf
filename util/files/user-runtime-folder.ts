import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The temporary folder that all systems of this Unix user share, for sockets and caches. */
export function userRuntimeFolder(env: NodeJS.ProcessEnv = process.env): string {
  return join(env['XDG_RUNTIME_DIR'] || tmpdir(), `nbos-${process.getuid?.() ?? 0}`);
}
