// time-limit: 900 s
import { userInfo } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { UserUsage } from '../../live/protocol/api/admin-types.ts';
import { textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { IS_PRETEND, type Notebook, onPretend } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

const test = suite('one shared GPU');
let lab: Lab;

/** With a time slice of an hour, a cell that ends beside a training has run at the same time. */
const OPTIONS = ['timeSliceMs=1h', 'gpuCheckMs=200', 'gpuChecks=1', 'gpuLookMs=500'];

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, OPTIONS);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

async function statesOf(...notebooks: Notebook[]): Promise<unknown[]> {
  return Promise.all(notebooks.map(async (each) => (await lab.kept(each))?.state));
}

onPretend(
  test,
  'a cell that never starts CUDA is not charged, and does not block other notebooks',
  async () => {
    const hours = async () => (await lab.host.system.json<UserUsage[]>('/nbos/users'))[0]!.gpuHours;
    const ann = await lab.notebook();
    await lab.untilShown(lab.start(ann, '!echo begun; sleep 3600'), /begun/);
    assert.is((await hours()).used, 0);
    // The cell that starts CUDA may end before the next reading of nvidia-smi shows that.
    const stop = await lab.train(await lab.notebook(7_000));
    await lab.until('the training is charged', async () => (await hours()).used > 0);
    await stop();
    await lab.interrupt(ann);
  },
);

onPretend(test, 'small models run at once, and the status shows their memory', async () => {
  const ann = await lab.notebook(100);
  const stop = await lab.train(ann);
  const bob = await lab.notebook(610);
  await lab.until('Bob is idle', async () => (await lab.memory())?.idleMb === 1_024);
  assert.equal(await lab.memory(), { totalMb: 8_192, runningMb: 514, idleMb: 1_024, outsideMb: 0 });
  const { stdout } = await lab.host.system.nbos(['status']);
  assert.match(
    stdout,
    /^h1:0 +1.5 of 8.0 GB +admin .* 0.5 GB +running for .*\n.* 1.0 GB +idle, GPU last used/m,
  );
  const metrics = await (await lab.host.system.fetch('/metrics')).text();
  assert.match(metrics, `nbos_gpu_memory_bytes{host="h1",gpu="0",state="idle"} ${2 ** 30}`);
  await stop();
  assert.equal(await statesOf(ann, bob), ['resident', 'resident']);
  assert.not.match(await lab.journal(), 'parked"');
});

onPretend(
  test,
  'only the notebook that has idled longest is parked, and only for memory',
  async () => {
    const ann = await lab.notebook(2_500);
    const bob = await lab.notebook(2_500);
    const cy = await lab.notebook();
    await cy.printed('%%gpus 0.4\nmodel = tiny.load(2500)');
    assert.is((await lab.kept(ann))?.state, 'parked');
    const metrics = await (await lab.host.system.fetch('/metrics')).text();
    assert.match(metrics, /^nbos_kernels_parked 1$/m);
    assert.match(metrics, new RegExp(`^nbos_gpu_parked_bytes ${2_914 * 2 ** 20}$`, 'm'));
    assert.match(metrics, /^nbos_parkings_total 1$/m);
    await bob.printed('tiny.step()');
    await ann.printed('tiny.step()');
    await lab.untilState(ann, 'resident');
    assert.equal(await statesOf(bob, cy), ['resident', 'parked']);
  },
);

onPretend(
  test,
  'a cell that does not fit is told the memory sizes, and non-GPU cells do not wait',
  async () => {
    const bob = await lab.notebook(3_000);
    await bob.printed('%load_ext autoreload\n%autoreload 2');
    const ann = await lab.notebook();
    await ann.printed('%%gpus 1\nmodel = tiny.load(6000)');
    const stop = await lab.train(ann);
    for (const chore of ['1 + 1', '!ls', '%pip --version', '!nvidia-smi --query-gpu=name'])
      await bob.printed(chore);
    const cell = lab.start(bob, 'tiny.step()');
    await lab.untilShown(
      cell,
      /It needs 3\.\d GB of GPU memory, and others leave it 1\.\d GB of 8.0 GB/,
    );
    await stop();
    assert.is((await cell.done)['status'], 'ok');
  },
);

onPretend(
  test,
  'an out-of-memory error caused by sharing says so, and the rerun gets the memory',
  async () => {
    const ann = await lab.notebook(3_000);
    const bob = await lab.notebook();
    await bob.printed('runs = 0');
    const code = 'runs += 1; model = tiny.load(6000); print(runs)';
    assert.match(await bob.failure(code), 'it shared. Others had used or reserved 3.3 GB');
    assert.is(await bob.printed(code), '2');
    await lab.untilState(ann, 'parked');
    assert.not.match(await bob.failure(code), 'shared', 'this error is its own');
  },
);

onPretend(test, 'a tensor that is larger than the GPU is not blamed on neighbours', async () => {
  await lab.notebook(500);
  const bob = await lab.notebook();
  const error = await bob.failure("import torch; torch.empty(10 << 30, device='cuda')");
  assert.match(error, 'out of memory');
  assert.not.match(error, 'on a GPU that it shared');
});

onPretend(
  test,
  'a kernel restart resets its known memory need, so a small cell parks no neighbour',
  async () => {
    const bob = await lab.notebook(7_000);
    await lab.host.system.json(`/api/kernels/${bob.id}/restart`, { method: 'POST' });
    const ann = await lab.notebook(1_000);
    await bob.printed('import tiny; model = tiny.load(10)');
    assert.equal(await statesOf(ann), ['resident']);
    assert.not.match(await lab.journal(), /"session-reset".*"parkings":[1-9]/s);
  },
);

onPretend(
  test,
  'rerunning a failed cell parks idle neighbours, and unrelated errors do not blame the GPU',
  async () => {
    const ann = await lab.notebook(3_000);
    const bob = await lab.notebook(10);
    assert.not.match(
      await bob.failure("tiny.step(); raise OSError('429 RESOURCE_EXHAUSTED')"),
      'GPU',
    );
    const code =
      "try: tiny.load(5000)\nexcept RuntimeError: raise ValueError('no model') from None";
    await bob.failure(code);
    assert.equal(await statesOf(ann), ['resident']);
    await bob.printed(code);
    await lab.untilState(ann, 'parked');
  },
);

onPretend(
  test,
  'the PyTorch cache of an idle notebook is emptied for a neighbour, and can grow again',
  async () => {
    const step =
      "len([torch.empty(500 << 20, dtype=torch.uint8, device='cuda') for _ in range(12)])";
    const ann = await lab.notebook();
    await ann.printed(`import torch; ${step}`);
    await lab.until('its cache is known', async () => (await lab.kept(ann))?.cacheMb === 6_000);
    const bob = await lab.notebook();
    await bob.printed('%%gpus 0.5\nmodel = tiny.load(3000)');
    await lab.until('it is emptied', async () => (await lab.kept(ann))?.keptMb === 414);
    assert.equal(await statesOf(ann), ['resident']);
    await ann.printed(step);
    await lab.untilState(bob, 'parked');
  },
);

onPretend(
  test,
  'a finished script holds no GPU memory, although its cell is still running',
  async () => {
    const ann = await lab.notebook();
    const script = `import tiny; tiny.load(7000); tiny.train_until('measured')`;
    lab.start(ann, `import sys\n!{sys.executable} -c "${script}"; sleep 3600`);
    await lab.until('it is measured', async () => (await lab.kept(ann))?.keptMb === 7_414);
    await (await lab.notebook()).printed("%%gpus 0\nopen('measured', 'w').close()");
    await lab.untilState(ann, undefined);
    await lab.notebook(7_000);
    await lab.interrupt(ann);
  },
);

onPretend(
  test,
  'a job shares unless it asks for a GPU, and says if sharing made it fail',
  async () => {
    const job = (mb: number, ...flags: string[]) =>
      lab.host.system.nbos([
        'run',
        '--cwd',
        '.',
        ...flags,
        '--',
        'python',
        '-c',
        `import tiny; tiny.load(${mb})`,
      ]);
    const ann = await lab.notebook(3_000);
    const stop = await lab.train(ann);
    assert.is((await job(100)).status, 0);
    assert.match(
      (await job(6_000)).stderr,
      /this job ran out of memory on a GPU that it shared.*--gpus 1/,
    );
    await stop();
    assert.is((await job(6_000, '--gpus', '1')).status, 0);
  },
);

onPretend(test, "PyTorch cannot take a running cell's fraction, until that cell ends", async () => {
  const stop = await lab.train(await lab.notebook(), '%%gpus 0.5');
  const cell = lab.start(
    await lab.notebook(),
    `import time, torch
while True:
    try: torch.empty(5000 << 20, dtype=torch.uint8, device='cuda'); break
    except torch.OutOfMemoryError: print('capped', flush=True); time.sleep(0.5)`,
  );
  await lab.untilShown(cell, /capped/);
  await stop();
  assert.is((await cell.done)['status'], 'ok', textOf(cell.outputs));
});

onPretend(test, 'six fractions train side by side, each counted by its own memory', async () => {
  const stops = [];
  for (let at = 0; at < 6; at++) {
    const notebook = await lab.notebook();
    await notebook.printed('%%gpus 0.125\nmodel = tiny.load(50)');
    stops.push(await lab.train(notebook, '%%gpus 0.125'));
    assert.ok((await lab.until('it is measured', () => lab.kept(notebook))).keptMb < 600);
  }
  for (const stop of stops) await stop();
});

onPretend(test, 'a notebook can ask for the whole GPU', async () => {
  const ann = await lab.notebook(100);
  const bob = await lab.notebook(100);
  const { content } = await ann.client.ask('control', 'nbos_notebook_request', { wholeGpus: true });
  assert.is((content['gpus'] as { isWhole: boolean }).isWhole, true);
  const stop = await lab.train(ann);
  await lab.untilState(bob, 'parked');
  const cell = lab.start(bob, 'tiny.step()');
  await lab.untilShown(cell, /has asked for the whole GPU/);
  await stop();
  assert.is((await cell.done)['status'], 'ok');
});

onPretend(test, 'an outside program only reduces the free memory', async () => {
  const ann = await lab.notebook(100);
  await lab.besideOutsider(2_000, async () => {
    await lab.untilLogged('"cause":"foreign"');
    const row = new RegExp(`${userInfo().username} +python[\\d.]* \\(pid \\d+\\) +2.4 GB +outside`);
    const status = async () => (await lab.host.system.nbos(['status'])).stdout;
    await lab.until('it has an owner and a name', async () => row.test(await status()));
    await lab.notebook(100);
    await ann.printed('tiny.step()');
  });
});

onPretend(test, 'processes work on while nvidia-smi fails', async () => {
  const ann = await lab.notebook(100);
  const bob = await lab.notebook(100);
  setMachine({ mismatch: 1 });
  await lab.untilLogged('version mismatch');
  await lab.until('the bar is gone', async () => (await lab.memory()) === undefined);
  await lab.untilState(bob, 'stuck');
  const stop = await lab.train(ann);
  await bob.printed('tiny.step(1000)');
  await stop();
  await bob.printed('tiny.step()');
});

for (const [setting, why] of [
  ['exclusive', /exclusive compute mode/],
  ['hides_memory', /does not report the memory of each process/],
] as const)
  onPretend(test, `a GPU is lent whole, and says why: ${setting}`, async () => {
    setMachine({ [setting]: 1 });
    const ann = await lab.notebook();
    await ann.printed('model = tiny.load(100)');
    await lab.until('it is known', async () => why.test((await lab.memory())?.whyWhole ?? ''));
    const stop = await lab.train(ann);
    const cell = lab.start(await lab.notebook(), 'model = tiny.load(100)');
    await lab.untilShown(cell, why);
    await stop();
    assert.is((await cell.done)['status'], 'ok');
    await lab.untilState(ann, 'parked');
    setMachine({ [setting]: 0 });
    await lab.until('it is shared again', async () => (await lab.memory())?.whyWhole === undefined);
    const stopAgain = await lab.train(ann);
    await (await lab.notebook()).printed('model = tiny.load(100)');
    await stopAgain();
  });

test.run();
