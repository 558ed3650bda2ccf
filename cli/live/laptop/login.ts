import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, rmdir } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { HttpFailure } from '../../../live/client/http-errors.ts';
import {
  loginFile,
  readStoredLogin,
  type StoredLogin,
  storeLogin,
} from '../../../live/client/login.ts';
import { findGatewayAddress, normalizeGatewayUrl } from '../../../live/client/running-systems.ts';
import {
  LOCAL_GATEWAY_INFO_FILE,
  LOGIN_LINK_MINUTES,
  LOGIN_URL_PATH,
  type LocalGatewayInfo,
  type LoginAnswer,
  proofPath,
} from '../../../live/protocol/grants/unix-login-proof.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import { unwritableError } from '../../../util/files/output.ts';
import {
  getString,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { promptForSecret } from '../read-secret.ts';

/** The address of a JupyterLab page. It captures the gateway's URL. */
const LAB_ADDRESS = /^(\w+:\/\/.+?)\/(?:lab|doc)(?:\/(?:tree|workspaces)\/.*|\/tree)?$/;

/** `nbos login URL`: checks a token, and stores it. */
export async function logIn(given: ParsedArguments): Promise<void> {
  if (given['url'] === undefined) return logInLocally(given);
  const typed = normalizeGatewayUrl(requireString(given, 'url').replace(/[?#].*/, ''), 'login');
  const file = getString(given, 'certificate');
  if (file !== undefined && !existsSync(file))
    throw new NbosError('file-not-found', `--certificate: ${file} does not exist`);
  const token = (await promptForSecret(`Your token for ${typed}`)).trim();
  const tryAt = async (url: string) => {
    const login = { url, token, certificate: file && resolve(file) };
    const me = await new AdminClient(login).json<{ identity: { name: string } }>('/api/me');
    return { login, url, user: me.identity.name };
  };
  // People copy the address of a JupyterLab page, but a gateway's own path may end in /lab too.
  const { login, url, user } = await tryAt(typed).catch((error: unknown) => {
    const above = LAB_ADDRESS.exec(typed)?.[1];
    if (above === undefined || !(error instanceof HttpFailure)) throw error;
    return tryAt(above);
  });
  await keep(given, login);
  printResult(given, `logged in to ${url} as ${user}`, { url, user });
}

async function keep(given: ParsedArguments, login: StoredLogin): Promise<void> {
  await storeLogin(login);
  const used = findGatewayAddress();
  if (used.url !== login.url || used.token !== login.token)
    printNote(given, 'warning: NBOS_URL, NBOS_TOKEN or a system that you run here comes first');
}

/** `nbos login` on the server: proves the Unix account, and prints a link for a browser. */
async function logInLocally(given: ParsedArguments): Promise<void> {
  const text = await readFile(LOCAL_GATEWAY_INFO_FILE, 'utf8').catch(() => '');
  if (text === '')
    throw new NbosError(
      'system-not-found',
      'no server on this machine signs in Unix accounts (accounts.localLogin)',
      'With a token, run nbos login URL.',
    );
  const { publicUrl, ...server } = JSON.parse(text) as LocalGatewayInfo;
  const before = readStoredLogin();
  // A stored token that works is kept, because running programs may be using it.
  const needsToken =
    before?.url !== server.url || !(await succeeds(new AdminClient(before).json('/api/me')));
  const secret = randomBytes(32).toString('hex');
  const body = { account: userInfo().username, secret, needsToken };
  const proof = proofPath(secret);
  await mkdir(proof, 0o700).catch((error) => Promise.reject(unwritableError(proof, error)));
  const { user, link, token } = await new AdminClient({ ...server, token: '' })
    .json<LoginAnswer>(LOGIN_URL_PATH, { method: 'POST', body })
    .finally(() => succeeds(rmdir(proof)));
  if (token !== undefined) await keep(given, { ...server, token });
  const page = `${publicUrl}/lab?token=${link}`;
  printResult(
    given,
    `logged in to ${server.url} as ${user}\nThis link signs in one browser, within ${LOGIN_LINK_MINUTES} minutes:\n${page}`,
    { url: server.url, user, link: page },
  );
}

export async function logOut(given: ParsedArguments): Promise<void> {
  await rm(loginFile(), { force: true });
  printResult(given, 'No login is stored. The token itself is still valid.', {});
}
