import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';

type Variables = Readonly<Record<string, string | undefined>>;

const HUB = 'docker.io';
/** Under this name Docker keeps the login of its own registry. */
const HUB_LOGIN = 'https://index.docker.io/v1/';
const HELPER_MS = 30_000;

const TEXT = z.string().optional();
const CONFIG = z.object({
  auths: z
    .record(
      z.string(),
      z.object({ auth: TEXT, username: TEXT, password: TEXT, identitytoken: TEXT }),
    )
    .nullish(),
  credHelpers: z.record(z.string(), z.string()).nullish(),
  credsStore: TEXT,
});
const HELPED = z.object({ Username: z.string(), Secret: z.string() });

/** As the engine's API takes it. */
export type Login = { serveraddress: string } & (
  | { username: string; password: string }
  | { identitytoken: string }
);

/** The part before the first slash, where that is a host: quay.io/…, localhost:5000/…. */
export function registryOf(image: string): string {
  return hostOf(/^([^/]*[.:][^/]*|localhost)\//.exec(image)?.[1] ?? HUB);
}

/** Logins are filed under a host or under a URL. */
function hostOf(address: string): string {
  const host = address.replace(/^https?:\/\//, '').split('/')[0]!;
  return /^(index|registry-1)\.docker\.io$/.test(host) ? HUB : host;
}

/**
 * What `docker login` or a Kubernetes pull secret has left for a registry; undefined for nothing.
 * It is read for each pull, since such logins expire. Rejects `file-corrupt`, `file-not-found`.
 */
export async function loginFor(registry: string, env: Variables): Promise<Login | undefined> {
  const folder = env['DOCKER_CONFIG'] || join(env['HOME'] ?? homedir(), '.docker');
  const { auths, credHelpers, credsStore } = await configIn(join(folder, 'config.json'));
  const ofRegistry = <T>(all: Record<string, T> | null | undefined): T | undefined =>
    Object.entries(all ?? {}).find(([address]) => hostOf(address) === registry)?.[1];
  const serveraddress = registry === HUB ? HUB_LOGIN : registry;
  const keeper = ofRegistry(credHelpers) ?? credsStore;
  const helped = keeper ? await loginFromProgram(keeper, serveraddress, env) : undefined;
  if (helped !== undefined) return helped;
  const { auth, identitytoken, ...plain } = ofRegistry(auths) ?? {};
  if (identitytoken) return { serveraddress, identitytoken };
  const [, username = plain.username, password = plain.password] =
    /^([^:]*):(.*)$/s.exec(Buffer.from(auth ?? '', 'base64').toString()) ?? [];
  return username && password ? { serveraddress, username, password } : undefined;
}

async function configIn(file: string): Promise<z.output<typeof CONFIG>> {
  const text = await readFile(file, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return '{}';
    throw new NbosError('file-not-found', `${file} cannot be read: ${error.code}`);
  });
  const config = CONFIG.safeParse(jsonOf(text.trim() || '{}')).data;
  if (config !== undefined) return config;
  // The parser's message would quote the file, and with it a password.
  throw new NbosError('file-corrupt', `${file} is not a configuration of Docker`);
}

/** A helper that has no login for this registry, or is missing, leaves the pull anonymous. */
function loginFromProgram(name: string, serveraddress: string, env: Variables) {
  return new Promise<Login | undefined>((resolve) => {
    const program = `docker-credential-${name}`;
    const child = execFile(program, ['get'], { env, timeout: HELPER_MS }, (error, output) => {
      const found = error === null ? HELPED.safeParse(jsonOf(output)).data : undefined;
      if (!found?.Secret) resolve(undefined);
      else if (found.Username === '<token>')
        resolve({ serveraddress, identitytoken: found.Secret });
      else resolve({ serveraddress, username: found.Username, password: found.Secret });
    });
    child.stdin?.on('error', () => {}).end(serveraddress);
  });
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
