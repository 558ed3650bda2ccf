import { pino } from 'pino';
import * as assert from 'uvu/assert';
import type { NbosError } from '../../../core/errors.ts';
import { HostShortage } from '../../../live/api/host-shortage.ts';
import { refusal } from '../../../live/client/failures.ts';
import { refusalOf } from '../../../live/gateway/http/responses.ts';
import { virtualSuite } from '../../virtual-time.ts';
import { Client, create, type Kit, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite();
let kit: Kit;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

test('a new kernel that too few hosts are up for is refused in time, with what is missing', async () => {
  kit = startKit({ connected: ['h1'], limits: { hostsMs: 50 } });
  const error: NbosError = await create(kit).then(
    () => assert.unreachable('it has no hosts'),
    (refused) => refused,
  );
  assert.is(error.code, 'kernel-failed');
  assert.match(error.message, /needs 3 hosts with room for it; 1 of 4 hosts is up$/);
  assert.equal([...kit.controlPlane.table], []);
  const { status, body } = refusalOf(error, pino({ level: 'silent' }));
  const isShortage = (changed: object): boolean =>
    refusal('', '', status, JSON.stringify({ ...body, ...changed })) instanceof HostShortage;
  assert.ok(isShortage({ hint: 'In other words.' }));
  assert.ok(isShortage({ kind: undefined }), 'as 0.3.0 answers');
  assert.not(isShortage({ kind: undefined, hint: 'Run nbos doctor.' }));
});

test('hosts that come meanwhile take it', async () => {
  kit = startKit({ connected: ['h1'] });
  const created = create(kit);
  await until(() => [...kit.controlPlane.table].length === 1, 'it waits');
  kit.agents.hello('h2');
  kit.agents.hello('h3');
  const client = new Client('s').attach(kit.controlPlane, await created);
  assert.is((await client.reply(client.run('print 1')))['status'], 'ok');
});

test.run();
