import * as assert from 'uvu/assert';
import { fairPolicy } from '../../../../core/policies/fair.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import {
  startsWithoutGpus,
  TAKE_GPUS_MODES,
} from '../../../../live/gateway/control/cells/on-demand-gpus.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  startKit,
  stopKit,
  until,
} from './control-plane-kit.ts';

/** Cells start without GPUs. The fake agents ask for some if a cell `reaches N cards`. */
const test = virtualSuite();
const SITE: KitOptions = { hosts: 1, config: { replicas: 1 }, takeGpus: 'when-needed' };
const GPU = 'reaches 1 cards\n';
let kit: Kit;
/** The status and the GPUs of each cell, as the scheduler reports them. */
let ended: string[];

test.after.each(() => {
  kit.controlPlane.loop.core.check();
  stopKit(kit);
});

function start(options: KitOptions = {}): void {
  ended = [];
  const witness: KitOptions['witness'] = () => ({
    observers: [
      (_, effects) => {
        for (const each of effects)
          if (each.kind === 'reply')
            ended.push(`${each.status} ${each.execution.need.gpuMillis / 1000}`);
      },
    ],
  });
  kit = startKit({ ...SITE, witness, ...options });
}

async function notebook() {
  const id = await create(kit);
  return { id, client: new Client(`s${id}`).attach(kit.controlPlane, id) };
}

const allocated = (): number => kit.controlPlane.loop.core.state.totals.allocatedGpuMillis / 1000;

async function hanging(code: string) {
  const { id, client } = await notebook();
  const cell = client.run(`${code}hang`);
  await until(() => kit.agents.begun.has(cell), 'the cell runs');
  return id;
}

for (const policy of [notebookosPolicy, fairPolicy])
  test(`${policy.name}: Run All reports each cell once, with the GPUs that it needed`, async () => {
    start({ policy });
    const { client } = await notebook();
    const codes = ['a', GPU, '%%gpus 1\nb', '%gpus 2\nc', GPU, `%gpus 0.5\n${GPU}`, 'd'];
    const cells = codes.map((code) => client.run(code));
    for (const [at, cell] of cells.entries())
      assert.is((await client.reply(cell))['execution_count'], at + 1);
    await client.reply(client.run('e', {}, { user_expressions: { a: 'model()' } }));
    assert.equal(
      ended,
      [0, 1, 1, 0, 2, 0.5, 0, 0.5].map((gpus) => `completed ${gpus}`),
    );
  });

test('a plain cell passes a full host, and a waiting one says why it takes a GPU', async () => {
  start();
  const holder = await hanging('%%gpus 2\n');
  const { id, client } = await notebook();
  assert.is((await client.reply(client.run('plain')))['status'], 'ok');
  const kernel = kit.controlPlane.table.get(id)!;
  kit.controlPlane.lifecycle.step(kernel, { kind: 'sleep-asked', force: false });
  await until(() => kernel.servingReplica() === undefined, 'the kernel hibernates');
  const cell = client.run(GPU, { cellId: 'a' });
  const notices = () =>
    JSON.stringify(['display_data', 'update_display_data'].map((t) => client.of(cell, t).at(-1)));
  await until(() => notices().includes('takes a GPU, because'), 'the reason is shown');
  kit.agents.end(holder);
  assert.is((await client.reply(cell))['status'], 'ok');
  assert.match(JSON.stringify(client.of(cell, 'update_display_data').at(-1)), 'woke from');
});

test('under fair, a long cell without a GPU is never suspended', async () => {
  start({ policy: fairPolicy, config: { replicas: 1, timeSliceMs: 100 } });
  const plain = await hanging('');
  const holder = await hanging('%%gpus 2 background\n');
  await hanging('%%gpus 2\n');
  const isSuspended = (id: string) => kit.agents.groups.get(id)!.run!.isSuspended === true;
  assert.equal([plain, holder].map(isSuspended), [false, true]);
});

test('a quota refuses only the cells that need GPUs', async () => {
  start();
  const { client } = await notebook();
  kit.controlPlane.quotas.set('ann', { gpus: 0.5 });
  assert.is((await client.reply(client.run('plain')))['status'], 'ok');
  assert.match(String((await client.reply(client.run(GPU)))['evalue']), 'needs a GPU, because');
});

test('the next gateway allocates GPUs only to the running cells that have some', async () => {
  start();
  await hanging('');
  await hanging(GPU);
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, SITE);
  kit.agents.connect(kit.controlPlane);
  await kit.controlPlane.recovery.done;
  await until(() => kit.controlPlane.loop.core.state.totals.running === 2, 'both are adopted');
  assert.is(allocated(), 1);
});

test('an interrupt that crosses the request for GPUs is not lost', async () => {
  start();
  const { id, client } = await notebook();
  kit.agents.beforeYield = () => void kit.controlPlane.kernels.interrupt(id);
  const cell = client.run(GPU);
  assert.is.not((await client.reply(cell))['status'], 'ok');
  assert.not.ok(kit.agents.begun.has(cell));
});

test('whole GPUs are taken once the process is ready', async () => {
  start();
  const { client } = await notebook();
  const heldWhilePreparing: number[] = [];
  kit.agents.beforeYield = () => void heldWhilePreparing.push(allocated());
  await client.reply(client.run('%%gpus 2\na'));
  assert.equal(heldWhilePreparing, [0]);
  assert.equal(ended, ['completed 2']);
});

test('startsWithoutGpus under auto leaves simulated GPUs alone', async () => {
  start({ hosts: 2 });
  const { id } = await notebook();
  const hello = kit.controlPlane.hosts.get(kit.controlPlane.table.get(id)!.servingReplica()!.host)!
    .hello!;
  const simulated = { ...hello, hasSimulatedGpus: true };
  assert.equal(
    TAKE_GPUS_MODES.filter((each) => startsWithoutGpus(each, simulated)),
    ['when-needed'],
  );
});

test.run();
