import { createHash } from 'node:crypto';
import { chmodSync, chownSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { PreopenedFile } from '../../../util/files/preopened-file.ts';

/**
 * How `nbos login` proves a Unix account to the gateway of the same machine. The command makes a
 * private directory that is named after a secret, and sends the secret. The directory's owner is
 * the account. Unlike a file, another user's private directory cannot be linked or moved here.
 */
export const LOGIN_PROOF_FOLDER = '/run/nbos/login';
/** Tells the machine's users where the gateway is. Only root can write this file. */
export const LOCAL_GATEWAY_INFO_FILE = '/run/nbos/server.json';
export const LOGIN_URL_PATH = '/nbos/login';
export const LOGIN_LINK_MINUTES = 5;

export const LOGIN_REQUEST_SCHEMA = z.object({
  account: z.string(),
  secret: z.string().min(32),
  /** asks for a token for commands, which replaces that of an earlier login */
  needsToken: z.boolean().default(false),
});
export type LoginRequest = z.infer<typeof LOGIN_REQUEST_SCHEMA>;

export interface LoginAnswer {
  user: string;
  /** a one-time secret that signs a browser in, and expires after LOGIN_LINK_MINUTES */
  link: string;
  token?: string;
}

/** The content of LOCAL_GATEWAY_INFO_FILE. */
export interface LocalGatewayInfo {
  url: string;
  /** the URL for browsers, which may lead through a proxy */
  publicUrl: string;
  certificate?: string | undefined;
}

export function proofPath(secret: string, folder = LOGIN_PROOF_FOLDER): string {
  return join(folder, createHash('sha256').update(secret).digest('hex'));
}

/**
 * Makes LOGIN_PROOF_FOLDER as root. The returned function writes LOCAL_GATEWAY_INFO_FILE, also
 * after root is dropped.
 */
export function prepareLocalLogin(gateway: {
  uid: number;
  gid: number;
}): (server: LocalGatewayInfo) => void {
  mkdirSync(LOGIN_PROOF_FOLDER, { recursive: true });
  chmodSync(dirname(LOGIN_PROOF_FOLDER), 0o755);
  chownSync(LOGIN_PROOF_FOLDER, gateway.uid, gateway.gid);
  // Everybody may add an entry, but may neither list nor rename those of others.
  chmodSync(LOGIN_PROOF_FOLDER, 0o1733);
  const file = new PreopenedFile(LOCAL_GATEWAY_INFO_FILE);
  chmodSync(LOCAL_GATEWAY_INFO_FILE, 0o644);
  return (server) => file.write(JSON.stringify(server));
}
