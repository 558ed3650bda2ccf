import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';
import { seedCount, seedsWith } from '../../../support/seeds.ts';
import { sound, started } from './driver.ts';
import { FakeGateway } from './fake-gateway.ts';
import { Host, RAFT_GROUP_LIMITS, type World } from './world.ts';

const SEEDS = seedCount(25);
const REGRESSIONS = Object.values({
  'a host that returns begins a cell that was given up': 824_506_500,
});
const CELLS = 30;
/** When a stopping agent is killed. It is early, so that faults cut some saves short. */
const KILLED_AFTER_MS = 12_000;

const CODE = [
  'x+=1',
  'x+=1;print;sleep 40',
  'y=2;save;sleep 300',
  'del y;z+=1',
  'x+=1;die',
  'w=3;thread',
  'x+=1;sleep 600',
  'sleep 40;fail',
];

/** Moves one replica to the host that has none, as often asked as it takes. */
class Mover {
  readonly #world: World;
  #highest: number;
  busy = false;

  constructor(world: World) {
    this.#world = world;
    this.#highest = world.hosts.length;
    const spare = new Host(world, 'h4', 0);
    world.hosts.push(spare);
  }

  begin(): void {
    const { hosts, random } = this.#world;
    const spare = hosts.find(({ member, up, store }) => member === 0 && up && !store.failing);
    const placed = hosts.filter(({ member }) => member !== 0);
    const victim = placed[Math.floor(random() * placed.length)]!;
    if (this.busy || spare === undefined) return;
    this.busy = true;
    const members = this.#world.members();
    spare.member = ++this.#highest;
    spare.start(true, members).then(() => this.#ask(spare, victim), assert.unreachable);
  }

  #ask(spare: Host, victim: Host): void {
    const leader = this.#world.hosts.find(
      ({ up, replica }) => up && replica?.position().role === 'leader',
    );
    const again = (): void => this.#world.after(300, () => this.#ask(spare, victim));
    if (leader === undefined) {
      again();
      return;
    }
    const add = { member: spare.member, host: spare.name };
    leader.replica!.changeMembers(add, victim.member).then(() => {
      victim.leave();
      this.busy = false;
    }, again);
  }
}

/** Something breaks, and is whole again a while later. */
function breakSomething(world: World, mover: Mover, gateway: FakeGateway): void {
  const { random } = world;
  const host = world.hosts[Math.floor(random() * world.hosts.length)]!;
  const ms = 200 + Math.floor(random() * 4_000);
  if (!host.up || host.replica === undefined) return;
  const what = random();
  if (what < 0.1) stopInOrder(world, host, ms);
  else if (what < 0.25) restartAfter(world, host, ms);
  else if (what < 0.45) {
    world.partition(host.name);
    world.cut.add(`gateway>${host.name}`);
    world.after(ms, () => world.heal());
  } else if (what < 0.6) world.partition(host.name);
  else if (what < 0.75) host.python?.die('signal 9');
  else if (what < 0.85) {
    host.store.failing = true;
    world.after(ms, () => {
      host.store.failing = false;
      if (host.up) restartAfter(world, host, 500);
    });
  } else if (what < 0.88)
    host.replica?.fault({ kind: 'yield-next', kernel: 'k1', times: 1 + Math.floor(random() * 3) });
  else if (what < 0.95) mover.begin();
  else if (what < 0.97) gateway.restart();
  else world.heal();
}

function restartAfter(world: World, host: Host, ms: number): void {
  host.kill();
  world.after(ms, () => {
    if (!host.up && host.member !== 0) void host.restart();
  });
}

/**
 * A planned stop: of the agent, of Docker alone, or of both, as under Compose. An agent returns
 * after `awayMs`.
 */
function stopInOrder(world: World, host: Host, awayMs: number): void {
  const { replica, python } = host;
  const way = world.random();
  if (way < 2 / 3 && python?.state !== 'starting') void python?.stopContainer();
  if (way < 1 / 3) return;
  const end = (): void => {
    if (host.replica === replica) restartAfter(world, host, awayMs);
  };
  world.after(world.random() * 300, () => void replica!.saveLast!().then(end));
  world.after(KILLED_AFTER_MS, end);
}

/** On a healthy site, a planned stop of the executor or of all hosts keeps a training's progress. */
async function stopDuringTraining(world: World, gateway: FakeGateway): Promise<void> {
  gateway.submit('steps=7;train');
  const executor = () => world.hosts.find(({ python }) => python?.vars.has('steps'));
  assert.ok(await world.run(60_000, () => executor() !== undefined), 'the training begins');
  await world.run(world.random() * 2_000);
  const stopped = world.random() < 0.5 ? [executor()!] : placedHosts(world);
  // A stop of Docker alone does not reach a process that is still starting.
  const processes = stopped
    .map(({ python }) => python!)
    .filter((each) => each.state !== 'starting');
  for (const host of stopped) stopInOrder(world, host, 200 + world.random() * 4_000);
  await world.run(KILLED_AFTER_MS + 10_000);
  assert.ok(
    processes.every(({ state }) => state === 'dead'),
    'the stop has ended the processes',
  );
  assert.is(gateway.decided, CELLS + 1);
  for (const { name, python } of placedHosts(world)) assert.is(python!.vars.get('steps'), 7, name);
}

function placedHosts({ hosts }: World): Host[] {
  return hosts.filter(({ member }) => member !== 0);
}

async function storm(seed: number): Promise<void> {
  const limits = {
    group: { ...RAFT_GROUP_LIMITS, snapshotEntries: 40, keptEntries: 8 },
  };
  const world = await started({ seed, loss: 0.02, delayMs: 1 + (seed % 5), limits });
  const gateway = new FakeGateway(world);
  const mover = new Mover(world);
  for (let cell = 0; cell < CELLS; cell++)
    gateway.submit(CODE[Math.floor(world.random() * CODE.length)]!);
  for (let blow = 0; blow < 40 && gateway.decided < CELLS; blow++) {
    breakSomething(world, mover, gateway);
    await world.run(100 + world.random() * 1_500);
  }
  world.heal();
  for (const host of world.hosts) {
    host.store.failing = false;
    if (!host.up && host.member !== 0) await Promise.all([host.restart(), world.run(5)]);
  }
  await world.run(6_000);
  for (const host of world.hosts) if (host.up) restartIfStopped(world, host);
  const done = await world.run(240_000, () => gateway.decided === CELLS && !mover.busy);
  assert.ok(
    done,
    `${gateway.decided} of ${CELLS} cells decided\n${world.warnings.slice(-20).join('\n')}`,
  );
  await world.run(KILLED_AFTER_MS + 5_000);
  await stopDuringTraining(world, gateway);
  await sound(world);
  inStep(world);
  await world.close();
}

function restartIfStopped(world: World, host: Host): void {
  if (host.replica?.position().process === 'dead') restartAfter(world, host, 100);
}

/** Every process holds exactly what the log says. */
function inStep(world: World): void {
  const log = new KernelLogStateMachine();
  const entries = new Map(
    world.histories().flatMap(({ entries }) => entries.map((e) => [e.index, e.entry])),
  );
  for (const index of [...entries.keys()].sort((a, b) => a - b))
    log.apply(index, entries.get(index)!);
  const want = Object.fromEntries(
    [...log.units.values()].map(({ id, skeleton }) => [
      id,
      JSON.parse(Buffer.from(skeleton.inline!, 'base64').toString()),
    ]),
  );
  for (const host of world.hosts)
    if (host.member !== 0) assert.equal(Object.fromEntries(host.python!.vars), want, host.name);
}

for (const seed of seedsWith(SEEDS, REGRESSIONS))
  test(`seed ${seed}: no cell is lost or run twice, and a planned stop keeps progress`, async () => {
    try {
      await storm(seed);
    } catch (error) {
      process.stderr.write(
        `repeat with NBOS_SEED=${seed} node test/live/agent/replica/storm.slow.test.ts\n`,
      );
      throw error;
    }
  });

test.run();
