/** Matches the start of any of the gateway's own paths, relative to its base path. */
const OWN =
  /^(\/(api|nbos|web|t|kernelspecs|files|lab|doc|terminals|logout|nbconvert|git-pull|hub|proxy|lsp|metrics|healthz|favicon\.ico))?(\/?$|\/?\?|(?<=.)\/)/;

/** The path of the gateway's public URL, such as `/notebooks`, or '' for the root. */
export function basePathOf(url: string | undefined): string {
  return url === undefined ? '' : new URL(url).pathname.replace(/\/+$/, '');
}

/**
 * Strips the base path from a request target, unless the proxy already has. The rest of the path
 * decides: with base `/nbos`, `/nbos/status` has already been stripped.
 */
export function withoutBasePath(target: string, base: string): string {
  const rest = target.slice(base.length);
  return target.startsWith(`${base}/`) && OWN.test(rest) ? rest : target;
}

/** The redirect for the base path without a slash, which would break the page's relative links. */
export function trailingSlashRedirect(target: string, base: string): string | undefined {
  const rest = target.slice(base.length);
  const isBare = base !== '' && target.startsWith(base) && /^($|\?)/.test(rest);
  return isBare ? `${base}/${rest}` : undefined;
}
