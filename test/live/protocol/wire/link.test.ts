import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Dealer } from 'zeromq';
import { LinkFaultInjector } from '../../../../live/agent/links/fault-injector.ts';
import { GatewayLink } from '../../../../live/agent/links/gateway-link.ts';
import {
  AllowList,
  allowKey,
  type KeyPair,
  loadOrCreateKeyPair,
  newKeyPair,
  readPublicKey,
  revokeKey,
} from '../../../../live/protocol/keys/keys.ts';
import { AgentLinks } from '../../../../live/protocol/wire/agent-links.ts';
import type { WireMessageHead } from '../../../../live/protocol/wire/codec.ts';
import { InProcessTransport } from '../../../../live/protocol/wire/in-process-transport.ts';
import { LinkClient } from '../../../../live/protocol/wire/link-client.ts';
import { gatewayMessageValidator } from '../../../../live/protocol/wire/message-fields.ts';
import type { AgentHello, AgentNotification } from '../../../../live/protocol/wire/messages.ts';
import { answerError, answerOk } from '../../../../live/protocol/wire/request-tracker.ts';
import { errorOf, eventually } from './eventually.ts';

const log = pino({ level: 'silent' });

let folder = '';
let nearby: InProcessTransport | undefined;
let gatewayKeys: KeyPair;
let agentKeys: KeyPair;

test.before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nbos-link-'));
  gatewayKeys = await loadOrCreateKeyPair(folder, 'gateway');
  agentKeys = await loadOrCreateKeyPair(folder, 'h1');
  await allowKey(folder, 'h1', agentKeys.publicKey);
});

test.after(() => rm(folder, { recursive: true }));

function hello(host: string, v = 1): AgentHello {
  return {
    t: 'hello',
    v,
    host,
    pid: 1,
    peer: '',
    key: '',
    gpus: 0,
    cpuMillis: 0,
    memoryMb: 0,
    vramMb: 0,
    kernels: [],
    pooled: [],
  };
}

/** Over sockets, and within one process. */
function bothWays(name: string, body: () => Promise<void>): void {
  test(name, body);
  test(`${name}, within one process`, async () => {
    nearby = new InProcessTransport();
    await body().finally(() => {
      nearby = undefined;
    });
  });
}

interface Side {
  links: AgentLinks;
  hellos: string[];
  notices: { notice: AgentNotification; frames: readonly Buffer[] }[];
  lost: string[];
}

async function gateway(endpoint = 'tcp://127.0.0.1:0'): Promise<Side> {
  const side: Omit<Side, 'links'> = { hellos: [], notices: [], lost: [] };
  const links = await new AgentLinks({
    endpoint,
    keys: gatewayKeys,
    allowed: new AllowList(folder),
    log,
    nearby,
    onHello: (host) => side.hellos.push(host),
    onNotice: (_, notice, frames) => side.notices.push({ notice, frames }),
    onLost: (host) => side.lost.push(host),
  }).open();
  return { ...side, links };
}

interface AgentSide {
  client: LinkClient;
  got: { head: WireMessageHead; frames: Buffer[] }[];
  ups: number;
  downs: number;
}

function agent(
  endpoint: string,
  keys = agentKeys,
  v = 1,
  onMessage?: (head: WireMessageHead) => void,
) {
  const side = { got: [] as AgentSide['got'], ups: 0, downs: 0 } as AgentSide;
  side.client = new LinkClient({
    endpoint,
    serverKey: gatewayKeys.publicKey,
    keys,
    words: gatewayMessageValidator,
    log,
    nearby,
    hello: () => hello('h1', v),
    onUp: () => side.ups++,
    onDown: () => side.downs++,
    onMessage: (head, frames) => {
      side.got.push({ head, frames });
      onMessage?.(head);
    },
  });
  return side;
}

test('keys are made once, kept to their owner, and read back', async () => {
  const again = await loadOrCreateKeyPair(folder, 'gateway');
  assert.equal(again, gatewayKeys);
  assert.is(await readPublicKey(folder, 'gateway'), gatewayKeys.publicKey);
  assert.is((await stat(join(folder, 'gateway.key'))).mode & 0o777, 0o600);
  const made = await Promise.all(
    Array.from({ length: 8 }, () => loadOrCreateKeyPair(folder, 'raced')),
  );
  assert.is(new Set(made.map(({ publicKey }) => publicKey)).size, 1);
  const missing = await readPublicKey(folder, 'nobody').catch((error) => error);
  assert.is(missing.code, 'key-invalid');
});

bothWays('a message with frames goes both ways, after hello', async () => {
  const { links, hellos, notices } = await gateway();
  const { client, got } = agent(links.endpoint);
  await eventually(() => hellos.length === 1);
  assert.equal(links.hosts(), ['h1']);
  links.notify('h1', { t: 'to-kernel', kernel: 'k', member: 1, channel: 'shell' }, [
    Buffer.from('header'),
    Buffer.alloc(0),
    new Uint8Array([1, 2]),
  ]);
  await eventually(() => got.length === 1);
  assert.is(got[0]!.head.t, 'to-kernel');
  assert.equal(
    got[0]!.frames.map((frame) => frame.toString('hex')),
    ['686561646572', '', '0102'],
  );
  client.send({ t: 'output', kernel: 'k', member: 1, seq: 0, after: -1, cell: 1, attempt: 1 }, [
    Buffer.from('x'),
  ]);
  await eventually(() => notices.length === 1);
  assert.is(notices[0]!.frames[0]!.toString(), 'x');
  client.close();
  links.close();
});

test('large messages, a hello too, travel in pieces, and each piece is a sign of life', async () => {
  const [hellos, outputs] = [[] as AgentHello[], [] as (readonly Buffer[])[]];
  let heard = 0;
  const links = await new AgentLinks({
    endpoint: 'tcp://127.0.0.1:0',
    keys: gatewayKeys,
    allowed: new AllowList(folder),
    log,
    onHello: (_, said) => hellos.push(said),
    onLost: () => undefined,
    onHeard: () => heard++,
    onNotice: (_host, _notice, frames) => outputs.push(frames),
  }).open();
  const frames = [Buffer.from('ä'), Buffer.alloc(0), randomBytes(3_000_000)];
  const large = { ...hello('h1'), pooled: ['ä'.repeat(2e6)] };
  let [pieces, got] = [0, [] as Buffer[]];
  const client = new LinkClient({
    endpoint: links.endpoint,
    serverKey: gatewayKeys.publicKey,
    keys: agentKeys,
    log,
    words: gatewayMessageValidator,
    hello: () => large,
    onUp: () => undefined,
    onDown: () => undefined,
    onPiece: () => pieces++,
    onMessage: (_, came) => {
      got = came;
    },
  });
  try {
    await eventually(() => hellos.length === 1);
    assert.ok(hellos[0]!.pooled[0] === large.pooled[0]);
    links.notify('h1', { t: 'to-kernel', kernel: 'k', member: 1, channel: 'shell' }, frames);
    await eventually(() => got.length > 0);
    client.send({ t: 'from-kernel', kernel: 'k', member: 1, channel: 'shell' }, got);
    await eventually(() => outputs.length === 1);
    assert.ok(
      outputs[0]!.length === 3 && frames.every((each, at) => each.equals(outputs[0]![at]!)),
    );
    assert.ok(heard > 10 && pieces > 10, `${heard} and ${pieces} signs of life`);
  } finally {
    client.close();
    links.close();
  }
});

test('an agent of version 0.1 gets a large message whole', async () => {
  const { links, hellos } = await gateway();
  const older = new Dealer({
    linger: 0,
    curvePublicKey: agentKeys.publicKey,
    curveSecretKey: agentKeys.secretKey,
    curveServerKey: gatewayKeys.publicKey,
  });
  older.connect(links.endpoint);
  await older.send(JSON.stringify(hello('h1')));
  await eventually(() => hellos.length === 1);
  links.notify('h1', { t: 'gateway-beat', at: 1 }, [Buffer.alloc(3e6)]);
  const [, frame] = await older.receive();
  older.close();
  links.close();
  assert.is(frame?.length, 3e6);
});

bothWays('ten thousand messages arrive in order, none lost', async () => {
  const { links, hellos, notices } = await gateway();
  const { client } = agent(links.endpoint);
  await eventually(() => hellos.length === 1);
  const body = Buffer.alloc(300, 7);
  for (let seq = 0; seq < 10_000; seq++)
    client.send({ t: 'output', kernel: 'k', member: 1, seq, after: seq - 1, cell: 1, attempt: 1 }, [
      body,
    ]);
  await eventually(() => notices.length === 10_000);
  assert.ok(notices.every(({ notice }, at) => notice.t === 'output' && notice.seq === at));
  client.close();
  links.close();
});

bothWays('requests are answered, refused with their code, or run out of time', async () => {
  const { links, hellos } = await gateway();
  const { client } = agent(links.endpoint, agentKeys, 1, (head) => {
    if (head.t === 'report') client.send(answerOk(head.rq!, ['report']));
    if (head.t === 'stop-pooled') client.send(answerError(head.rq!, new Error('no such process')));
  });
  await eventually(() => hellos.length === 1);
  assert.equal(await links.request('h1', { t: 'report' }), ['report']);
  const refused = await errorOf(links.request('h1', { t: 'stop-pooled', pooled: 'p' }));
  assert.is(refused.code, 'agent-failed');
  assert.is(refused.message, 'no such process');
  const slow = links.request('h1', { t: 'interrupt', kernel: 'k', member: 1 }, 50);
  assert.is((await errorOf(slow)).code, 'link-timeout');
  const nobody = await errorOf(links.request('h9', { t: 'report' }));
  assert.is(nobody.code, 'link-lost');
  const cut = links.request('h1', { t: 'interrupt', kernel: 'k', member: 1 }, 5000);
  links.drop('h1');
  assert.is((await errorOf(cut)).code, 'link-lost');
  client.close();
  links.close();
});

bothWays('a revoked host notices that its link has ended', async () => {
  const { links, hellos } = await gateway();
  const revoked = agent(links.endpoint, agentKeys);
  await eventually(() => hellos.length === 1);
  links.dropRevoked('h1');
  assert.not(links.connected('h1'));
  await eventually(() => revoked.downs > 0);
  revoked.client.close();
  links.close();
});

bothWays("a stranger's key does not get in, and nobody is disturbed", async () => {
  const { links, hellos } = await gateway();
  const stranger = agent(links.endpoint, newKeyPair());
  await eventually(() => links.counts.refused > 0);
  assert.is(stranger.ups, 0);
  const known = agent(links.endpoint);
  await eventually(() => hellos.length === 1);
  assert.is(stranger.client.send({ t: 'answer', rq: 1, ok: true }), false);
  stranger.client.close();
  known.client.close();
  links.close();
});

bothWays('a key counts as soon as it is allowed, and no more once it is taken away', async () => {
  const { links, hellos } = await gateway();
  const keys = newKeyPair();
  const late = agent(links.endpoint, keys);
  await eventually(() => links.counts.refused > 0);
  await allowKey(folder, 'late', keys.publicKey);
  await eventually(() => hellos.length === 1);
  late.client.close();
  await revokeKey(folder, 'late');
  const again = agent(links.endpoint, keys);
  const before = links.counts.refused;
  await eventually(() => links.counts.refused > before);
  assert.is(again.ups, 0);
  const refused = await allowKey(folder, 'late', keys.publicKey).catch(({ code }) => code);
  assert.is(refused, 'key-invalid', 'a key that was revoked does not come back');
  again.client.close();
  links.close();
});

test('without encryption there is no connection', async () => {
  const { links, hellos } = await gateway();
  const plain = new Dealer({ linger: 0 });
  plain.connect(links.endpoint);
  void plain.send(JSON.stringify(hello('h1')));
  const known = agent(links.endpoint);
  await eventually(() => hellos.length === 1);
  await new Promise((resolve) => setTimeout(resolve, 200));
  assert.is(hellos.length, 1);
  plain.close();
  known.client.close();
  links.close();
});

bothWays('a newer format is refused with a message', async () => {
  const { links, hellos } = await gateway();
  const newer = agent(links.endpoint, agentKeys, 2);
  await eventually(() => newer.downs > 0);
  assert.is(hellos.length, 0);
  newer.client.close();
  links.close();
});

test('garbage, invalid messages and messages before hello are dropped and counted', async () => {
  const { links, hellos, notices } = await gateway();
  const raw = new Dealer({
    linger: 0,
    curvePublicKey: agentKeys.publicKey,
    curveSecretKey: agentKeys.secretKey,
    curveServerKey: gatewayKeys.publicKey,
  });
  raw.connect(links.endpoint);
  const heartbeat = JSON.stringify({ t: 'agent-beat', at: 1, positions: [] });
  await raw.send(heartbeat);
  for (const bad of ['', 'x', '{', '[]', 'null', '7', '{"t":"hello"}', '{"t":"to-kernel"}'])
    await raw.send([bad]);
  await raw.send([JSON.stringify(hello('h2'))]);
  await raw.send('{"t":"agent-beat","at":"soon","positions":[]}');
  await raw.send('{"t":"answer","rq":-1,"ok":true}');
  await raw.send(heartbeat);
  await eventually(() => notices.length === 1);
  assert.equal(hellos, ['h2']);
  assert.is(links.counts.dropped, 11);
  raw.close();
  links.close();
});

bothWays('unknown message types and fields from a newer host are ignored', async () => {
  const { links, notices } = await gateway();
  const { client } = agent(links.endpoint);
  const added = { t: 'tea-is-ready', cups: 2 } as unknown as AgentNotification;
  const heartbeat = { t: 'agent-beat', at: 1, positions: [], mood: 'good' } as AgentNotification;
  await eventually(() => client.send(added) && client.send(heartbeat));
  await eventually(() => notices.length === 1);
  assert.is(notices[0]!.notice.t, 'agent-beat');
  client.close();
  links.close();
});

bothWays('a client comes back when the server is started again on the same port', async () => {
  const first = await gateway();
  const { endpoint } = first.links;
  const side = agent(endpoint);
  await eventually(() => first.hellos.length === 1);
  first.links.close();
  await eventually(() => side.downs === 1);
  assert.is(side.client.send({ t: 'answer', rq: 1, ok: true }), false);
  const second = await gateway(endpoint);
  await eventually(() => second.hellos.length === 1);
  assert.is(side.ups, 2);
  assert.is(await taken(endpoint), 'port-taken');
  side.client.close();
  second.links.close();
});

async function taken(endpoint: string): Promise<string> {
  return gateway(endpoint).then(
    () => 'free',
    (error) => error.code,
  );
}

bothWays(
  'a reconnecting agent replaces its old link, and a closed link is reported as lost',
  async () => {
    const { links, hellos, lost } = await gateway();
    const first = agent(links.endpoint);
    await eventually(() => hellos.length === 1);
    const second = agent(links.endpoint);
    await eventually(() => hellos.length === 2);
    assert.equal(links.hosts(), ['h1']);
    first.client.close();
    second.client.close();
    await eventually(() => {
      links.notify('h1', { t: 'gateway-beat', at: 1 });
      return lost.length === 1;
    });
    assert.equal(links.hosts(), []);
    links.close();
  },
);

test('a throwing notice handler does not drop later notices; an answer counts as contact', async () => {
  const seen: string[] = [];
  const links = await new AgentLinks({
    endpoint: 'tcp://127.0.0.1:0',
    keys: gatewayKeys,
    allowed: new AllowList(folder),
    log,
    onHello: () => undefined,
    onLost: () => undefined,
    onHeard: () => seen.push('heard'),
    onNotice: () => {
      seen.push('notice');
      throw new Error('a fault in the gateway');
    },
  }).open();
  const { client } = agent(links.endpoint);
  try {
    await eventually(() => links.connected('h1') && client.up);
    const notice = { t: 'pooled-ready', pooled: 'p' };
    client.send({ t: 'many', notices: [notice, notice] } as WireMessageHead);
    client.send(answerOk(1, undefined));
    await eventually(() => seen.join() === 'heard,notice,notice,heard');
  } finally {
    client.close();
    links.close();
  }
});

bothWays('an answer is batched with pending notices, except to an older gateway', async () => {
  const seen: string[] = [];
  let isOlder = false;
  const links = await new AgentLinks({
    endpoint: 'tcp://127.0.0.1:0',
    keys: gatewayKeys,
    allowed: new AllowList(folder),
    log,
    nearby,
    onHello: () => undefined,
    onLost: () => undefined,
    onHeard: () => seen.push('message'),
    onNotice: () => seen.push('notice'),
  }).open();
  const respond = async (request: WireMessageHead): Promise<void> => {
    for (const pooled of ['a', 'b']) link.notify({ t: 'pooled-ready', pooled });
    await Promise.resolve();
    link.answer(answerOk(request.rq!), isOlder ? { t: request.t } : request);
  };
  const link = new GatewayLink({
    gateway: { endpoint: links.endpoint, key: gatewayKeys.publicKey },
    keys: agentKeys,
    log,
    nearby,
    heldNotices: 10,
    heldBytes: 10,
    outputWindowBytes: 10,
    faults: new LinkFaultInjector(() => undefined),
    hello: () => hello('h1'),
    onMessage: (request) => void respond(request),
  });
  try {
    await eventually(() => links.connected('h1') && link.up);
    await links.request('h1', { t: 'report' });
    assert.equal(seen.splice(0), ['message', 'notice', 'notice']);
    isOlder = true;
    await links.request('h1', { t: 'report' });
    assert.equal(seen, ['message', 'notice', 'notice', 'message']);
  } finally {
    link.close();
    links.close();
  }
});

test.run();
