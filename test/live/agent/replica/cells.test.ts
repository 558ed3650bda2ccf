import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../../core/errors.ts';
import type { LoadProgress } from '../../../../live/agent/kernel/runtime.ts';
import { REPLICA_LIMITS } from '../../../../live/agent/replica/options.ts';
import { decisionOf, nextEpoch, notices, runCell, sound, started } from './driver.ts';
import { LARGE } from './fake-python.ts';
import { startOf, submitOf, World } from './world.ts';

test('a cell runs once and its state reaches every standby', async () => {
  const world = await started();
  const ended = await runCell(world, 0, 'x=5;print', 1);
  assert.is(ended?.type, 'end');
  assert.is((ended as { lastOutput: number }).lastOutput, 0);
  await world.run(1_000);
  for (const host of world.hosts) assert.equal([...host.python!.vars], [['x', 5]]);
  assert.is(notices(world, 'output').length, 1);
  await sound(world);
  await world.close();
});

test("a report tells the next gateway when the latest cell has ended, for the kernel's idle time", async () => {
  const world = await started();
  const { replica } = world.hosts[0]!;
  const start = { ...startOf(0, 1, nextEpoch(), 1), startedAt: 5_000 };
  void replica!.propose([submitOf(0, 'x=1'), start]);
  await world.run(20_000, () => decisionOf(world, 0) !== undefined);
  const { timings } = decisionOf(world, 0) as { timings: { runMs: number } };
  assert.ok(timings.runMs > 0);
  assert.is(replica!.report().activeAt, 5_000 + timings.runMs);
  await world.close();
});

test('cells move between hosts with their variables', async () => {
  const world = await started();
  for (let cell = 0; cell < 12; cell++)
    assert.is((await runCell(world, cell, 'x+=1', 1 + (cell % 3)))?.type, 'end');
  await world.run(1_000);
  for (const host of world.hosts) assert.equal([...host.python!.vars], [['x', 12]]);
  const first = world.hosts.map(({ python }) => python!.prioritized);
  assert.equal(first, [false, false, true], 'only the last executor comes before others');
  await sound(world);
  await world.close();
});

test('after heavy imports only the next standby loads, and the other when a cell needs it', async () => {
  const world = await started();
  const [, next, spare] = world.hosts;
  const loaded = (): unknown[] => [next, spare].map((host) => host!.python!.vars.get('x'));
  await runCell(world, 0, 'x=1;import 100', 1);
  await world.run(1_000);
  assert.equal(loaded(), [1, 1]);
  await runCell(world, 1, `x=2;import 3000;save;sleep 900;large=${LARGE}`, 1);
  spare!.blobs.clear();
  await world.run(1_000);
  assert.equal(loaded(), [2, 1]);
  assert.equal([spare!.replica!.position().process, spare!.blobs.size], ['ready', 1]);
  spare!.replica!.fault({ kind: 'kill-replica', kernel: 'k1', member: 3 });
  await world.run(1_000);
  assert.equal([...loaded(), spare!.replica!.position().process], [2, undefined, 'ready']);
  await runCell(world, 2, 'x+=1', 3);
  await runCell(world, 3, 'x+=1', 1);
  await world.run(1_000);
  assert.equal(loaded(), [4, 4], 'a process that has the imports stays in step');
  await sound(world);
  await world.close();
});

test('a process that dies ends its cell with an error, and the next sees what was committed', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1', 1);
  const aborted = await runCell(world, 1, 'x=2;die', 1);
  assert.is(aborted?.type, 'abort');
  assert.is((aborted as { entry: { reason: string } }).entry.reason, 'executor-died');
  assert.match((aborted as { entry: { message: string } }).entry.message, /signal 9.*Kept.* x\./);
  assert.is(notices(world, 'process-died').length, 1);
  assert.is((await runCell(world, 2, 'x+=10', 1))?.type, 'end');
  await world.run(1_000);
  for (const host of world.hosts) assert.equal([...host.python!.vars], [['x', 11]]);
  await sound(world);
  await world.close();
});

test('a former executor with live threads gets a new process with the committed variables', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1;thread', 1);
  const before = world.hosts[0]!.python;
  await runCell(world, 1, 'x+=1', 2);
  await world.run(1_000);
  assert.is.not(world.hosts[0]!.python, before);
  for (const host of world.hosts) assert.equal([...host.python!.vars], [['x', 2]]);
  await world.close();
});

test('changes between cells become entries, and each is told once', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1', 1);
  world.hosts[0]!.python!.vars.set('y', 7);
  await world.run(3_000);
  for (const host of world.hosts) assert.is(host.python!.vars.get('y'), 7);
  await runCell(world, 1, 'z=1', 2);
  await world.run(1_000);
  for (const host of world.hosts) assert.is(host.python!.vars.size, 3);
  await sound(world);
  await world.close();
});

test('a save inside a cell outlives the death of its process', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1;save;sleep 100;x=2;die', 1);
  await runCell(world, 1, 'y=1', 2);
  await world.run(1_000);
  for (const host of world.hosts) assert.is(host.python!.vars.get('x'), 1);
  await world.close();
});

for (const end of ['print', 'die'])
  test(`a small save right after a large save loses nothing of either: ${end}`, async () => {
    const world = await started();
    await runCell(world, 0, `x=${LARGE};y=1;save;x=2;save;sleep 100;${end}`, 1);
    await runCell(world, 1, 'print', 2);
    assert.equal(Object.fromEntries(world.hosts[1]!.python!.vars), { x: 2, y: 1 });
    await world.close();
  });

test('a yielded cell runs elsewhere, once', async () => {
  const world = await started();
  world.hosts[0]!.replica!.fault({ kind: 'yield-next', kernel: 'k1', times: 1 });
  const { replica } = world.hosts[0]!;
  await Promise.race([
    replica!.propose([submitOf(0, 'x=1'), startOf(0, 1, nextEpoch(), 1)]),
    world.run(5_000, () => notices(world, 'yielded').length > 0),
  ]);
  assert.ok(await world.run(5_000, () => notices(world, 'yielded').length === 3));
  replica!.propose([startOf(0, 2, nextEpoch(), 2)]).catch(assert.unreachable);
  assert.ok(await world.run(5_000, () => decisionOf(world, 0)?.type === 'end'));
  assert.equal(world.witness, ['cell-0']);
  await sound(world);
  await world.close();
});

test('a cell whose process died before the cell began runs elsewhere, once', async () => {
  const world = await started();
  const [first] = world.hosts;
  first!.python!.diesEarly = true;
  const cell = [submitOf(0, 'x=1'), startOf(0, 1, nextEpoch(), 1)];
  first!.replica!.propose(cell).catch(assert.unreachable);
  assert.ok(await world.run(5_000, () => notices(world, 'yielded').length === 3));
  assert.is(notices(world, 'process-died').length, 1);
  first!.replica!.propose([startOf(0, 2, nextEpoch(), 2)]).catch(assert.unreachable);
  assert.ok(await world.run(5_000, () => decisionOf(world, 0)?.type === 'end'));
  assert.equal(world.witness, ['cell-0']);
  await sound(world);
  await world.close();
});

test('devices are held while a cell runs; where they are not free, it is yielded', async () => {
  const world = await started();
  const [first] = world.hosts;
  const start = { ...startOf(0, 1, nextEpoch(), 1), devices: [1] };
  first!.replica!.propose([submitOf(0, 'sleep 200'), start]).catch(assert.unreachable);
  await world.run(100);
  assert.equal([...first!.held], [[0, [1]]]);
  await world.run(1_000);
  assert.is(first!.held.size, 0);
  first!.busy = true;
  const busy = { ...startOf(1, 2, nextEpoch(), 1), devices: [1] };
  first!.replica!.propose([submitOf(1, 'x=1'), busy]).catch(assert.unreachable);
  await world.run(1_000);
  assert.is(notices(world, 'yielded').length, 0);
  assert.ok(await world.run(4_000, () => notices(world, 'yielded').length === 3));
  first!.busy = false;
  const free = { ...startOf(1, 3, nextEpoch(), 1), devices: [1] };
  first!.replica!.propose([free]).catch(assert.unreachable);
  assert.ok(await world.run(4_000, () => decisionOf(world, 1)?.type === 'end'));
  await sound(world);
  await world.close();
});

test('the fail-next fault aborts the next cell only', async () => {
  const world = await started();
  world.hosts[0]!.replica!.fault({ kind: 'fail-next', kernel: 'k1' });
  assert.is((await runCell(world, 0, 'x=1;sleep 50', 1))?.type, 'abort');
  assert.is((await runCell(world, 1, 'x=2', 1))?.type, 'end');
  await sound(world);
  await world.close();
});

test('a restart empties the state, and aborts what was open', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1', 1);
  const { replica } = world.hosts[1]!;
  const entries = [submitOf(1, 'sleep 5000'), startOf(1, 2, nextEpoch(), 1), submitOf(2, 'x=3')];
  replica!.propose(entries).catch(assert.unreachable);
  await world.run(500);
  replica!.propose([{ v: 1, type: 'reset', epoch: nextEpoch() }]).catch(assert.unreachable);
  await world.run(2_000);
  for (const host of world.hosts) {
    assert.is(host.python!.vars.size, 0);
    assert.is(host.replica!.position().process, 'ready');
    assert.is(host.replica!.report().open.length, 0);
    assert.is(host.replica!.report().decided.length, 3);
  }
  assert.is((await runCell(world, 3, 'y=1', 2))?.type, 'end');
  await sound(world);
  await world.close();
});

test('an interrupt before the process is reached ends the cell', async () => {
  const world = await started();
  const [first] = world.hosts;
  first!.pythonOf.startMs = 5_000;
  first!.replica!.fault({ kind: 'kill-replica', kernel: 'k1', member: 1 });
  const ended = runCell(world, 0, 'x=1', 1, 3_000);
  world.after(500, () => void first!.replica!.interrupt());
  const decision = await ended;
  assert.is((decision as { entry: { reason: string } }).entry.reason, 'interrupted');
  assert.equal(world.witness, []);
  await world.close();
});

test('a variable whose loading crashes the process is skipped and reported', async () => {
  const world = await started();
  world.hosts[2]!.pythonOf.poison = new Set(['bad']);
  await runCell(world, 0, 'good=1;bad=2;other=3', 1);
  await world.run(10_000);
  assert.equal([...world.hosts[2]!.python!.vars.keys()].sort(), ['good', 'other']);
  assert.is(world.hosts[2]!.replica!.position().process, 'ready');
  const [told] = world.hosts[2]!.replica!.report().unreplicated;
  assert.is(told?.name, 'bad');
  assert.equal(world.hosts[2]!.python!.lost, ['bad']);
  await world.close();
});

/** The third host's processes take `loadMs` for each load, and say so of their progress. */
async function withSlowLoads(loadMs: number, progress: () => LoadProgress): Promise<World> {
  const world = await started();
  const host = world.hosts[2]!;
  host.pythonOf.applyMs = loadMs;
  host.makePython = (python) => Object.assign(python, { progress: async () => progress() });
  host.makePython(host.python!);
  await runCell(world, 0, 'model=42;other=1', 1);
  return world;
}

const { applyMs } = REPLICA_LIMITS;
const LOAD_MS = 2.5 * applyMs;
let cpuMs = 0;
const SLOW_LOADS = [
  { how: 'imports', isKept: true, progress: () => ({ importing: 'slowlib', cpuMs: 0 }) },
  { how: 'computes', isKept: true, progress: () => ({ importing: undefined, cpuMs: ++cpuMs }) },
  { how: 'stands still', isKept: false, progress: () => ({ importing: undefined, cpuMs: 0 }) },
];

for (const { how, isKept, progress } of SLOW_LOADS)
  test(`a load that ${how} for longer than applyMs costs no variable`, async () => {
    const world = await withSlowLoads(1.1 * applyMs, progress);
    const host = world.hosts[2]!;
    const first = host.python;
    await world.run(5_000);
    const said = how === 'imports' ? 'loading variables (importing slowlib)' : 'loading variables';
    assert.is(host.replica!.position().loading, said);
    assert.is((await runCell(world, 1, 'model+=1', 3, 4 * applyMs))?.type, 'end');
    assert.equal(Object.fromEntries(host.python!.vars), { model: 43, other: 1 });
    assert.is(host.python === first, isKept);
    assert.is(host.replica!.position().loading, undefined);
    await world.close();
  });

/** The third host's processes never finish loading `bad`, and report this progress until `loadMs`. */
async function withHang(progress: () => LoadProgress): Promise<World> {
  const world = await started();
  const host = world.hosts[2]!;
  const late = new NbosError('kernel-timeout', 'no answer');
  host.makePython = (python) => {
    const load = python.apply.bind(python);
    const apply: typeof load = (update) =>
      update.units.some(({ id }) => id === 'bad') && !update.hungImports?.includes('slowlib')
        ? new Promise((_, reject) => world.after(LOAD_MS, () => reject(late)))
        : load(update);
    return Object.assign(python, { apply, progress: async () => progress() });
  };
  host.makePython(host.python!);
  await runCell(world, 0, 'model=42;bad=1;other=2', 1);
  return world;
}

for (const { how, progress } of SLOW_LOADS.slice(1))
  test(`a value whose load ${how} for ever is left out, and tried again after a rest`, async () => {
    const world = await withHang(progress);
    const host = world.hosts[2]!;
    assert.is((await runCell(world, 1, 'model+=1', 3, 3 * LOAD_MS))?.type, 'end');
    assert.equal(Object.fromEntries(host.python!.vars), { model: 43, other: 2 });
    assert.equal(host.python!.lost, ['bad']);
    assert.match(host.replica!.report().unreplicated[0]!.reason, /timed out twice.*still saved/);
    host.makePython = (python) => python;
    await host.replica!.rest();
    assert.is((await runCell(world, 2, 'bad+=1', 3))?.type, 'end');
    assert.is(host.python!.vars.get('bad'), 2);
    await world.close();
  });

test('an import that times out twice is left out, and tried again after a rest', async () => {
  const world = await withHang(SLOW_LOADS[0]!.progress);
  const host = world.hosts[2]!;
  assert.is((await runCell(world, 1, 'model+=1', 3, 3 * LOAD_MS))?.type, 'end');
  assert.equal([host.python!.hungImports, host.python!.vars.get('model')], [['slowlib'], 43]);
  host.makePython = (python) => python;
  await host.replica!.rest();
  assert.is((await runCell(world, 2, 'bad+=1', 3))?.type, 'end');
  assert.equal(host.python!.hungImports, []);
  await world.close();
});

test('a process that never starts is given up, and its cells fail', async () => {
  const world = await started();
  const [first] = world.hosts;
  first!.makePython = (python) => {
    python.start = async () => {
      throw new Error('no module named ipykernel');
    };
    return python;
  };
  first!.replica!.fault({ kind: 'kill-replica', kernel: 'k1', member: 1 });
  const decision = await runCell(world, 0, 'x=1', 1, 60_000);
  assert.match((decision as { entry: { message: string } }).entry.message, /no module named/);
  assert.is(notices(world, 'replica-failed')[0]?.[1].code, 'kernel-failed');
  assert.is((await runCell(world, 1, 'x=1', 2))?.type, 'end');
  await sound(world);
  await world.close();
});

test('a process that cannot start says why, is retried with backoff, and comes back', async () => {
  const world = await started();
  await runCell(world, 0, 'x=41', 1);
  const host = world.hosts[0]!;
  let starts = 0;
  host.makePython = (python) => {
    python.start = async () => {
      starts++;
      throw new Error('no image mistyped:1');
    };
    return python;
  };
  host.replica!.fault({ kind: 'kill-replica', kernel: 'k1', member: 1 });
  assert.ok(await world.run(40_000, () => starts === 8));
  await world.run(20_000);
  assert.equal([starts, notices(world, 'replica-failed').length], [8, 1]);
  assert.is(host.replica!.position().startFailure, 'no image mistyped:1');
  host.makePython = (python) => python;
  // The backoff has 12 s left, but a waiting cell shortens it.
  void host.replica!.propose([submitOf(1, 'x+=1')]);
  assert.ok(await world.run(5_000, () => host.replica!.position().process === 'ready'));
  assert.is(host.replica!.position().startFailure, undefined);
  assert.is(host.python!.vars.get('x'), 41);
  await world.close();
});

test('a standby prints nothing, and messages wait for a process that starts', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1', 1);
  const python = world.hosts[1]!.python!;
  python.print(new Uint8Array());
  assert.is(notices(world, 'output').length, 0);
  world.hosts[0]!.python!.print(new Uint8Array());
  assert.is(notices(world, 'output')[0]?.[1].cell, -1);
  world.hosts[0]!.replica!.fault({ kind: 'kill-replica', kernel: 'k1', member: 1 });
  const part = new Uint8Array();
  const message = { header: part, parent: part, metadata: part, content: part, buffers: [] };
  world.hosts[0]!.replica!.toKernel('shell', message);
  await world.run(1_000);
  assert.equal(world.hosts[0]!.python!.sent, ['shell']);
  await world.close();
});

test('a process that is starting comes before other standbys once a cell waits', async () => {
  const world = new World({ seed: 1, hosts: 1, startMs: 60_000 });
  const host = world.hosts[0]!;
  void host.start();
  await world.run(5_000);
  assert.not(host.python!.prioritized);
  void host.replica!.propose([submitOf(0, 'x=1')]);
  assert.ok(await world.run(5_000, () => host.python!.prioritized));
  assert.is(host.python!.state, 'starting');
  await world.close();
});

test('a standby that is asked in the place of the executor is heard, until the next cell', async () => {
  const world = await started();
  await runCell(world, 0, 'x=1', 1);
  const { python, replica } = world.hosts[1]!;
  assert.ok(await world.run(1_000, () => replica!.position().process === 'behind'));
  const part = new Uint8Array();
  replica!.toKernel('shell', {
    header: part,
    parent: part,
    metadata: part,
    content: part,
    buffers: [],
  });
  assert.ok(await world.run(1_000, () => python!.sent.length > 0));
  assert.equal([...python!.vars], [['x', 1]]);
  python!.print(part);
  assert.is(notices(world, 'output').length, 1);
  await runCell(world, 1, 'x=2', 1);
  await world.run(1_000);
  python!.print(part);
  assert.is(notices(world, 'output').length, 1);
  await world.close();
});

test.run();
