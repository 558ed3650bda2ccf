import { readFileSync } from 'node:fs';
import { rootCertificates } from 'node:tls';
import { readStoredLogin } from './login.ts';
import { listRunningGateways } from './running-systems.ts';

/**
 * TLS options that trust the certificate of this user's own gateway or login at `url`, even a
 * self-signed one. Undefined for any other gateway, which needs an authority that Node trusts.
 */
export function tlsTrustOptions(
  url: string,
  given?: string,
): { ca: string[]; allowPartialTrustChain: true } | undefined {
  if (!url.startsWith('https:')) return undefined;
  const path =
    given ??
    [...listRunningGateways(), readStoredLogin()].find((each) => each?.url === url)?.certificate;
  if (path === undefined) return undefined;
  try {
    // After a renewal the gateway serves the old certificate for some seconds, so keep the roots.
    return { ca: [readFileSync(path, 'utf8'), ...rootCertificates], allowPartialTrustChain: true };
  } catch {
    // The connection then fails with the usual advice, unless Node trusts the authority.
    return undefined;
  }
}

/** The options of `fetch` that apply `tlsTrustOptions(url)`. Keep them, so that connections are reused. */
export async function fetchTrustOptions(url: string, given?: string): Promise<RequestInit> {
  const connect = tlsTrustOptions(url, given);
  if (connect === undefined) return {};
  const { Agent } = await import('undici');
  // Node's types describe its own copy of undici.
  return { dispatcher: new Agent({ connect }) } as unknown as RequestInit;
}
