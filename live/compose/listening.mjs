// Works out the gateway's address and whether it uses TLS. Both the gateway's flags and
// Prometheus's scrape target are derived from this result.
import { existsSync, readFileSync } from 'node:fs';

/**
 * Takes the section `gateway` of the site file, and the gateway's data directory.
 *
 * The gateway normally remembers a certificate that was removed from the site file. Under Compose
 * the certificate is dropped, unless the gateway listens beyond loopback without a proxy, where it
 * would refuse to serve plain HTTP.
 */
export function listeningOf({ host, tlsCert, behindProxy } = {}, data) {
  const file = `${data}/cluster.json`;
  const remembered = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  const address = host ?? remembered.http?.host ?? '127.0.0.1';
  const allowsHttp = behindProxy === true || /^(127\.|::1$|localhost$)/.test(address);
  return { address, hasTls: tlsCert === undefined ? !allowsHttp : tlsCert !== 'none' };
}
