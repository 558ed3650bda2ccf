// Where and how the gateway listens. Both the gateway and Prometheus's target follow this file.
import { existsSync, readFileSync } from 'node:fs';

/**
 * Reads the section `gateway` of the site file, and the gateway's data directory.
 * The gateway remembers a certificate that is deleted from the site file. Under Compose it forgets
 * the certificate, unless it would then refuse to serve the other machines that it has served.
 */
export function listeningOf({ host, tlsCert, behindProxy } = {}, data) {
  const file = `${data}/cluster.json`;
  const remembered = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
  const address = host ?? remembered.http?.host ?? '127.0.0.1';
  const allowsHttp = behindProxy === true || /^(127\.|::1$|localhost$)/.test(address);
  return { address, hasTls: tlsCert === undefined ? !allowsHttp : tlsCert !== 'none' };
}
