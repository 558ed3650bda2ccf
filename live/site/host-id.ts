import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { NbosError } from '../../core/errors.ts';

/**
 * The host's id. A host with its own keys must use the id for which they were made.
 * @throws NbosError usage
 */
export function resolveHostId(given: string | undefined, ofKeys: string): string {
  if (ofKeys === '') {
    const node = process.env['NBOS_NODE'];
    if (given === undefined && node) return hostIdOfKubernetesNode(node);
    const id = (given ?? hostname()).replace(/[^A-Za-z0-9_-]/g, '-').slice(0, 32);
    if (given === undefined || id === given) return id;
    throw new NbosError('usage', `--host: "${given}": use 1 to 32 letters, digits, _ and -`);
  }
  if (given === undefined || given === ofKeys) return ofKeys;
  throw new NbosError(
    'usage',
    `--host: the keys are those of ${ofKeys}, not of ${given}`,
    `Leave --host out, or make keys for ${given}: nbos keys --hosts ${given}.`,
  );
}

/** The host id of a Kubernetes node. A long name is cut, and gets a hash to stay unique. */
export function hostIdOfKubernetesNode(name: string): string {
  const id = name.replace(/[^A-Za-z0-9_-]/g, '-');
  if (id.length <= 32) return id;
  return `${id.slice(0, 23)}-${createHash('sha256').update(name).digest('hex').slice(0, 8)}`;
}
