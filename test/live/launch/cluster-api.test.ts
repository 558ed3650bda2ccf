import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { KubernetesApiEndpoint } from '../../../live/launch/kubernetes-api.ts';
import { createKubernetesSecret } from '../../../live/launch/kubernetes-secret.ts';
import { labelLeadingPod } from '../../../live/launch/label-leading-pod.ts';
import { testWithPart } from '../../support/skip.ts';
import { errorOf } from '../protocol/wire/eventually.ts';

/** What pods ask the Kubernetes cluster that they are in, here a server that answers as told. */
const test = suite('cluster-api');
const missing = spawnSync('openssl', ['version']).status === 0 ? '' : 'there is no openssl';

interface Asked {
  /** method and path */
  what: string;
  by: string;
  body: string;
}

async function withCluster(
  answers: number[],
  act: (cluster: KubernetesApiEndpoint, asked: Asked[]) => Promise<void>,
): Promise<void> {
  const account = mkdtempSync(join(tmpdir(), 'nbos-account-'));
  const [key, cert] = [join(account, 'key.pem'), join(account, 'ca.crt')];
  const words = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '2', '-subj', '/CN=k'];
  const names = ['-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', key, '-out', cert];
  spawnSync('openssl', [...words, ...names]);
  for (const [name, content] of Object.entries({ token: 'me\n', namespace: 'team' }))
    writeFileSync(join(account, name), content);
  const asked: Asked[] = [];
  const tls = { key: readFileSync(key), cert: readFileSync(cert) };
  const server = createServer(tls, async (request, response) => {
    const body = await text(request);
    const what = `${request.method} ${request.url}`;
    asked.push({ what, by: request.headers.authorization!, body });
    response.writeHead(answers.shift()!).end('no rights');
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    const port = String((server.address() as AddressInfo).port);
    await act({ host: '127.0.0.1', port, account }, asked);
  } finally {
    server.close();
    rmSync(account, { recursive: true });
  }
}

testWithPart(test, missing, 'a pod makes the secret of keys once, by its own account', () =>
  withCluster([201, 409, 403], async (cluster, asked) => {
    for (const name of ['gateway', 'agents'])
      writeFileSync(join(cluster.account, `${name}.keys`), `{${name}}`);
    const make = () => createKubernetesSecret('mine', cluster.account, cluster);
    assert.is(await make(), true);
    assert.is(await make(), false);
    assert.match((await errorOf(make())).message, /answers 403: no rights/);
    const { what, by, body } = asked[0]!;
    assert.equal([what, by], ['POST /api/v1/namespaces/team/secrets', 'Bearer me']);
    const { metadata, stringData } = JSON.parse(body);
    assert.is(metadata.name, 'mine');
    assert.is(stringData['agents.keys'], '{agents}');
    assert.match(stringData.token, /^[0-9a-f]{48}$/);
  }),
);

testWithPart(test, missing, 'only the pod of the gateway that leads has the label', () =>
  withCluster([500, 200, 200, 200], async (cluster, asked) => {
    const log = pino({ level: 'silent' });
    const label = (pod: string, leads = () => true) =>
      labelLeadingPod({ pod, cluster, leads, log });
    const said = (): string[] =>
      asked
        .splice(0)
        .map(({ what, body }) => `${what} ${JSON.parse(body).metadata.labels['nbos-leads']}`)
        .sort();
    const pods = 'PATCH /api/v1/namespaces/team/pods/nb-gateway';
    const second = [`${pods}-0 null`, `${pods}-1 yes`];
    await label('nb-gateway-1');
    assert.equal(said(), [...second, ...second].sort(), 'tries again after a failure');
    await label('nb-gateway-0', () => false);
    assert.equal(said(), [], 'one that leads no more leaves the labels to the other');
  }),
);

test.run();
