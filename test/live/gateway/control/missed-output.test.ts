import * as assert from 'uvu/assert';
import { streamOutput } from '../../../support/stream-output.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { Client, create, type Kit, pause, startKit, stopKit, until } from './control-plane-kit.ts';

const test = virtualSuite();
/** More messages of one cell than are kept for those who come back. */
const MANY = 50_100;

let kit: Kit;
test.before.each(() => {
  kit = startKit();
});
test.after.each(() => stopKit(kit));

async function longCell(client: Client, kernel: string): Promise<string> {
  const id = client.run('hang');
  await until(() => client.of(id, 'execute_input').length === 1, 'it runs');
  client.attachment!.detach();
  const live = kit.controlPlane.table.get(kernel)!;
  const { cell, submit } = live.running!;
  for (let line = 0; line < MANY; line++) {
    const message = streamOutput(`${line}\n`, Buffer.from(submit.header), kernel, 'stdout');
    kit.controlPlane.delivery.broadcast(live, message, cell);
  }
  return id;
}

/** A START goes through its executor, so the link must hold until the next one is in the log. */
function cutAtStart(host: string): void {
  const { agents } = kit;
  const apply = agents.apply.bind(agents);
  agents.apply = (kernel, entry, group) => {
    if (entry.type === 'start') {
      agents.cut(host, true);
      agents.apply = apply;
    }
    apply(kernel, entry, group);
  };
}

for (const session of ['s', 'a reloaded page'])
  test(`a reconnecting client is told how many output messages were dropped, for ${session}`, async () => {
    const kernel = await create(kit);
    const id = await longCell(new Client('s').attach(kit.controlPlane, kernel), kernel);
    const again = new Client(session).attach(kit.controlPlane, kernel);
    const streams = again.of(id, 'stream');
    assert.is(streams[0]!['name'], 'stderr');
    const dropped = Number(/: (\d+) messages/.exec(String(streams[0]!['text']))![1]);
    const lines = streams.slice(1).map(({ text }) => Number(text));
    assert.is(lines.length, 50_000);
    assert.is(lines.at(-1), MANY - 1);
    assert.ok(dropped >= MANY - lines.length && dropped <= MANY - lines.length + 5, `${dropped}`);
    kit.agents.end(kernel);
    await again.reply(id);
  });

test('no output is repeated when a former executor is disconnected as its next cell starts', async () => {
  const kernel = await create(kit);
  kit.controlPlane.moveEveryCell = true;
  const client = new Client('s').attach(kit.controlPlane, kernel);
  const group = kit.agents.groups.get(kernel)!;
  const id = client.run('print 2');
  await client.reply(id);
  const first = group.log.executor;
  const { host } = group.members.get(first)!;
  group.seen.clear();
  do {
    cutAtStart(host);
    const { length } = group.outputs;
    const other = client.run('print 1');
    await until(() => group.outputs.length > length, 'it runs');
    kit.agents.cut(host, false);
    kit.agents.hello(host);
    await client.reply(other);
  } while (group.log.executor !== first);
  client.attachment!.detach();
  const again = new Client('s').attach(kit.controlPlane, kernel);
  assert.equal([client.text(id), again.text(id)], ['0\n1\n', '']);
});

test('messages sent before the first cell do not hide the outputs of that cell', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  kit.controlPlane.table.get(kernel)!.clients.streams.last = 1;
  const id = client.run('print 1');
  await client.reply(id);
  assert.is(client.of(id, 'execute_input').length, 1);
  assert.is(client.text(id), '0\n');
});

test('a reply waits for the outputs of its cell while the link to the host is down', async () => {
  stopKit(kit);
  kit = startKit({ limits: { outputWaitMs: 50, patienceLeastMs: 10_000 } });
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const { log, members } = kit.agents.groups.get(kernel)!;
  const { host } = members.get(log.executor)!;
  cutAtStart(host);
  const id = client.run('print 3');
  await until(() => log.decided.length === 2, 'it has ended');
  await pause(400);
  assert.is(client.of(id, 'execute_reply').length, 0);
  kit.agents.cut(host, false);
  await client.reply(id);
  assert.is(client.text(id), '0\n1\n2\n');
});

test('a reconnecting client that missed nothing gets no note about dropped output', async () => {
  const kernel = await create(kit);
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 3'));
  client.attachment!.detach();
  const again = new Client('s').attach(kit.controlPlane, kernel);
  const page = new Client('other').attach(kit.controlPlane, kernel);
  for (const { received } of [again, page])
    assert.not(received.some(({ type }) => type === 'stream'));
});

test('every host of a kernel learns which replies have left', async () => {
  const kernel = await create(kit);
  const told = new Map<string, number | undefined>();
  const notify = kit.agents.notify.bind(kit.agents);
  kit.agents.notify = (host, notice, frames) => {
    if (notice.t === 'outputs-seen') told.set(host, notice.replied);
    return notify(host, notice, frames);
  };
  const client = new Client('s').attach(kit.controlPlane, kernel);
  await client.reply(client.run('print 1'));
  const { index } = kit.agents.groups.get(kernel)!;
  await until(() => [...told.values()].includes(index), 'a host is told');
  assert.equal([...told.values()], [index, index, index]);
});

test.run();
