import { X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { joiningAgentArguments } from '../../../cli/live/serve/joined-host-arguments.ts';
import { askToJoin, refreshTlsPin } from '../../../live/client/ask-to-join.ts';
import {
  HostEnroller,
  type HostEnrollerOptions,
} from '../../../live/gateway/control/hosts/enrolment.ts';
import {
  certificatePinOf,
  encodeInvitation,
  invitationSecret,
} from '../../../live/protocol/keys/invitation.ts';
import { InvitationList } from '../../../live/protocol/keys/invitation-list.ts';
import { AllowList, newKeyPair, revokeKey } from '../../../live/protocol/keys/keys.ts';
import { controlPlaneOver, stopKit, until } from '../../live/gateway/control/control-plane-kit.ts';
import { FakeAgents } from '../../live/gateway/control/fake-agents.ts';
import { FakeCloud } from '../../live/gateway/control/fake-cloud.ts';
import { served } from '../../live/gateway/server/http-server.ts';
import { errorOf } from '../../live/protocol/wire/eventually.ts';
import { testWithPart } from '../../support/skip.ts';
import { NO_OPENSSL, writeCertificate } from './kit.ts';

const top = mkdtempSync(join(tmpdir(), 'nbos-invitations-'));
test.after(() => rmSync(top, { recursive: true }));

function gatewayIn(name: string, rentals?: HostEnrollerOptions['rentals']) {
  const [keysFolder, keys] = [join(top, name), newKeyPair()];
  const [allowed, list] = [new AllowList(keysFolder), new InvitationList(keysFolder)];
  const log = pino({ level: 'silent' });
  const enrolment = new HostEnroller({
    keysFolder,
    keys,
    allowed,
    max: 9,
    site: () => ({}),
    log,
    rentals,
  });
  const invite = async (hours: number) => {
    const endsAt = Date.now() + hours * 3_600_000;
    const secret = invitationSecret(keys, endsAt);
    return { secret, id: await list.add(secret, endsAt) };
  };
  return { keysFolder, enrolment, list, invite };
}

function certificateIn(name: string) {
  mkdirSync(join(top, name));
  writeCertificate(join(top, name), '127.0.0.1');
  const read = (file: string): string => readFileSync(join(top, name, file), 'utf8');
  return { cert: read('cert.pem'), key: read('key.pem') };
}

test('an invitation can be withdrawn, and brings no revoked host back', async () => {
  const { keysFolder, enrolment, list, invite } = gatewayIn('listing');
  const joins = (host: string, { secret }: { secret: string }, key = newKeyPair().publicKey) =>
    enrolment.answer({ host, key, secret });
  const [first, second] = [await invite(1), await invite(2), await invite(-1)];
  assert.equal((await list.valid()).map(({ id }) => id).sort(), [first.id, second.id].sort());
  const { publicKey } = newKeyPair();
  const { ticket } = await joins('h1', first, publicKey);
  await list.withdraw(first.id);
  assert.match((await errorOf(joins('h2', first))).message, /was withdrawn/);
  assert.is((await errorOf(list.withdraw('../allowed/h1'))).code, 'usage');
  await joins('h1', { secret: ticket }, publicKey);

  await joins('h2', second);
  await revokeKey(keysFolder, 'h2');
  for (const id of ['h2', 'renamed'])
    assert.match((await errorOf(joins(id, second))).message, /revocation of a host/);
  await joins('h2', await invite(3));
});

test('a removed host joins again with a new invitation, and with a new key', async () => {
  const { keysFolder, enrolment, invite } = gatewayIn('rejoining');
  const http = await served({ enrolment });
  const keyAfterJoining = async (hours: number) => {
    const text = encodeInvitation({ url: http.server.url, secret: (await invite(hours)).secret });
    await joiningAgentArguments({ data: join(top, 'gpu2'), host: 'gpu2', quiet: true }, text);
    return new AllowList(keysFolder).keyOf('gpu2');
  };
  try {
    const first = await keyAfterJoining(1);
    assert.is(await keyAfterJoining(2), first);
    await revokeKey(keysFolder, 'gpu2');
    const second = await keyAfterJoining(3);
    assert.ok(second !== undefined && second !== first);
  } finally {
    await http.stop();
  }
});

testWithPart(test, NO_OPENSSL, "a host follows its gateway's new certificate only", async () => {
  const [old, renewed] = [certificateIn('old'), certificateIn('renewed')];
  const { enrolment, invite } = gatewayIn('renewing');
  const http = await served({ tls: old, enrolment });
  const other = await served({ tls: renewed, enrolment: gatewayIn('other').enrolment });
  try {
    const key = newKeyPair().publicKey;
    const first = { url: http.server.url, pin: certificatePinOf(new X509Certificate(old.cert)) };
    const { ticket } = await askToJoin({ ...first, ...(await invite(1)) }, 'h1', key);
    const way = { ...first, secret: ticket };
    http.server.useCertificate(renewed);
    assert.match((await errorOf(askToJoin(way, 'h1', key))).message, /does not trust/);
    assert.is((await askToJoin(await refreshTlsPin(way, 'h1', key), 'h1', key)).ticket, ticket);
    assert.is((await refreshTlsPin({ ...way, url: other.server.url }, 'h1', key)).pin, first.pin);
  } finally {
    await Promise.all([http.stop(), other.stop()]);
  }
});

test("a rented machine's invitation works once, for its id, and replaces the last machine's key", async () => {
  const agents = new FakeAgents(2);
  const cloud = new FakeCloud(agents, []);
  cloud.fault = 'no agent starts';
  const config = { minHosts: 0, bufferHosts: 0 };
  const controlPlane = controlPlaneOver(agents, { provisioner: cloud.provisioner, config });
  const rentals = controlPlane.provisioning.rentals!;
  const { enrolment, invite, list } = gatewayIn('renting', rentals);
  const joins = (host: string, secret: string, key = newKeyPair().publicKey) =>
    enrolment.answer({ host, key, secret });
  const isRefused = async (joined: Promise<unknown>) =>
    assert.is((await errorOf(joined)).code, 'token-invalid');
  await invite(1);
  try {
    let former: { key: string; ticket: string } | undefined;
    for (let round = 0; round < 2; round++) {
      const timeout = new AbortController();
      const enabled = errorOf(rentals.enable(timeout.signal, 'default'));
      await until(() => cloud.rented.has('h1'), 'up has run');
      const { secret } = cloud.rented.get('h1')!;
      assert.not.match(JSON.stringify(cloud.file.read()), secret);
      const key = newKeyPair().publicKey;
      await isRefused(joins('h2', secret));
      await joins('h1', secret, key);
      // The answer may get lost, so the same machine can ask again.
      const { ticket } = await joins('h1', secret, key);
      await isRefused(joins('h1', secret));
      if (former) await isRefused(joins('h1', former.ticket, former.key));
      former = { key, ticket };
      timeout.abort();
      await enabled;
      await isRefused(joins('h1', secret, key));
    }
    assert.is((await list.valid()).length, 1, "the operator's invitation stays");
  } finally {
    stopKit({ agents, controlPlane });
  }
});

test.run();
