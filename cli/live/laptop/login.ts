import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { loginFile, storeLogin } from '../../../live/client/login.ts';
import { findSystem, plainUrl } from '../../../live/client/running.ts';
import { type Arguments, demandedText, printNote, printResult, textOf } from '../../arguments.ts';
import { readSecret } from '../read-secret.ts';

/** `nbos login URL`: checks a token, and stores it. */
export async function logIn(given: Arguments): Promise<void> {
  const url = plainUrl(demandedText(given, 'url').replace(/[?#].*/, ''), 'login');
  const file = textOf(given, 'certificate');
  if (file !== undefined && !existsSync(file))
    throw new NbosError('file-not-found', `--certificate: ${file} does not exist`);
  const token = (await readSecret(`Your token for ${url}`)).trim();
  const login = { url, token, certificate: file && resolve(file) };
  const { identity } = await new AdminClient(login).json<{ identity: { name: string } }>('/api/me');
  await storeLogin(login);
  const used = findSystem();
  if (used.url !== url || used.token !== token)
    printNote(given, 'warning: NBOS_URL, NBOS_TOKEN or a system that you run here comes first');
  printResult(given, `logged in to ${url} as ${identity.name}`, { url, user: identity.name });
}

export async function logOut(given: Arguments): Promise<void> {
  await rm(loginFile(), { force: true });
  printResult(given, 'No login is stored. The token itself is still valid.', {});
}
