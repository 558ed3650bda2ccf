/** How every path of the gateway begins, seen from its base path. */
const OWN = /^(\/(api|nbos|web|t|kernelspecs|metrics|healthz|favicon\.ico))?(\/?$|\/?\?|(?<=.)\/)/;

/** The path of the URL at which users find the gateway: `/notebooks`, or '' for the top. */
export function basePathOf(url: string | undefined): string {
  return url === undefined ? '' : new URL(url).pathname.replace(/\/+$/, '');
}

/**
 * The target of a request as the routes know it. Some proxies strip the base path and others do
 * not. What follows it tells the two apart: below `/nbos`, `/nbos/status` was stripped already.
 */
export function withoutBase(target: string, base: string): string {
  const rest = target.slice(base.length);
  return target.startsWith(`${base}/`) && OWN.test(rest) ? rest : target;
}

/** Where a request for the base path itself is sent, since the page's links are relative. */
export function withSlash(target: string, base: string): string | undefined {
  const rest = target.slice(base.length);
  const isBare = base !== '' && target.startsWith(base) && /^($|\?)/.test(rest);
  return isBare ? `${base}/${rest}` : undefined;
}
