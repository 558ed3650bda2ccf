import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** Text that nobody may find where a checkout with keys in it was packed. */
export const SECRET = 'k3y-of-the-gateway';
const PARTS = ['package.json', 'package-lock.json', 'README.md', 'LICENSE', 'live', 'experiments'];
const SECRETS = [
  'secrets/gateway.keys',
  'secrets/token',
  'keys/admin.token',
  'live/swarm/secrets/agents.keys',
  'live/swarm/agents.keys',
  'experiments/secrets/store.json',
  '.env',
];

/** A checkout in which somebody has made keys in all the wrong places, packed as users do. */
export function packedCheckout(): string {
  const folder = mkdtempSync(join(tmpdir(), 'nbc-'));
  for (const name of PARTS)
    cpSync(join(PROJECT_ROOT, name), join(folder, name), { recursive: true });
  mkdirSync(join(folder, 'dist'));
  writeFileSync(join(folder, 'dist', 'main.js'), '');
  for (const name of SECRETS) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), SECRET);
  }
  execFileSync('npm', ['pack', '--ignore-scripts', '--silent'], { cwd: folder });
  return folder;
}
