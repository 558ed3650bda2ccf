import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';

type Variables = Readonly<Record<string, string | undefined>>;

const HUB = 'docker.io';
/** The key under which Docker stores the login for Docker Hub. */
const HUB_LOGIN = 'https://index.docker.io/v1/';
const HELPER_MS = 30_000;
const REGISTRY = /^([^/]*[.:][^/]*|localhost)\//;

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

/** Registry credentials in the format of the engine's API. */
export type RegistryCredentials = { serveraddress: string } & (
  | { username: string; password: string }
  | { identitytoken: string }
);

/** The registry host in an image name (quay.io/…, localhost:5000/…), or else Docker Hub. */
export function registryOf(image: string): string {
  return hostOf(REGISTRY.exec(image)?.[1] ?? HUB);
}

/** Normalizes a login's key, which may be a host or a URL, to a host. */
function hostOf(address: string): string {
  const host = address.replace(/^https?:\/\//, '').split('/')[0]!;
  return /^(index|registry-1)\.docker\.io$/.test(host) ? HUB : host;
}

/**
 * Whether a pull secret's key covers an image, by the kubelet's rules: `*` stands for any text
 * within one label of the host name, the ports are equal, and the key's path begins the image's.
 */
function covers(key: string, image: string): boolean {
  const pattern = hostOf(key).split('*').map(RegExp.escape).join('[^.:]*');
  const path = image.replace(REGISTRY, '');
  return new RegExp(`^${pattern}$`).test(registryOf(image)) && path.startsWith(pathOf(key));
}

/** The path in a login's key, without the API prefix `v1/` or `v2/`. */
function pathOf(key: string): string {
  return key.replace(/^(https?:\/\/)?[^/]*\/?(v[12]\/)?/, '');
}

/** Picks the login as the kubelet does: longer paths first, and exact hosts before wildcards. */
function mostSpecific<T>(all: Record<string, T> | null | undefined, image: string): T | undefined {
  const rank = (key: string): string => `${hostOf(key)}/${pathOf(key)}`;
  const covering = Object.entries(all ?? {}).filter(([key]) => covers(key, image));
  return covering.sort(([a], [b]) => (rank(a) < rank(b) ? 1 : -1))[0]?.[1];
}

/**
 * The credentials for an image from `docker login` or a Kubernetes pull secret, if any. They are
 * read for each pull, because they expire. Rejects `file-corrupt`, `file-not-found`.
 */
export async function registryCredentialsFor(
  image: string,
  env: Variables,
): Promise<RegistryCredentials | undefined> {
  const registry = registryOf(image);
  const folder = env['DOCKER_CONFIG'] || join(env['HOME'] ?? homedir(), '.docker');
  const { auths, credHelpers, credsStore } = await configIn(join(folder, 'config.json'));
  const ofRegistry = <T>(all: Record<string, T> | null | undefined): T | undefined =>
    Object.entries(all ?? {}).find(([address]) => hostOf(address) === registry)?.[1];
  const serveraddress = registry === HUB ? HUB_LOGIN : registry;
  const keeper = ofRegistry(credHelpers) ?? credsStore;
  const helped = keeper ? await loginFromProgram(keeper, serveraddress, env) : undefined;
  if (helped !== undefined) return helped;
  // Docker ignores the path of a key, so any login of the registry is better than none.
  const { auth, identitytoken, ...plain } = mostSpecific(auths, image) ?? ofRegistry(auths) ?? {};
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

/** Asks a Docker credential helper. Undefined if it is missing or has no such login. */
function loginFromProgram(name: string, serveraddress: string, env: Variables) {
  return new Promise<RegistryCredentials | undefined>((resolve) => {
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
