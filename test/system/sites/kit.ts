import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { PROJECT_ROOT } from '../../support/skip.ts';

export const NO_OPENSSL =
  spawnSync('openssl', ['version']).status === 0 ? '' : 'openssl is not installed';

/** `node RUN_CELL CODE [KERNEL]` runs a cell at NBOS_URL. Only a new process can trust a new authority. */
export const RUN_CELL = fileURLToPath(new URL('./run-cell.js', import.meta.url));

/** Writes cert.pem and key.pem for an IP address. */
export function writeCertificate(folder: string, address: string, days = 30): void {
  const words = [
    ...['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'],
    ...['-keyout', 'key.pem', '-out', 'cert.pem', '-days', String(days), '-subj', '/CN=site'],
    ...['-addext', `subjectAltName=IP:${address}`],
  ];
  execFileSync('openssl', words, { cwd: folder, stdio: 'ignore' });
  chmodSync(join(folder, 'key.pem'), 0o600);
}

/** The code blocks of a section of the manual, before its first subsection. */
export function blocksOfManual(heading: string, file = 'deploying.md'): string[] {
  const page = readFileSync(join(PROJECT_ROOT, 'docs', file), 'utf8');
  const section = page.split(`\n## ${heading}\n`)[1]!.split(/\n###? /)[0]!;
  return [...section.matchAll(/```\w+\n([^`]*)```/g)].map(([, block]) => block!);
}
