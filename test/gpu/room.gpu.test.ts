// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Lab } from './lab.ts';
import { IS_PRETEND, onPretend } from './one-host.ts';

const test = suite('asking for room');
const TORCH =
  "import torch; mb = lambda n: len(torch.empty(n << 20, dtype=torch.uint8, device='cuda')) >> 20";
const SCRIPT = `${TORCH}; print(mb(6000))`;
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=1h']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

onPretend(test, 'an idle neighbour gives way only for an allocation that would fail', async () => {
  const bob = await lab.notebook(3_000);
  const ann = await lab.notebook();
  assert.is(await ann.printed(`${TORCH}\nprint(mb(3000), mb(4000))`), '3000 4000');
  assert.match(await ann.failure('mb(9000)'), 'OutOfMemoryError');
  assert.not.match(await lab.journal(), 'parked"');
  assert.is(await ann.printed('print(mb(6000))'), '6000');
  await lab.untilState(bob, 'parked');
  const stop = await lab.train(bob);
  assert.match(await ann.failure('mb(6001)'), /OutOfMemoryError.*on a GPU that it shared/s);
  await stop();
});

onPretend(test, "a cell's script and a job get room too", async () => {
  const bob = await lab.notebook(3_000);
  const ann = await lab.notebook();
  assert.is(await ann.printed(`import sys\n!{sys.executable} -c "${SCRIPT}"`), '6000');
  await lab.untilState(bob, 'parked');
  await bob.printed('tiny.step()');
  // A container does not see the test's own directory.
  const cwd = await ann.printed('import os; print(os.getcwd())');
  const words = ['run', '--cwd', cwd, '--', 'python3', '-c', SCRIPT];
  const job = await lab.host.system.nbos(words, 150_000);
  assert.match(job.stdout, /^6000$/m, job.stdout + job.stderr);
});

onPretend(test, 'a script starts CUDA on a GPU that an idle neighbour has filled', async () => {
  const ann = await lab.notebook(10);
  const bob = await lab.notebook(7_250);
  assert.is(await ann.printed(`import sys\n!{sys.executable} -c "${TORCH}; print(mb(10))"`), '10');
  await lab.untilState(bob, 'parked');
});

onPretend(test, 'so does a cell that began before the neighbour filled it', async () => {
  // This notebook shows the host the size of a CUDA context.
  await lab.notebook(10);
  const ann = await lab.notebook();
  const cell = lab.start(
    ann,
    `${TORCH}; import os, time
print('reading data', flush=True)
while not os.path.exists('filled'): time.sleep(0.05)
os.remove('filled'); mb(10)`,
  );
  await lab.untilShown(cell, /reading data/);
  const bob = await lab.notebook(7_250);
  await bob.printed("%%gpus 0\nopen('filled', 'w').close()");
  const reply = await cell.done;
  assert.is(reply['status'], 'ok', String(reply['evalue']));
});

test.run();

const two = suite('a second GPU');

onPretend(two, 'a cell that wants one is told of %gpus 2, once', async () => {
  lab = await Lab.up(2);
  try {
    const ann = await lab.notebook();
    assert.not.match(await ann.failure('tiny.step(); 1 / 0'), '%gpus');
    const code = "import torch; torch.empty(1, device='cuda:1')";
    assert.match(await ann.failure(code), /one of the 2 GPUs of its host.*%gpus 2/);
    assert.not.match(await ann.failure(code), '%gpus');
    const bob = await lab.notebook();
    assert.match(await bob.printed("tiny.step(); dict(device_map='auto');"), /the CPU.*%gpus 2/);
  } finally {
    await lab.stop();
  }
});

two.run();
