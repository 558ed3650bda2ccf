// time-limit: 1200 s
// JAX and Transformers beside a neighbour. pretend-libraries.real runs this file.
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { assertFreedFromTraceback } from './freed-arrays.ts';
import { Lab } from './lab.ts';
import { IS_PRETEND, onPretend } from './one-host.ts';
import { LIBRARIES, setMachine } from './pretend-machine.ts';

const test = suite('other libraries');
const JAX = `import jax, numpy
def put(mb): return jax.device_put(numpy.zeros(mb << 20, 'u1')).block_until_ready()`;
const MODEL = `from transformers import AutoModelForCausalLM
model = AutoModelForCausalLM.from_pretrained(
    '${join(LIBRARIES, 'distilgpt2')}', device_map='auto', use_kernels=False)
print('devices', {each.device.type for each in model.parameters()})`;
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=2s']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

onPretend(test, 'JAX gets the memory of an idle notebook, and survives parking', async () => {
  const ann = await lab.notebook(7_000);
  const bob = await lab.notebook();
  await bob.printed(`${JAX}\nsmall = jax.device_put(numpy.arange(4))`);
  assert.match(await bob.printed('print(put(600).device)'), /^cuda:0$/m);
  await lab.untilState(ann, 'parked');
  await ann.printed('tiny.malloc(500)');
  await lab.untilState(bob, 'parked');
  assert.match(await bob.printed('print(numpy.asarray(small), small.device)'), '[0 1 2 3] cuda:0');
});

onPretend(test, 'JAX arrays held by a traceback are freed for a neighbour', () =>
  assertFreedFromTraceback(lab, JAX, 'ArrayImpl'),
);

onPretend(
  test,
  'device_map="auto" leaves only a running cell\'s memory alone, and says so',
  async () => {
    const ann = await lab.notebook(7_150);
    assert.match(await (await lab.notebook()).printed(MODEL), "devices {'cuda'}");
    await lab.untilState(ann, 'parked');
    await lab.clear();

    const cy = await lab.notebook();
    await cy.printed('import torch; torch.empty(1, device="cuda");');
    await lab.train(await lab.notebook(), 'tiny.load(7_300)');
    assert.match(
      await cy.printed(MODEL),
      /went to the CPU .* could not give up 7.5 GB .* %%gpus 1/,
    );
  },
);

test.run();

const picky = suite('a driver that cannot restore exportable memory');

onPretend(picky, 'only a process with exportable memory is excluded from parking', async () => {
  setMachine({ loses_exportable: 1 });
  lab = await Lab.up();
  try {
    const { stdout } = await lab.host.system.nbos(['status']);
    assert.match(stdout, /parking works, except for JAX.*the driver did not restore it/);
    const ann = await lab.notebook(100);
    const bob = await lab.notebook();
    await bob.printed(`${JAX}\nsmall = jax.device_put(numpy.arange(4))`);
    await (await lab.notebook()).printed('%%gpus 1\npass');
    await lab.untilState(ann, 'parked');
    await lab.untilState(bob, undefined);
    const cell = lab.start(bob, 'print(numpy.asarray(small), small.device)');
    await cell.done;
    assert.match(textOf(cell.outputs), '[0 1 2 3] cuda:0');
    assert.not.match(textOf(cell.outputs), 'could not be restored');
  } finally {
    setMachine({ loses_exportable: 0 });
    await lab.stop();
  }
});

picky.run();
