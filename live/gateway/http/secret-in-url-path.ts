const PREFIX = /^\/t\/([^/]*)(?=\/|$)/;

/** The secret of a path that begins with /t/SECRET, '' for none, and the path without it. */
export function splitSecretPath(path: string): { secret: string; path: string } {
  const prefix = PREFIX.exec(path);
  if (prefix === null) return { secret: '', path };
  return { secret: prefix[1]!, path: path.slice(prefix[0].length) || '/' };
}

/** The path used for routing: without the secret prefix and the trailing slash. */
export function routingPath(path: string): string {
  const bare = splitSecretPath(path).path;
  return bare.length > 1 && bare.endsWith('/') ? bare.slice(0, -1) : bare;
}

/** A URL or path for logs, without tokens, secret paths and the codes of an OpenID provider. */
export function redactUrl(url: string): string {
  return url
    .replace(/([?&](?:token|code|state)=)[^&#\s]*/gi, '$1…')
    .replace(/\/t\/[^/?#\s]+/g, '/t/…');
}

export function isLoopback(host: string): boolean {
  return /^(localhost|127(\.\d{1,3}){3}|\[?::1\]?)$/i.test(host);
}

/**
 * Guards against DNS rebinding, by which another site's page reaches a loopback server under its
 * own host name: only loopback names are accepted.
 */
export function isHostHeaderAllowed(hostHeader: string): boolean {
  const name = hostHeader.replace(/:\d+$/, '').toLowerCase();
  return isLoopback(name) || name.endsWith('.localhost');
}
