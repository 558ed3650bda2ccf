import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { resolveConfig } from '../../../core/config/config.ts';
import { notebookosPolicy } from '../../../core/policies/notebookos.ts';
import { AdminClient } from '../../../live/client/admin-client.ts';
import { ControlPlane } from '../../../live/gateway/control/control-plane.ts';
import {
  RestartingGateway,
  type RestartingGatewayOptions,
} from '../../../live/gateway/restart-on-failure.ts';
import { keyProof } from '../../../live/protocol/keys/key-proof.ts';
import { allowKey, newKeyPair, readPublicKey } from '../../../live/protocol/keys/keys.ts';
import { LinkClient } from '../../../live/protocol/wire/link-client.ts';
import { gatewayMessageValidator } from '../../../live/protocol/wire/message-fields.ts';
import { WIRE_FORMAT } from '../../../live/protocol/wire/messages.ts';
import { errorOf, eventually } from '../protocol/wire/eventually.ts';

let data: string;
test.before.each(async () => {
  data = await mkdtemp(join(tmpdir(), 'nbos-kept-'));
});
test.after.each(() => rm(data, { recursive: true, force: true }));

/** A gateway whose scheduler fails in as many steps. */
function optionsOf(
  failures: number,
  onGivenUp: (error: unknown) => void,
): RestartingGatewayOptions {
  let left = failures;
  const policy = {
    ...notebookosPolicy,
    // Read in every step.
    get everyMs(): never {
      if (left-- > 0) throw new Error('a fault in the scheduler');
      return undefined as never;
    },
  };
  const { defaults } = notebookosPolicy;
  return {
    data,
    linkPort: 0,
    hosts: [],
    policyName: 'notebookos',
    hasStore: false,
    policy,
    http: { host: '127.0.0.1', port: 0 },
    config: resolveConfig(defaults, { prewarmPool: 'none' }),
    workspace: { folder: data, reached: data, isShared: true, isContained: false, hidden: [] },
    specs: async () => ({ default: '', specs: {} }),
    trustUsers: false,
    enableFaults: false,
    token: undefined,
    version: '0',
    onGivenUp,
    log: pino({ level: 'silent' }),
  };
}

test('a gateway whose scheduler has failed starts again at the same addresses', async () => {
  const kept = await RestartingGateway.start(
    optionsOf(1, (error) => assert.unreachable(String(error))),
  );
  const { url, linkPort, token, admin } = kept;
  await eventually(() => kept.admin !== admin);
  assert.equal([kept.url, kept.linkPort, kept.token], [url, linkPort, token]);
  const headers = { authorization: `token ${token}` };
  assert.is((await fetch(`${url}/nbos/status`, { headers })).status, 200);
  await kept.close(false);
});

test('RestartingGateway.change applies new limits while the gateway serves', async () => {
  const options = { ...optionsOf(0, () => undefined), limits: { kernelsPerUser: 5 } };
  const kept = await RestartingGateway.start(options);
  const max = (): number => kept.admin.usageOf('ann').kernels.most;
  assert.is(max(), 5);
  kept.change({ limits: { kernelsPerUser: 7 } });
  assert.is(max(), 7);
  await kept.close(false);
});

test('RestartingGateway.start rejects an insecure address before it waits as a standby', async () => {
  const options = optionsOf(0, () => undefined);
  const leadership = { gained: () => assert.unreachable('it stands by') } as never;
  const http = { host: '0.0.0.0', port: 0 };
  const error = await errorOf(RestartingGateway.start({ ...options, http, leadership }));
  assert.is(error.code, 'bind-insecure');
});

test('nobody signs in where hosts cannot keep users apart', async () => {
  const options = optionsOf(0, () => undefined);
  const jupyterhub = { api: 'http://127.0.0.1:1/hub/api', trustsAdmins: false };
  const http = { ...options.http, jupyterhub };
  assert.is((await errorOf(RestartingGateway.start({ ...options, http }))).code, 'users-exposed');
  const kept = await RestartingGateway.start({ ...options, http, trustUsers: true });
  await kept.close(false);
});

test('a host with plain processes and a second user exclude each other', async () => {
  const options = optionsOf(0, () => undefined);
  const workspace = { ...options.workspace, isContained: true };
  const kept = await RestartingGateway.start({ ...options, workspace, mostHosts: 2 });
  const serverKey = await readPublicKey(join(data, 'keys'), 'gateway');
  const links: LinkClient[] = [];
  /** Resolves with the gateway's refusal, or '' once the host is known. */
  const joins = async (host: string, hasContainers: boolean): Promise<string> => {
    const keys = newKeyPair();
    await allowKey(join(data, 'keys'), host, keys.publicKey);
    let refusal = '';
    const hello = () => ({
      t: 'hello',
      v: WIRE_FORMAT,
      host,
      pid: 1,
      peer: 'tcp://127.0.0.1:1',
      hasContainers,
      knowsAskedGpus: host !== 'old',
      key: keys.publicKey,
      proof: keyProof(keys, serverKey, 'agent'),
      gpus: 0,
      cpuMillis: 1000,
      memoryMb: 1000,
      vramMb: 0,
      kernels: [],
      pooled: [],
    });
    const endpoint = `tcp://127.0.0.1:${kept.linkPort}`;
    const link = new LinkClient({
      endpoint,
      keys,
      serverKey,
      hello,
      log: options.log,
      onMessage: () => {},
      words: gatewayMessageValidator,
      onUp: () => {},
      onDown: () => {},
      onRefused: (why) => (refusal = why),
    });
    links.push(link);
    const isKnown = () =>
      kept.admin.status({ id: 'admin', admin: true }).hosts.some(({ id }) => id === host);
    await eventually(() => refusal !== '' || isKnown());
    return refusal;
  };
  try {
    const client = new AdminClient(kept);
    await client.addToken('ann', false);
    assert.match(await joins('old', true), /too old. Install NotebookOS 0.8.0/);
    links.pop()!.close();
    assert.is(await joins('docker', true), '');
    assert.match(
      await joins('plain', false),
      /plain processes of one user on plain.*ann could read/,
    );
    links.pop()!.close();
    await client.removeToken('ann', '');
    assert.is(await joins('later', false), '');
    assert.is((await errorOf(client.addToken('ann', false))).code, 'users-exposed');
  } finally {
    for (const link of links) link.close();
    await kept.close(false);
  }
});

test('RestartingGateway gives up on a gateway that fails at every start', async () => {
  const why: unknown[] = [];
  const kept = await RestartingGateway.start(optionsOf(1_000, (error) => why.push(error)));
  await eventually(() => why.length === 1);
  assert.match(String(why[0]), /a fault in the scheduler/);
  await kept.close(false);
});

test('a gateway whose port for hosts is taken leaves no scheduler running', async () => {
  const options = optionsOf(0, () => undefined);
  const first = await RestartingGateway.start(options);
  const { close } = ControlPlane.prototype;
  let closed = 0;
  ControlPlane.prototype.close = function () {
    closed++;
    close.call(this);
  };
  try {
    const second = { ...options, data: join(data, 'second'), linkPort: first.linkPort };
    assert.is((await errorOf(RestartingGateway.start(second))).code, 'port-taken');
    assert.is(closed, 1);
  } finally {
    ControlPlane.prototype.close = close;
    await first.close(false);
  }
});

test.run();
