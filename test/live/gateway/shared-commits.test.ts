import * as assert from 'uvu/assert';
import { virtualSuite } from '../../virtual-time.ts';
import {
  Client,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite();
const ONE_HOST: KitOptions = { hosts: 1, config: { replicas: 1 } };
let kit: Kit;
let accepted: number;
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

function start(options: KitOptions = {}, commit = { delayMs: 0, losesStart: false }): void {
  kit = startKit(options);
  accepted = 0;
  kit.agents.sharedCommit = () => {
    accepted++;
    return commit;
  };
}

async function open(gpus = '1'): Promise<Client> {
  const id = await create(kit, { KERNEL_GPUS: gpus });
  return new Client(id).attach(kit.controlPlane, id);
}

async function runAll(client: Client, codes: string[], field = 'status'): Promise<unknown[]> {
  const replies = await Promise.all(codes.map((code) => client.reply(client.run(code))));
  return replies.map((reply) => reply[field]);
}

for (const losesStart of [false, true])
  test(`cells run once and in order when the START is ${losesStart ? 'lost' : 'shared'}`, async () => {
    start({}, { delayMs: 0, losesStart });
    const client = await open();
    assert.equal(
      await runAll(client, ['slow 5', 'slow 5', 'slow 5'], 'execution_count'),
      [1, 2, 3],
    );
    assert.equal([accepted, ...kit.agents.runs.values()], [2, 1, 1, 1]);
    const parents = client.received.map(({ parent }) => parent).filter((id) => id !== '');
    assert.is(parents.filter((id, at) => id !== parents[at - 1]).length, 3);
  });

test('a failure stops the queue, and the lapsed offer uses no execution count', async () => {
  start();
  const client = await open();
  assert.equal(await runAll(client, ['slow 5', 'fail', 'print 1']), ['ok', 'error', 'aborted']);
  assert.equal(await runAll(client, ['print 1'], 'execution_count'), [3]);
});

for (const sharedCommitMs of [0, 100])
  test(`an interrupt that misses a short cell stops the queue (${sharedCommitMs} ms)`, async () => {
    start({ limits: { sharedCommitMs } });
    const client = await open();
    const { agents, controlPlane } = kit;
    const request = agents.request.bind(agents);
    let signals = 0;
    agents.request = async (host, asked) =>
      asked.t === 'interrupt' && signals++ === 0 ? ({} as never) : request(host, asked);
    const all = runAll(client, ['slow 20', 'slow 20', 'slow 20']);
    await pause(10);
    await controlPlane.kernels.interrupt(client.session);
    assert.equal(await all, ['ok', 'error', 'aborted']);
    assert.equal(await runAll(client, ['print 1']), ['ok']);
  });

test('a cell that needs other GPUs gets no offer', async () => {
  start();
  await runAll(await open(), ['slow 5', '# nbos: gpus=2\nslow 5', 'slow 5']);
  assert.is(accepted, 0);
});

test('sharedCommitMs=0 turns offers off', async () => {
  start({ limits: { sharedCommitMs: 0 } });
  await runAll(await open(), ['slow 5', 'slow 5']);
  assert.is(accepted, 0);
});

for (const [what, options] of Object.entries({
  GPUs: ONE_HOST,
  quota: { limits: { gpusPerUser: 2 } },
}))
  test(`a cell that waits for ${what} is overtaken only by the cell that has its offer`, async () => {
    start(options);
    const [first, second] = [await open('0'), await open('0')];
    const code = '# nbos: gpus=2\nslow 20';
    const all = runAll(first, [code, code, code, code]);
    await pause(10);
    assert.equal(await runAll(second, [code]), ['ok']);
    assert.is(accepted, 1);
    await all;
  });

test('a cell that starts on a host that was given up is aborted, with those behind it', async () => {
  start({}, { delayMs: 1_000, losesStart: false });
  const client = await open();
  const all = runAll(client, ['slow 5', 'hang', 'print 1']);
  await until(() => accepted === 1, 'the offer is accepted');
  const { agents } = kit;
  const request = agents.request.bind(agents);
  agents.request = async (host, asked) => {
    if (asked.t === 'propose') await pause(1_000);
    return request(host, asked);
  };
  const { members, log } = agents.groups.get(client.session)!;
  agents.kill(members.get(log.executor)!.host);
  assert.equal(await all, ['ok', 'error', 'aborted']);
});

test.run();
