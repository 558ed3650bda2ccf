import * as assert from 'uvu/assert';
import { virtualSuite } from '../../../support/virtual-time.ts';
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
test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

async function open(gpus = '1'): Promise<Client> {
  const id = await create(kit, { KERNEL_GPUS: gpus });
  return new Client(id).attach(kit.controlPlane, id);
}

async function runAll(client: Client, codes: string[], field = 'status'): Promise<unknown[]> {
  const replies = await Promise.all(codes.map((code) => client.reply(client.run(code))));
  return replies.map((reply) => reply[field]);
}

test('cells run once and in order', async () => {
  kit = startKit();
  const client = await open();
  assert.equal(await runAll(client, ['slow 5', 'slow 5', 'slow 5'], 'execution_count'), [1, 2, 3]);
  assert.equal([...kit.agents.runs.values()], [1, 1, 1]);
  const parents = client.received.map(({ parent }) => parent).filter((id) => id !== '');
  assert.is(parents.filter((id, at) => id !== parents[at - 1]).length, 3);
});

test('a failure stops the queue, and a cell that did not run uses no execution count', async () => {
  kit = startKit();
  const client = await open();
  assert.equal(await runAll(client, ['slow 5', 'fail', 'print 1']), ['ok', 'error', 'aborted']);
  assert.equal(await runAll(client, ['print 1'], 'execution_count'), [3]);
});

test('an interrupt that misses a short cell stops the queue', async () => {
  kit = startKit();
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

for (const [what, options] of Object.entries({
  GPUs: ONE_HOST,
  quota: { limits: { gpusPerUser: 2 } },
}))
  test(`a cell that waits for ${what} is not overtaken by the rest of a Run All`, async () => {
    kit = startKit(options);
    const [first, second] = [await open('0'), await open('0')];
    const code = '# nbos: gpus=2\nslow 20';
    const all = runAll(first, [code, code, code, code]);
    await pause(10);
    assert.equal(await runAll(second, [code]), ['ok']);
    assert.is([...kit.agents.runs.keys()][1], `${second.session} 0`);
    await all;
  });

test('a cell on a host that was given up is aborted, with those behind it', async () => {
  kit = startKit();
  const client = await open();
  const { agents } = kit;
  const all = runAll(client, ['slow 5', 'hang', 'print 1']);
  await until(() => agents.runs.size === 2, 'the second cell runs');
  const { members, log } = agents.groups.get(client.session)!;
  agents.kill(members.get(log.executor)!.host);
  assert.equal(await all, ['ok', 'error', 'aborted']);
});

test('a cell runs once if a host of 0.3.0 starts it for the previous gateway', async () => {
  kit = startKit();
  const { agents } = kit;
  const apply = agents.apply.bind(agents);
  agents.apply = (kernel, entry, ...rest) => {
    const start = agents.groups.get(kernel)?.log.running?.start;
    apply(kernel, entry, ...rest);
    if (entry.type === 'end' && start?.count === 1)
      apply(kernel, { ...start, cell: start.cell + 1, attempt: start.attempt + 1, count: 2 });
  };
  const codes = ['slow 5', 'slow 5', 'slow 5'];
  assert.equal(await runAll(await open(), codes, 'execution_count'), [1, 2, 3]);
  assert.equal([...agents.runs.values()], [1, 1, 1]);
});

test.run();
