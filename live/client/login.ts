import { existsSync, readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { writeFileAtomically } from '../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../util/files/format-version.ts';

const FORMAT = 1;

/** What `nbos login` has stored. */
export interface StoredLogin {
  url: string;
  token: string;
  /** path of a PEM file that is trusted for this gateway alone */
  certificate?: string | undefined;
}

export function loginFile(env = process.env): string {
  return join(env['XDG_STATE_HOME'] || join(homedir(), '.local', 'state'), 'nbos', 'login.json');
}

/** @throws NbosError file-corrupt, format-version */
export function readStoredLogin(env = process.env): StoredLogin | undefined {
  const path = loginFile(env);
  if (!existsSync(path)) return undefined;
  const { url, token, certificate } = Object(
    parseVersionedJson(path, readFileSync(path, 'utf8'), FORMAT),
  );
  if (typeof url === 'string' && typeof token === 'string') return { url, token, certificate };
  throw new NbosError('file-corrupt', `${path} is damaged`, 'Run nbos logout, and log in again.');
}

export async function storeLogin(login: StoredLogin): Promise<void> {
  await mkdir(dirname(loginFile()), { recursive: true, mode: 0o700 });
  await writeFileAtomically(loginFile(), `${JSON.stringify({ v: FORMAT, ...login })}\n`, {
    mode: 0o600,
  });
}
