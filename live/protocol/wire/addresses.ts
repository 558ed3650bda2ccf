import { lookup } from 'node:dns/promises';
import { isIP, isIPv6 } from 'node:net';

/** A network address. An IPv6 `host` is written without brackets. */
export interface HostPort {
  host: string;
  port: number;
}

/** Puts an IPv6 address in brackets, as URLs and endpoints need. Other hosts are unchanged. */
export function bracketIpv6(host: string): string {
  return isIPv6(host) ? `[${host}]` : host;
}

export function unbracketIpv6(host: string): string {
  return host.replace(/^\[(.*)\]$/, '$1');
}

/** Formats an address as a ZeroMQ endpoint. */
export function endpointOf({ host, port }: HostPort): string {
  return `tcp://${bracketIpv6(host)}:${port}`;
}

/** Whether binding to `host` listens on all addresses of the machine. */
export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}

/**
 * Reads `HOST:PORT` or `[ADDRESS]:PORT`, with or without `tcp://`; undefined for other text. The
 * brackets may hold IPv4 too, so that one template fits both families.
 */
export function parseAddress(text: string): HostPort | undefined {
  const [, name, literal = '', digits] =
    /^(?:tcp:\/\/)?(?:([\w.-]+)|\[([^\]]+)\]):(\d+)$/.exec(text) ?? [];
  const port = Number(digits);
  if (name === undefined && isIP(literal) === 0) return undefined;
  return port <= 65_535 ? { host: name ?? literal, port } : undefined;
}

/**
 * Whether the host of an endpoint can be reached by IPv6 only. A socket with IPv6 switched on tries
 * nothing but the first IPv6 address of a name, so a name with both families uses IPv4.
 */
export async function needsIpv6(endpoint: string): Promise<boolean> {
  const host = parseAddress(endpoint)?.host;
  if (host === undefined) return false;
  const found = await lookup(host, { all: true }).catch(() => []);
  return found.length > 0 && found.every(({ family }) => family === 6);
}
