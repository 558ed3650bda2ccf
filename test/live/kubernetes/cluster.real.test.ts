// time-limit: 1500 s
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelStatus, SystemStatus } from '../../../live/protocol/api/admin-types.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { skipAloud } from '../../support/skip.ts';
import { NotebookClient } from '../../system/e2e/notebook-client.ts';
import { CHART, HELM, missingTools } from './chart.ts';

/**
 * Installs, uses, breaks, upgrades and removes the chart on the cluster that KUBECONFIG names, in a
 * namespace of its own. NBOS_CHART_VALUES is a file with that cluster's images and storage.
 * It needs agents on at least three nodes.
 */
const test = suite('cluster');
const RELEASE = 'nbos';
const namespace = `nbos-test-${randomBytes(3).toString('hex')}`;
const LONG_MS = 600_000;
/** An environment, and a data set on an extra volume whose one file holds the namespace's name. */
const SITE = {
  site: {
    environments: { course: { python: '/usr/bin/python3' } },
    datasets: { facts: { path: '/mnt/facts' } },
  },
  agents: {
    extraVolumes: [
      {
        name: 'facts',
        downwardAPI: { items: [{ path: 'name', fieldRef: { fieldPath: 'metadata.namespace' } }] },
      },
    ],
    extraVolumeMounts: [{ name: 'facts', mountPath: '/mnt/facts', readOnly: true }],
  },
};

function call(program: string, ...words: string[]): string {
  const { status, stdout, stderr } = spawnSync(program, words, { encoding: 'utf8' });
  assert.is(status, 0, `${program} ${words.join(' ')}: ${stdout}${stderr}`);
  return stdout.trim();
}

const kubectl = (...words: string[]): string => call('kubectl', '--namespace', namespace, ...words);

function chart(verb: 'install' | 'upgrade', ...words: string[]): void {
  const file = process.env['NBOS_CHART_VALUES'];
  const values = file ? ['--values', file] : [];
  const place = ['--namespace', namespace, '--create-namespace', '--timeout', '10m'];
  call(
    HELM,
    verb,
    RELEASE,
    CHART,
    ...place,
    ...values,
    '--set-json',
    JSON.stringify(SITE),
    ...words,
  );
}

async function until<T>(what: string, ask: () => Promise<T | undefined | false>): Promise<T> {
  const end = Date.now() + LONG_MS;
  for (;;) {
    const value = await ask().catch(() => undefined);
    if (value) return value;
    if (Date.now() > end) throw new Error(`not within ${LONG_MS} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

/** The gateway, through `kubectl port-forward`, which ends with the pod that it leads to. */
class Door {
  url = '';
  #forward: ChildProcess | undefined;
  readonly token: string;

  constructor(token: string) {
    this.token = token;
  }

  async open(): Promise<void> {
    await this.close();
    const port = await findFreePort();
    const words = ['--namespace', namespace, 'port-forward', `service/${RELEASE}`, `${port}:80`];
    this.#forward = spawn('kubectl', words, { stdio: 'ignore' });
    this.url = `http://127.0.0.1:${port}`;
    await until('the gateway answers', async () => (await this.status()).hosts.length > 0);
  }

  async close(): Promise<void> {
    const forward = this.#forward;
    if (forward?.kill('SIGTERM')) await once(forward, 'exit');
  }

  async json<T>(path: string, init: RequestInit = {}): Promise<T> {
    const headers = { authorization: `token ${this.token}`, 'content-type': 'application/json' };
    const answer = await fetch(`${this.url}${path}`, { ...init, headers });
    if (!answer.ok) throw new Error(`${path}: ${answer.status} ${await answer.text()}`);
    return (await answer.json()) as T;
  }

  status(): Promise<SystemStatus> {
    return this.json('/nbos/status');
  }

  async kernel(id: string): Promise<KernelStatus> {
    return (await this.status()).kernels.find((kernel) => kernel.id === id)!;
  }
}

/** The pod of the node on which a kernel's last cell ran. */
async function executorPod(door: Door, id: string): Promise<string> {
  const { executor, replicas } = await door.kernel(id);
  const { host } = replicas.find((replica) => replica.id === executor)!;
  const fields = '{range .items[*]}{.spec.nodeName}={.metadata.name}{"\\n"}{end}';
  const agents = ['-l', 'app.kubernetes.io/component=agent', '-o', `jsonpath=${fields}`];
  const pods = kubectl('get', 'pods', ...agents).split('\n');
  return pods.find((pod) => pod.startsWith(`${host}=`))!.split('=')[1]!;
}

/** Waits until the kernel can survive another loss: a new pod may have come back with an empty disk. */
async function replicated(door: Door, id: string): Promise<void> {
  await until('all agents are up, and three replicas vote', async () => {
    const { hosts, kernels } = await door.status();
    const { replicas } = kernels.find((kernel) => kernel.id === id)!;
    return (
      hosts.every(({ state }) => state === 'up') &&
      replicas.length === 3 &&
      replicas.every(
        (each) => each.process === 'ready' && ['leader', 'follower'].includes(each.role),
      )
    );
  });
}

async function works(): Promise<void> {
  chart('install', '--wait');
  const secret = kubectl('get', 'secret', `${RELEASE}-keys`, '-o', 'jsonpath={.data.token}');
  const door = new Door(Buffer.from(secret, 'base64').toString());
  try {
    await door.open();
    const body = JSON.stringify({ name: 'course', env: { KERNEL_GPUS: '0' } });
    const { id } = await door.json<{ id: string }>('/api/kernels', { method: 'POST', body });
    let client = await NotebookClient.open(door.url, door.token, id);
    const read = 'import os\nprint(open(os.environ["DATASET_FACTS"] + "/name").read())';
    assert.is((await client.run(read)).text, `${namespace}\n`);
    await client.run('kept = [1]');
    await replicated(door, id);

    // A pod that is asked to end lets its cell finish.
    const running = client.execute('import time\nprint("begun")\ntime.sleep(5)\nkept.append(2)');
    await client.printed('begun\n');
    const pod = await executorPod(door, id);
    kubectl('delete', 'pod', pod, '--wait=false');
    assert.is((await running.done)['status'], 'ok');
    kubectl('wait', '--for=delete', `pod/${pod}`, '--timeout=5m');
    assert.is((await client.run('print(kept)')).text, '[1, 2]\n');
    assert.is.not(await executorPod(door, id), pod);
    await replicated(door, id);
    // One that vanishes costs nothing but what it ran.
    kubectl('delete', 'pod', await executorPod(door, id), '--force', '--grace-period=0');
    await until('the gateway misses the agent', async () =>
      (await door.status()).hosts.some(({ state }) => state !== 'up'),
    );
    assert.is((await client.run('print(kept)')).text, '[1, 2]\n');
    await replicated(door, id);

    client.close(true);
    // Gateway and agents are replaced, these one after the other.
    const changed = ['gateway.args[0]=--set=hibernateAfterMin=50', 'agents.gracePeriodSeconds=90'];
    chart('upgrade', '--wait', ...changed.flatMap((value) => ['--set', value]));
    await door.open();
    client = await NotebookClient.open(door.url, door.token, id);
    assert.is((await client.run('print(kept)')).text, '[1, 2]\n');
    client.close(true);
  } finally {
    await door.close();
  }
  call(HELM, 'uninstall', RELEASE, '--namespace', namespace, '--wait', '--timeout', '5m');
  const ours = ['--selector', `app.kubernetes.io/instance=${RELEASE}`];
  kubectl('wait', '--for=delete', 'pods', ...ours, '--timeout=5m');
  assert.is(kubectl('get', 'pods,services,jobs,serviceaccounts', ...ours, '--output=name'), '');
}

const NAME =
  'a cluster: installed, used, broken, upgraded and removed, and notebooks keep their state';
const missing = process.env['KUBECONFIG'] ? missingTools : 'KUBECONFIG names no cluster';
if (missing === '') {
  test(NAME, works);
  test.after(() => {
    if (process.env['NBOS_KEEP'] === undefined) call('kubectl', 'delete', 'namespace', namespace);
  });
} else skipAloud(test, NAME, missing);

test.run();
