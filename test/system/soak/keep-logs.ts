import { cpSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { System } from '../e2e/system.ts';

/** Copies the logs and the journal of a failed run, because stopping the system deletes them. */
export function keepLogs(system: System): void {
  const kept = mkdtempSync(join(tmpdir(), 'nbos-soak-logs-'));
  for (const name of ['logs', 'gateway/journal'])
    cpSync(join(system.data, name), join(kept, name), { recursive: true });
  console.log(`logs and journal: ${kept}`);
}
