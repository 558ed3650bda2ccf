import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Holds cells until the test lets them go, however slow the machine is. */
export function gateIn(folder: string): { readonly waits: string; readonly open: () => void } {
  const file = join(folder, `gate-${randomUUID()}`);
  return {
    waits: `import os, time\nwhile not os.path.exists(${JSON.stringify(file)}): time.sleep(0.05)`,
    open: () => writeFileSync(file, ''),
  };
}
