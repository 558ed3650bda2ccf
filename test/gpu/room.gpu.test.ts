// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { IS_PRETEND, onPretend, PID } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

const test = suite('asking for room');
const TORCH =
  "import torch; mb = lambda n: len(torch.empty(n << 20, dtype=torch.uint8, device='cuda')) >> 20";
const SCRIPT = `${TORCH}; print(mb(6000))`;
const CONTEXT_MB = 414;
const WAITS = /waiting .* for GPU memory that other cells hold/;
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=1h']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

onPretend(
  test,
  'an idle neighbour is parked only for an allocation that would otherwise fail',
  async () => {
    const bob = await lab.notebook(3_000);
    const ann = await lab.notebook();
    assert.is(await ann.printed(`${TORCH}\nprint(mb(3000), mb(3800))`), '3000 3800');
    assert.match(await ann.failure('mb(9000)'), 'OutOfMemoryError');
    assert.not.match(await lab.journal(), 'parked"');
    assert.is(await ann.printed('print(mb(6000))'), '6000');
    await lab.until('it is counted', async () => (await lab.journal()).includes('"parkings":1'));
    await lab.untilState(bob, 'parked');
  },
);

onPretend(
  test,
  'an allocation beside a training waits with one notice, and can be interrupted',
  async () => {
    const bob = await lab.notebook(3_000);
    const ann = await lab.notebook();
    await ann.printed(`${TORCH}; mb(1)`);
    const stop = await lab.train(bob);
    assert.not.match(await ann.failure('mb(9000)'), 'NotebookOS');
    const interrupted = lab.start(ann, 'mb(6000)');
    await lab.untilShown(interrupted, WAITS);
    await lab.interrupt(ann);
    assert.is((await interrupted.done)['status'], 'error');
    assert.not.match(textOf(interrupted.outputs), 'Run it again');
    // PyTorch sometimes drops the interrupt, and raises its own error.
    const dropped = lab.start(
      ann,
      "try: mb(6000); print()\nfinally: raise torch.OutOfMemoryError('CUDA out of memory')",
    );
    await lab.untilShown(dropped, WAITS);
    await lab.interrupt(ann);
    await dropped.done;
    assert.not.match(textOf(dropped.outputs), 'Run it again');
    // JAX allocates again before Python sees the interrupt.
    const retried = lab.start(ann, 'try: mb(6000); print()\nfinally: mb(6000)');
    await lab.untilShown(retried, WAITS);
    await lab.interrupt(ann);
    assert.is((await retried.done)['status'], 'error');
    assert.is(await ann.printed('print(mb(1))'), '1');
    const cell = lab.start(ann, 'print(mb(6000))');
    await lab.untilShown(cell, WAITS);
    await stop();
    assert.is((await cell.done)['status'], 'ok');
    assert.match(textOf(cell.outputs), /waited [0-9]+.* for GPU memory/);
  },
);

onPretend(
  test,
  'of two growing cells that cannot both fit, one is parked and both finish',
  async () => {
    const notebooks = [await lab.notebook(), await lab.notebook()];
    const cells = notebooks.map((each, at) =>
      lab.start(
        each,
        `${TORCH}; import os, time
mark = torch.full((4,), ${at}).cuda(); tiny.load(3000); open('half ${at}', 'w').close()
while not os.path.exists('half ${1 - at}'): time.sleep(0.05)
print(mb(3000), mark.cpu().tolist())`,
      ),
    );
    for (const [at, cell] of cells.entries()) {
      assert.is((await cell.done)['status'], 'ok', textOf(cell.outputs));
      assert.match(textOf(cell.outputs), `3000 [${at}, ${at}, ${at}, ${at}]`);
    }
  },
);

onPretend(test, 'a slow restore from RAM shows a notice in the cell', async () => {
  const ann = await lab.notebook(3_000);
  await (await lab.notebook()).printed('%%gpus 1\npass');
  await lab.untilState(ann, 'parked');
  setMachine({ park_mb_per_s: 1 });
  const cell = lab.start(ann, 'tiny.step()');
  try {
    await lab.untilShown(cell, /coming back from RAM/);
  } finally {
    setMachine({ park_mb_per_s: 20_000 });
  }
  assert.is((await cell.done)['status'], 'ok');
});

onPretend(
  test,
  'idle neighbours are also parked for the allocations of scripts and jobs',
  async () => {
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
  },
);

onPretend(test, 'a script starts CUDA on a GPU that an idle neighbour has filled', async () => {
  const ann = await lab.notebook(10);
  const bob = await lab.notebook(7_250);
  assert.is(await ann.printed(`import sys\n!{sys.executable} -c "${TORCH}; print(mb(10))"`), '10');
  await lab.untilState(bob, 'parked');
});

onPretend(
  test,
  'a running cell starts CUDA on a GPU that a neighbour has filled since the cell began',
  async () => {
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
  },
);

onPretend(
  test,
  'a failed allocation parks a neighbour although the driver shows enough free memory',
  async () => {
    const bob = await lab.notebook(3_000);
    const ann = await lab.notebook(10);
    setMachine({ unusable_mb: 100 });
    // This leaves 50 MB by the driver's figure.
    await ann.printed(`tiny.malloc(${8_192 - 3_010 - 2 * CONTEXT_MB - 50})`);
    await lab.untilState(bob, 'parked');
  },
);

onPretend(
  test,
  'an idle neighbour is parked to keep spare memory free beside a running cell',
  async () => {
    const bob = await lab.notebook(3_000);
    const ann = await lab.notebook();
    const stop = await lab.train(ann, `tiny.load(${8_192 - 3_000 - 2 * CONTEXT_MB - 50})`);
    await lab.untilState(bob, 'parked');
    await stop();
  },
);

onPretend(
  test,
  'the PyTorch cache is emptied before parking, so the notebook resumes in less memory',
  async () => {
    const ann = await lab.notebook();
    await ann.printed(`${TORCH}\nweights = torch.arange(4).cuda(); mb(6000)`);
    await (await lab.notebook()).printed('%%gpus 1\npass');
    await lab.untilState(ann, 'parked');
    assert.ok((await lab.kept(ann))!.keptMb < 500);
    await lab.besideOutsider(3_000, async () => {
      assert.is(await ann.printed('print(weights.cpu().tolist())'), '[0, 1, 2, 3]');
      const note = /outside NotebookOS, process \d+ \(python\), holds 3.3 GB/;
      assert.match(await ann.failure('mb(6000)'), note);
      assert.match(await ann.printed('try: mb(6000)\nexcept torch.OutOfMemoryError: mb(10)'), note);
    });
  },
);

onPretend(
  test,
  'an out-of-memory error of a script is detected, but printed error text is not',
  async () => {
    const bob = await lab.notebook(3_000);
    const ann = await lab.notebook(10);
    const log = "'Traceback (most recent call last): CUDA out of memory'";
    await ann.printed('!false');
    assert.not.match(await ann.printed(`tiny.step(); print(${log})\n!echo ${log}`), 'NotebookOS');

    const script = `import sys, tiny
try: tiny.load(5000); print('finished')
except RuntimeError: sys.exit('RESOURCE_EXHAUSTED: Out of memory while trying to allocate')`;
    await ann.printed(`import sys; script = ${JSON.stringify(script)}`);
    // Behind a pipe, a failure counts only if the host has seen the program on the GPU.
    const program = "import tiny; tiny.load(500); tiny.train_until('seen'); tiny.load(5000)";
    const piped = lab.start(ann, `!{sys.executable} -c "${program}" 2>&1 | cat`);
    await lab.until('it is seen', async () => (await lab.memory())!.runningMb > 1_000);
    await (await lab.notebook()).printed("%%gpus 0\nopen('seen', 'w').close()");
    await piped.done;
    assert.match(textOf(piped.outputs), 'on a GPU that it shared');
    const cell = '!{sys.executable} -c "{script}"\n!true';
    assert.match(await ann.printed(cell), 'on a GPU that it shared');
    assert.match(await ann.printed(cell), 'finished');
    await lab.untilState(bob, 'parked');
  },
);

onPretend(test, 'two threads that wait for room together do not wait for each other', async () => {
  const serve = `${TORCH}; import contextlib, os, threading, time
tiny.load(2500); mb(1)
def serve():
    while not os.path.exists('go'): time.sleep(0.005)
    with contextlib.suppress(torch.OutOfMemoryError): open(f'got {mb(3000)}', 'w').close()
threading.Thread(target=serve).start()`;
  const notebooks = [await lab.notebook(), await lab.notebook()];
  const pids: string[] = [];
  for (const each of notebooks) pids.push(await each.printed(`${serve}\n${PID}`));
  await (await lab.notebook()).printed(`%%gpus 0
import os, time
open('go', 'w').close()
while not os.path.exists('got 3000'): time.sleep(0.05)`);
  for (const [at, each] of notebooks.entries()) assert.is(await each.printed(PID), pids[at]);
});

test.run();

const two = suite('a second GPU');

onPretend(
  two,
  'a cell that uses cuda:1 with one GPU gets a hint about cuda and %gpus 2',
  async () => {
    lab = await Lab.up(2);
    try {
      const ann = await lab.notebook();
      assert.not.match(await ann.failure('tiny.step(); 1 / 0'), '%gpus');
      const code = "import torch; torch.empty(1, device='cuda:1')";
      assert.match(await ann.failure(code), /one of the 2 GPUs of its host.*Write 'cuda'.*%gpus 2/);
      assert.not.match(await ann.failure(code), '%gpus');
      const bob = await lab.notebook();
      assert.not.match(await bob.printed("tiny.step(); dict(device_map='auto');"), '%gpus');
      const offloaded = `import sys, torch, types
sys.modules['accelerate'] = types.ModuleType('accelerate')
model = torch.nn.Identity(); model.hf_device_map = {'first': 0, 'second': 'cpu'}`;
      assert.match(await bob.printed(offloaded), /went to the CPU.*%gpus 2/);
    } finally {
      await lab.stop();
    }
  },
);

onPretend(
  two,
  'an out-of-memory error names the variable that prevents a move to another GPU',
  async () => {
    lab = await Lab.up(2);
    try {
      const ann = await lab.notebook(10);
      await ann.printed('begun = (n for n in range(3)); next(begun)');
      await lab.besideOutsider(3_000, async () => {
        assert.match(await ann.failure('tiny.malloc(6000)'), /would lose begun.*Delete that/);
        await ann.printed('del begun');
        await lab.until('it may move', async () => (await lab.kept(ann))?.canRestart);
        await ann.printed('tiny.malloc(6000)');
      });
    } finally {
      await lab.stop();
    }
  },
);

two.run();
