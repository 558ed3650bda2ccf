import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { type KubernetesApiEndpoint, requestKubernetes } from './kubernetes-api.ts';

const TOKEN_BYTES = 24;
const [CREATED, EXISTS] = [201, 409];

/**
 * Creates a Kubernetes secret from the keys in a folder and a new token for the first
 * administrator. Returns false, and changes nothing, if the secret already exists.
 * @throws NbosError request-invalid when the cluster refuses it
 */
export async function createKubernetesSecret(
  name: string,
  keys: string,
  cluster: KubernetesApiEndpoint,
): Promise<boolean> {
  const files = ['gateway.keys', 'agents.keys'];
  const contents = await Promise.all(files.map((file) => readFile(join(keys, file), 'utf8')));
  const secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: { name },
    stringData: {
      ...Object.fromEntries(files.map((file, at) => [file, contents[at]])),
      token: randomBytes(TOKEN_BYTES).toString('hex'),
    },
  };
  const { status, answer } = await requestKubernetes(cluster, 'POST', 'secrets', secret);
  if (status === CREATED || status === EXISTS) return status === CREATED;
  throw new NbosError(
    'request-invalid',
    `--secret: the cluster answers ${status}: ${answer.slice(0, 300)}`,
    "The pod's service account must be allowed to create secrets.",
  );
}
