import { readFile } from 'node:fs/promises';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { NbosError } from '../../core/errors.ts';

/** The Kubernetes API server of this pod, and the directory of its service account's files. */
export interface KubernetesApiEndpoint {
  host: string;
  port: string;
  account: string;
}

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
const ANSWER_MS = 10_000;

/**
 * Reads the address of the Kubernetes API server from the pod's environment variables.
 * @throws NbosError usage outside a pod; the message names `option`
 */
export function kubernetesApiFromEnv(
  env: NodeJS.ProcessEnv,
  option: string,
): KubernetesApiEndpoint {
  const host = env['KUBERNETES_SERVICE_HOST'];
  if (host !== undefined)
    return { host, port: env['KUBERNETES_SERVICE_PORT'] ?? '443', account: ACCOUNT };
  throw new NbosError(
    'usage',
    `${option}: this process is not in a Kubernetes pod`,
    'Elsewhere, make a secret of the files: kubectl create secret generic NAME --from-file=FOLDER',
  );
}

/** Sends a request to the Kubernetes API for a resource in this pod's namespace. */
export async function requestKubernetes(
  { host, port, account }: KubernetesApiEndpoint,
  method: 'POST' | 'PATCH',
  what: string,
  content: object,
): Promise<{ status: number; answer: string }> {
  const ofAccount = (file: string): Promise<string> => readFile(join(account, file), 'utf8');
  const [ca, token, namespace] = await Promise.all(['ca.crt', 'token', 'namespace'].map(ofAccount));
  const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
  return new Promise((resolve, reject) => {
    const sent = request({
      host,
      port,
      ca,
      method,
      path: `/api/v1/namespaces/${namespace}/${what}`,
      headers: { authorization: `Bearer ${token!.trim()}`, 'content-type': type },
      signal: AbortSignal.timeout(ANSWER_MS),
    });
    sent.on('error', reject);
    sent.on('response', (response) => {
      text(response).then(
        (answer) => resolve({ status: response.statusCode ?? 0, answer }),
        reject,
      );
    });
    sent.end(JSON.stringify(content));
  });
}
