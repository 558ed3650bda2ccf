import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { NbosError } from '../../core/errors.ts';
import { type KubernetesApiEndpoint, requestKubernetes } from './kubernetes-api.ts';

const LABEL = 'nbos-leads';
const AGAIN_MS = 1_000;
const [OK, NOT_FOUND] = [200, 404];

/**
 * Moves the label by which the Kubernetes service selects the leading gateway from the other pod to
 * this one. Retries until it succeeds or `leads` is false. The two pods belong to one StatefulSet,
 * so their names end in 0 and 1.
 */
export async function labelLeadingPod(options: {
  pod: string;
  cluster: KubernetesApiEndpoint;
  leads: () => boolean;
  log: Logger;
}): Promise<void> {
  const { pod, cluster, leads, log } = options;
  const other = pod.replace(/[01]$/, (at) => (at === '0' ? '1' : '0'));
  const label = async (name: string, value: 'yes' | null): Promise<number> => {
    const content = { metadata: { labels: { [LABEL]: value } } };
    const { status, answer } = await requestKubernetes(cluster, 'PATCH', `pods/${name}`, content);
    if (status === OK || (status === NOT_FOUND && value === null)) return status;
    throw new NbosError(
      'request-invalid',
      `the cluster answers ${status}: ${answer.slice(0, 300)}`,
      "The pod's service account must be allowed to patch the pods of both gateways.",
    );
  };
  for (; leads(); await sleep(AGAIN_MS))
    try {
      await Promise.all([label(pod, 'yes'), label(other, null)]);
      return;
    } catch (error) {
      log.error({ err: error }, 'clients do not find this gateway: its pod has no label yet');
    }
}
