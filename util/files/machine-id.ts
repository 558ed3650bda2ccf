import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';

/** Containers share this id with their machine. Unlike an address, it tells a tunnel's ends apart. */
const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/** Identifies this machine until its next boot, as GET /nbos/machine does for the gateway's. */
export function machineBootId(): string {
  const id = process.platform === 'linux' ? readFileSync(BOOT_ID) : hostname();
  return createHash('sha256').update('nbos machine ').update(id).digest('hex');
}
