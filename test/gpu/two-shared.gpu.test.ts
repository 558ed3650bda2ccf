// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { CELL_MS, GPUS, IS_PRETEND, onPretend, PID } from './one-host.ts';

const test = suite('two shared GPUs');
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    // The scheduler moves a notebook sooner if a new process is cheap.
    lab = await Lab.up(2, ['timeSliceMs=1h', 'rebuildMs=100', 'processEndMs=100']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

onPretend(test, 'Run All begins on the largest GPU, and stays in its process', async () => {
  const ann = await lab.notebook();
  const pids = await Promise.all([1, 2, 3, 4].map(() => ann.printed(`tiny.load(300); ${PID}`)));
  assert.is(new Set(pids).size, 1);
  const { cards } = await lab.until('it is measured', () => lab.kept(ann));
  assert.is(GPUS[cards[0]!]!.memoryMb, Math.max(...GPUS.map(({ memoryMb }) => memoryMb)));
});

onPretend(
  test,
  'an idle notebook moves off the GPU of a long cell, unless it would lose a variable',
  async () => {
    const holder = await lab.host.hold();
    const ann = await lab.notebook(10);
    const bob = await lab.notebook(10);
    await ann.printed('saved = 7');
    await bob.printed('begun = (n for n in range(3)); next(begun)');
    const { cards } = (await lab.kept(ann))!;
    const stop = await lab.train(await lab.notebook(10));
    await holder.end();
    const hasLeft = async () => (await lab.journal()).includes('"gpu-vacated"');
    await lab.host.system.until('Ann leaves', hasLeft, CELL_MS);
    assert.is(await ann.printed('tiny.step(); print(saved)'), '7');
    assert.not.equal((await lab.until('she is back', () => lab.kept(ann))).cards, cards);
    assert.is(await bob.printed('tiny.step(); print(next(begun))'), '1');
    assert.equal((await lab.kept(bob))?.cards, cards);
    await stop();
  },
);

onPretend(test, 'after a cell with two GPUs, an ordinary cell suspends nobody', async () => {
  const cat = await lab.notebook();
  await cat.printed('%%gpus 2\ntiny.step(); saved = 7');
  const stops = [await lab.train(await lab.notebook(10)), await lab.train(await lab.notebook(10))];
  // With a time slice of an hour, a cell that ends beside the trainings has shared a GPU.
  const shown = await cat.printed(`tiny.step(); print(saved); ${PID}`);
  assert.match(shown, /^7\n/);
  assert.is(await cat.printed(`tiny.step(); print(saved); ${PID}`), shown);
  for (const stop of stops) await stop();
});

onPretend(test, 'a process restarts for two GPUs before its cell takes them', async () => {
  const cat = await lab.notebook(10);
  const pid = await cat.printed(`saved = 7; ${PID}`);
  const stop = await lab.train(await lab.notebook(10));
  const cell = lab.start(cat, `%%gpus 2\ntiny.step(); print('saved', saved); ${PID}`);
  // The training keeps its GPU for an hour, so the cell cannot have both.
  await lab.untilState(cat, undefined);
  await lab.untilShown(cell, /waiting/);
  await stop();
  assert.is((await cell.done)['status'], 'ok');
  assert.match(textOf(cell.outputs), 'saved 7');
  assert.not.match(textOf(cell.outputs), `\n${pid}\n`);
});

test.run();
