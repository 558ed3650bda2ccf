import type { IncomingMessage } from 'node:http';
import { NbosError } from '../../../../core/errors.ts';
import { basePathOf } from '../../http/base-path.ts';
import { HttpError, wrongHostError } from '../../http/responses.ts';
import { isHostHeaderAllowed, isLoopback } from '../../http/secret-in-url-path.ts';

/** A gateway that has dropped root cannot open a lower port. */
const FIRST_UNPRIVILEGED = 1_024;
const BESIDE_PRIVILEGED = 8_444;
const HOST = /^([\w.-]+|\[[\da-f:.]+\])(:\d+)?$/i;

export interface WebAppServerSettings {
  /** the address to bind */
  host: string;
  publicUrl?: string | undefined;
  behindProxy?: boolean | undefined;
  tls?: object | undefined;
  /** the origin at which browsers find apps, or `off` */
  appUrl?: string | undefined;
  appPort?: number | undefined;
}

/** @throws NbosError config-bad-value */
export function checkAppUrl({ appUrl, publicUrl }: WebAppServerSettings): void {
  if (appUrl === undefined || appUrl === 'off') return;
  const url = URL.canParse(appUrl) ? new URL(appUrl) : undefined;
  const own = publicUrl === undefined ? undefined : new URL(publicUrl);
  if (
    own &&
    url?.protocol === own.protocol &&
    url.href === `${url.origin}/` &&
    url.host !== own.host
  )
    return;
  throw new NbosError(
    'config-bad-value',
    '--app-url: expected the scheme of --url, another host name or port, and no path',
    'Give both, as in --url https://gpu.example.org:8443 --app-url https://apps.gpu.example.org:8444',
  );
}

/** Why this site serves no apps; '' if it does. */
export function whyNoApps({ appUrl, behindProxy }: WebAppServerSettings): string {
  if (appUrl === 'off') return 'The operator has switched web apps off.';
  if (appUrl !== undefined || !behindProxy) return '';
  return 'Web apps need an address of their own behind this proxy: ask the operator for --app-url.';
}

export function appPortOf(
  { appPort, appUrl, behindProxy }: WebAppServerSettings,
  gatewayPort: number,
): number {
  const named = appUrl && !behindProxy ? Number(new URL(appUrl).port) : 0;
  return (
    appPort || named || (gatewayPort < FIRST_UNPRIVILEGED ? BESIDE_PRIVILEGED : gatewayPort + 1)
  );
}

/**
 * The origin of apps and the gateway's URL, for the sender of a request to either. Without
 * `appUrl`, both have the host name that the sender uses, for which it has its login.
 * @throws HttpError 400, 403
 */
export function appAndGatewayUrlsFor(
  { headers }: IncomingMessage,
  { appUrl, publicUrl, tls, host }: WebAppServerSettings,
  ports: { apps: number; gateway: number },
): { origin: string; gateway: string } {
  if (appUrl !== undefined) return { origin: new URL(appUrl).origin, gateway: publicUrl! };
  const name = HOST.exec(headers.host ?? '')?.[1] ?? '';
  if (!URL.canParse(`http://${name}`)) throw new HttpError(400, 'The request names no host');
  if (isLoopback(host) && !isHostHeaderAllowed(name)) throw wrongHostError();
  const at = (port: number): string =>
    new URL(`${tls ? 'https' : 'http'}://${name}:${port}`).origin;
  const isPublic = publicUrl !== undefined && new URL(publicUrl).hostname === name;
  return {
    origin: at(ports.apps),
    gateway: isPublic ? publicUrl : at(ports.gateway) + basePathOf(publicUrl),
  };
}
