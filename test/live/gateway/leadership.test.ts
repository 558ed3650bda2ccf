import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GatewayVoter } from '../../../live/agent/links/gateway-voter.ts';
import {
  LeaderElection,
  type LeadershipGrant,
} from '../../../live/gateway/leadership/leader-election.ts';
import { VoterPromiseTracker } from '../../../live/gateway/leadership/voter-promises.ts';
import { GATEWAY_LIMITS } from '../../../live/gateway/limits.ts';
import { retryWhilePortTaken } from '../../../live/gateway/restart-on-failure.ts';
import { keyProof } from '../../../live/protocol/keys/key-proof.ts';
import {
  AllowList,
  allowKey,
  type KeyPair,
  newKeyPair,
  saveKeyPairIfAbsent,
} from '../../../live/protocol/keys/keys.ts';
import { AgentLinks } from '../../../live/protocol/wire/agent-links.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import type { LeadershipRequest } from '../../../live/protocol/wire/gateway-leadership.ts';
import { LinkClient } from '../../../live/protocol/wire/link-client.ts';
import { gatewayMessageValidator } from '../../../live/protocol/wire/message-fields.ts';
import { answerError, answerOk } from '../../../live/protocol/wire/request-tracker.ts';
import { seeded } from '../protocol/jupyter/seeded.ts';
import { errorOf, eventually } from '../protocol/wire/eventually.ts';

const log = pino({ level: 'silent' });
const IDS = ['h1', 'h2', 'h3'];
const FOLLOW_MS = 1_000;

const test = suite<{ folder: string }>('leadership');
test.before.each((context) => {
  context.folder = mkdtempSync(join(tmpdir(), 'nbos-lead-'));
});
test.after.each(({ folder }) => rmSync(folder, { recursive: true, force: true }));

test('two gateways never lead at once, whatever is late, cut or started again', async ({
  folder,
}) => {
  const { seed, next: random } = seeded();
  let now = 0;
  const clock = (): number => now;
  const hosts = await Promise.all(IDS.map(() => GatewayVoter.open(folder, clock)));
  const gateways = ['a', 'b'].map((by) => ({
    by,
    voters: new VoterPromiseTracker(IDS, FOLLOW_MS, clock),
  }));
  /** answers on their way */
  let late: { at: number; arrive: () => void }[] = [];
  const led = [0, 0];
  for (let step = 0; step < 50_000; step++) {
    now += random() * 20;
    for (const { arrive } of late.filter(({ at }) => at <= now)) arrive();
    late = late.filter(({ at }) => at > now);
    const at = Math.floor(random() * IDS.length);
    if (random() < 0.002) hosts[at] = await GatewayVoter.open(folder, clock);
    // Each gateway is cut off for a while in turn; at times both are heard.
    const { by, voters } = gateways[Math.floor(random() * 2)]!;
    const isCut = Math.floor(now / 3_000) % 3 === (by === 'a' ? 0 : 1);
    if (!isCut) {
      const askedAt = now;
      const { follows } = hosts[at]!.follow({ t: 'follow', by, forMs: FOLLOW_MS });
      const arrive = (): void => voters.answered(IDS[at]!, follows, askedAt);
      late.push({ at: now + random() * random() * 1_000, arrive });
    }
    const leading = gateways.map((gateway) => gateway.voters.isMajority);
    assert.not(leading[0] && leading[1], `both lead: NBOS_SEED=${seed}, step ${step}`);
    for (const index of [0, 1]) led[index]! += Number(leading[index]);
  }
  assert.ok(led[0]! > 1_000 && led[1]! > 1_000, `each leads at times: ${led}`);
});

interface TestGateway {
  leadership: LeaderElection;
  data: string;
  /** where hosts find it */
  endpoint: string;
}

/** Gateways and hosts that only vote, with real links between them. */
class Parts {
  readonly #folder: string;
  readonly #pair = newKeyPair();
  readonly #keys = new Map<string, KeyPair>(IDS.map((id) => [id, newKeyPair()]));
  readonly #links = new Map<LeaderElection, AgentLinks>();
  readonly #open: { close(): void }[] = [];

  readonly #followMs: number;
  /** How many of the next requests to store the gateway's state get no answer. */
  unansweredWrites = 0;

  constructor(folder: string, followMs: number) {
    this.#folder = folder;
    this.#followMs = followMs;
  }

  /** One with a data directory of its own, in which its tokens are its name. */
  async gateway(name: string): Promise<TestGateway> {
    const data = join(this.#folder, name);
    const keys = join(data, 'keys');
    await saveKeyPairIfAbsent(await made(keys), 'gateway', this.#pair);
    for (const [id, { publicKey }] of this.#keys) await allowKey(keys, id, publicKey);
    writeFileSync(join(keys, 'tokens.json'), name);
    const leadership = new LeaderElection({
      data,
      log,
      voters: IDS,
      other: 'http://other',
      followMs: this.#followMs,
      notify: () => undefined,
    });
    this.#open.push(leadership);
    return { leadership, data, endpoint: `tcp://127.0.0.1:${await findFreePort()}` };
  }

  /** Waits until it leads, then serves as a gateway does. */
  async leads({ leadership, data, endpoint }: TestGateway): Promise<LeadershipGrant> {
    const gained = await leadership.gained({ endpoint, http: { host: '127.0.0.1', port: 0 } });
    const allowed = new AllowList(join(data, 'keys'));
    const links = await retryWhilePortTaken(() =>
      new AgentLinks({
        endpoint,
        keys: this.#pair,
        allowed,
        log,
        onHello: () => undefined,
        onNotice: () => undefined,
        onLost: () => undefined,
      }).open(),
    );
    leadership.serves(links);
    this.#links.set(leadership, links);
    this.#open.push(links);
    await eventually(() => links.hosts().length === gained.hosts.length);
    return gained;
  }

  linksOf({ leadership }: TestGateway): AgentLinks {
    return this.#links.get(leadership)!;
  }

  /** Connects a host, with its own data folder, to a gateway. Call the result to disconnect it. */
  async join(host: string, endpoint: string): Promise<() => void> {
    let upForMs = 0;
    const clock = (): number => performance.now() + upForMs;
    const following = await GatewayVoter.open(await made(join(this.#folder, host)), clock);
    // A host that has just started refuses its vote for one lease.
    upForMs = this.#followMs;
    const keys = this.#keys.get(host)!;
    const proof = keyProof(keys, this.#pair.publicKey, 'agent');
    const client = new LinkClient({
      endpoint,
      serverKey: this.#pair.publicKey,
      keys,
      words: gatewayMessageValidator,
      log,
      hello: () => ({
        t: 'hello',
        v: 1,
        host,
        pid: 1,
        peer: '',
        key: keys.publicKey,
        proof,
        kernels: [],
        pooled: [],
        gpus: 0,
      }),
      onUp: () => undefined,
      onDown: () => undefined,
      onMessage: (head) => {
        if (head.t === 'keep-state' && this.unansweredWrites-- > 0) return;
        const answer = async (): Promise<unknown> => answered(following, head as never);
        void answer().then(
          (value) => client.send(answerOk(head.rq!, value)),
          (error) => client.send(answerError(head.rq!, error)),
        );
      },
    });
    this.#open.push(client);
    return () => client.close();
  }

  close(): void {
    for (const each of this.#open) each.close();
  }
}

async function made(folder: string): Promise<string> {
  await mkdir(folder, { recursive: true });
  return folder;
}

function answered(following: GatewayVoter, request: LeadershipRequest): unknown {
  if (request.t === 'follow') return following.follow(request);
  if (request.t === 'claim-term') return following.claim(request.term);
  return request.t === 'keep-state' ? following.keep(request) : following.kept();
}

const tokensOf = (data: string): string => readFileSync(join(data, 'keys', 'tokens.json'), 'utf8');

test('a gateway that takes over has the latest state, even if a voter has an older one', async (context) => {
  const parts = new Parts(context.folder, GATEWAY_LIMITS.followMs);
  try {
    const first = await parts.gateway('first');
    const leaves = [await parts.join('h1', first.endpoint), await parts.join('h2', first.endpoint)];
    await parts.leads(first);
    leaves.push(await parts.join('h3', first.endpoint));
    await eventually(() => parts.linksOf(first).hosts().length === 3);
    leaves[1]!();
    writeFileSync(join(first.data, 'keys', 'tokens.json'), 'changed');
    await first.leadership.keep();
    for (const leave of leaves) leave();
    first.leadership.close();

    const second = await parts.gateway('second');
    assert.is(tokensOf(second.data), 'second');
    for (const host of ['h2', 'h3']) await parts.join(host, second.endpoint);
    await parts.leads(second);
    assert.is(tokensOf(second.data), 'changed');
  } finally {
    parts.close();
  }
});

test('a standby that most voters stay with tries again after a takeover has timed out', async ({
  folder,
}) => {
  const parts = new Parts(folder, FOLLOW_MS);
  try {
    const { leadership, endpoint } = await parts.gateway('first');
    // Two timeouts outlast the campaign that the hosts' hellos have started.
    parts.unansweredWrites = 4;
    for (const host of ['h1', 'h2']) await parts.join(host, endpoint);
    let hosts: string[] = [];
    const gaining = leadership.gained({ endpoint, http: { host: '127.0.0.1', port: 0 } });
    void gaining.then((gained) => (hosts = gained.hosts), String);
    await eventually(() => hosts.length > 0);
    assert.equal(hosts.sort(), ['h1', 'h2']);
  } finally {
    parts.close();
  }
});

test('GatewayVoter.open rejects a corrupt state file', async ({ folder }) => {
  writeFileSync(join(folder, 'gateway-state.json'), '{"v":1,"claimed":7');
  assert.is((await errorOf(GatewayVoter.open(folder))).code, 'file-corrupt');
});

test('a leader that loses most voters refuses changes with no-quorum', async ({ folder }) => {
  const parts = new Parts(folder, GATEWAY_LIMITS.followMs);
  try {
    const { leadership, data, ...place } = await parts.gateway('first');
    const leaves = [await parts.join('h1', place.endpoint), await parts.join('h2', place.endpoint)];
    const { lost } = await parts.leads({ leadership, data, ...place });
    leadership.check();
    leaves[0]!();
    writeFileSync(join(data, 'keys', 'tokens.json'), 'changed');
    assert.match(String(await errorOf(leadership.keep())), /did not answer/);
    assert.is((await lost).code, 'no-quorum');
    assert.throws(() => leadership.check(), /stands by. The other one serves at http:\/\/other/);
  } finally {
    parts.close();
  }
});

test.run();
