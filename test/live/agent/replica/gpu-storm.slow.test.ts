import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import type { LogEntry } from '../../../../live/protocol/log/entries.ts';
import { seedCount, seedsWith } from '../../../support/seeds.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { decisionOf, nextEpoch, notices } from './driver.ts';
import { FakeGpus, GPUS, GpuProcess, GROWTH_MB, PROCESS_MB } from './fake-gpus.ts';
import { type Host, startOf, submitOf, World } from './world.ts';

const SEEDS = seedCount(120);
const REGRESSIONS = Object.values({
  'a slow poll still shows a background job that has ended, and whose GPU was given away': 2039,
  'a process crashes in its first cell on a shared GPU, which is then leased whole': 1_200_072,
  'a slow reading does not show a background job yet': 432_859_385,
  'a suspended cell keeps its whole GPU for a job that has ended': 81_000_004,
});
const KERNELS = ['a', 'b', 'c', 'd'];
const CELLS = 8;
const WORDS = ['', 'cuda', 'cuda', 'cuda', 'cuda', 'script', 'job', 'cuda;managed', 'cuda;assert'];
const CRASH = 'signal 9';
/** Virtual time after which a cell counts as never answered. */
const LIMIT_MS = 400_000;
/** The situations that the seeds have reached. */
const seen = new Set<string>();

/** One host with the real lease guard, and a scheduler that only counts free GPUs. */
class Storm {
  readonly history: string[] = [];
  readonly random: () => number;
  readonly machine: FakeGpus;
  readonly guard: GpuAccessGuard;
  readonly free = new Set(GPUS);

  /** Whether most cells share a GPU. The scheduler then leaves it to the host to find room. */
  readonly shares: boolean;

  constructor(seed: number, shares: boolean) {
    this.shares = shares;
    this.random = seedrandom(String(seed));
    this.machine = new FakeGpus(this.random, seen);
    if (shares) this.machine.outsideMb = this.pick([0, 1_000, 2_000]);
    const limits = { parkedMb: this.pick([2_000, 100_000, 100_000]), gpuLookMs: 300 };
    this.guard = new GpuAccessGuard(GPUS.length, this.machine, pino({ level: 'silent' }), limits);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.random() * items.length)]!;
  }

  check(): void {
    if (this.machine.violations.length > 0) throw new Error(this.machine.violations[0]);
    for (const gpu of GPUS) {
      const holders = new Set(this.guard.gpus.cellsOn(gpu).map(({ kernel }) => kernel));
      const isWhole = this.guard.gpus.holders()[gpu] !== undefined;
      assert.ok(!isWhole || holders.size <= 1, `GPU ${gpu} has two holders`);
    }
  }

  async until(what: string, holds: () => boolean): Promise<void> {
    for (this.check(); !holds(); this.check()) {
      assert.ok(performance.now() < LIMIT_MS, `never: ${what}`);
      if (this.shares) this.guard.report(undefined);
      await sleep(50);
    }
  }

  async allocate(count: number): Promise<number[]> {
    let allocated: number[] = [];
    await this.until('GPUs are free', () => {
      allocated = [...this.free].slice(0, count).sort();
      return allocated.length === count && allocated.every((gpu) => this.free.delete(gpu));
    });
    return allocated;
  }
}

/** A kernel whose cells obey their leases, and are disturbed at random moments. */
class Notebook {
  readonly #storm: Storm;
  readonly #name: string;
  readonly #world = new World({ seed: 1, hosts: 1 });
  readonly #host: Host = this.#world.hosts[0]!;
  #attempt = 0;
  #allocated: number[] = [];
  /** The value that `x` must have. */
  #ended = 0;

  constructor(storm: Storm, name: string) {
    this.#storm = storm;
    this.#name = name;
    // All kernels and the guard share the clock of `inVirtualTime`.
    Object.defineProperty(this.#world, 'now', { get: () => performance.now() });
    this.#world.after = (ms, call) => void setTimeout(call, ms);
    this.#world.onTold = (_, notice) => {
      if (notice.t === 'process-died' && notice.exit !== CRASH)
        storm.machine.violations.push(`${name} was killed: ${notice.exit}`);
    };
    this.#host.devices = storm.guard.devicesOf(name);
    this.#host.makePython = (python) => {
      this.#say(`starts process ${python.pid}`);
      const { isShared, kept } = this.#host.devices!;
      new GpuProcess(storm.machine, python, isShared, () => kept()?.state === 'stuck');
      return python;
    };
  }

  #say(text: string): void {
    this.#storm.history.push(`${performance.now()} ${this.#name} ${text}`);
  }

  async live(): Promise<void> {
    const storm = this.#storm;
    await this.#host.start();
    const replica = this.#host.replica!;
    for (let cell = 0; cell < CELLS; cell++) {
      await sleep(storm.pick([1, 200, 3_000]));
      if (storm.shares && storm.random() < 0.3)
        replica.toKernel('shell', buildMessage({ header: newHeader('comm_msg', 'page') }));
      const growth = storm.shares ? storm.pick(['', ';grow']) : '';
      const code = `x+=1;${storm.pick(WORDS)}${growth};sleep ${storm.pick([5, 500, 4_000])}`;
      const gpus = storm.pick([0, 1, 1, 1, 2]);
      while (!(await this.#try(cell, code, gpus))) await sleep(storm.random() * 1_000);
      if (storm.random() < 0.05) await replica.rest(true);
    }
    replica.wake();
    await storm.until('the process is ready', () => replica.position().process === 'ready');
    assert.is(this.#host.python!.vars.get('x') ?? 0, this.#ended, 'a variable was lost');
    this.#say('stops');
    await replica.stop('purge');
  }

  /** False if the host yields the cell. */
  async #try(cell: number, code: string, gpus: number): Promise<boolean> {
    const [storm, world, replica] = [this.#storm, this.#world, this.#host.replica!];
    const attempt = ++this.#attempt;
    const isShared = storm.shares && gpus === 1 && storm.random() < 0.9;
    this.#allocated = await storm.allocate(isShared ? 0 : gpus);
    const lease = isShared ? this.#sharedLease() : { devices: this.#allocated };
    this.#say(`runs ${code} on ${JSON.stringify(lease)}`);
    const start = { ...startOf(cell, attempt, nextEpoch(), 1), ...lease };
    await replica.propose([submitOf(cell, code), start as LogEntry]);
    let isReset = false;
    const hasYielded = () => notices(world, 'yielded').at(-1)?.[1].attempt === attempt;
    const isOver = () => isReset || hasYielded() || decisionOf(world, cell) !== undefined;
    const suspended = gpus > 0 && storm.random() < 0.4 ? this.#suspend(isOver) : undefined;
    const fault = storm.random();
    if (fault < 0.2) {
      await sleep(storm.random() * storm.pick([100, 3_000]));
      this.#say(fault < 0.1 ? 'crashes' : fault < 0.15 ? 'is interrupted' : 'is restarted');
      if (fault < 0.1) this.#host.python!.die(CRASH);
      else if (fault < 0.15) await replica.interrupt();
      else {
        await replica.propose([{ v: 1, type: 'reset', epoch: nextEpoch() }]);
        isReset = true;
      }
    }
    await Promise.all([
      storm.until(`${this.#name} gets its answer`, isOver),
      suspended,
      this.#leaseLate(isOver),
    ]);
    this.#release();
    const outcome = isReset ? 'reset' : (decisionOf(world, cell)?.type ?? 'yield');
    this.#say(outcome);
    seen.add(outcome);
    this.#ended = isReset ? 0 : this.#ended + Number(outcome === 'end');
    return outcome !== 'yield';
  }

  /** A claim that covers the cell's growth, usually on the GPU of its process. */
  #sharedLease() {
    const storm = this.#storm;
    const own = this.#host.replica!.position().kept?.cards[0] ?? 0;
    const sizeMb = storm.machine.processes.get(this.#host.python!.pid)?.sizeMb ?? PROCESS_MB;
    const claim = { needMb: sizeMb + GROWTH_MB, spareMb: storm.pick([0, 2_000]) };
    return { devices: [storm.pick([own, own, own, ...GPUS])], claim };
  }

  async #suspend(isOver: () => boolean): Promise<void> {
    const [storm, replica, gpus] = [this.#storm, this.#host.replica!, this.#allocated.length];
    await sleep(storm.random() * 1_500);
    this.#say('is asked to suspend');
    const answer = await replica.suspend(this.#attempt, Number.MAX_SAFE_INTEGER);
    this.#say(JSON.stringify(answer));
    if ('refused' in answer) return;
    this.#release();
    await sleep(storm.random() * 5_000);
    if (isOver()) return;
    this.#allocated = await storm.allocate(gpus);
    this.#say('is asked to resume');
    if ((await replica.resume(this.#attempt)).isResumed) seen.add('resumed');
  }

  /** Gives a cell without GPUs those of its parked process, if it calls CUDA. */
  async #leaseLate(isOver: () => boolean): Promise<void> {
    const [storm, replica] = [this.#storm, this.#host.replica!];
    await storm.until('it ends or asks', () => isOver() || 'lateGpus' in replica.position());
    const { lateGpus } = replica.position();
    if (lateGpus === undefined) return;
    this.#allocated = await storm.allocate(lateGpus.length);
    this.#say('gets a late lease');
    if ((await replica.resume(this.#attempt)).isResumed) seen.add('leased late');
  }

  #release(): void {
    for (const gpu of this.#allocated) this.#storm.free.add(gpu);
    this.#allocated = [];
  }
}

test('kernels share two GPUs through parking, suspension, restarts and crashes', async () => {
  const failures: string[] = [];
  const runs = [...seedsWith(SEEDS, REGRESSIONS)].flatMap((seed) =>
    [false, true].map((shares) => ({ seed, shares })),
  );
  for (const { seed, shares } of runs) {
    const storm = new Storm(seed, shares);
    await inVirtualTime(async () => {
      await Promise.all(KERNELS.map((name) => new Notebook(storm, name).live()));
      storm.check();
      assert.equal([...storm.machine.processes.keys()], [], 'a process outlives its kernel');
    }).catch(({ message }: Error) => {
      if (SEEDS === 1) console.log(storm.history.join('\n'));
      failures.push(`NBOS_SEED=${seed} npm test -- gpu-storm: ${message}`);
    });
  }
  assert.is(failures.length, 0, failures.join('\n'));
  const wanted = [
    'abort',
    'callback',
    'leased late',
    'parked with a job',
    'replaced under a lease',
    'reset',
    'restored',
    'resumed',
    'shared',
  ];
  // A small batch of fresh seeds can miss a rare event.
  if (SEEDS >= 30) for (const each of wanted) assert.ok(seen.has(each), `no seed reaches: ${each}`);
});

test.run();
