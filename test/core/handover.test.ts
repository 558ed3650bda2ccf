import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type HandoverHostView, planHandover } from '../../core/allocation/handover.ts';
import type { GpuProcess, MemoryClaim } from '../../core/state/gpu.ts';

type Named = GpuProcess & { name: string };
const GPU = { memoryMb: 24_000, outsideMb: 0, isExclusive: false };
let turns = 0;

/** A resident process on GPU 0. Those that are made first have been idle longest. */
function proc(name: string, gb: number, more: Partial<GpuProcess> = {}): Named {
  const facts = { isBusy: false, claim: undefined, canPark: true, canRestart: true };
  return {
    name,
    state: 'resident',
    cards: [0],
    keptMb: 1000 * gb,
    turn: ++turns,
    ...facts,
    ...more,
  };
}

function claim(needGb: number, spareGb = 0): MemoryClaim {
  return { needMb: 1000 * needGb, spareMb: 1000 * spareGb };
}

const NEW = proc('me', 0, { state: 'unbound', cards: [] });

function plan(
  own: Named,
  others: Named[],
  asked?: MemoryClaim,
  host: Partial<HandoverHostView<Named>> = {},
) {
  const all = {
    gpus: [GPU, GPU],
    processes: [own, ...others],
    parkedBudgetMb: 100_000,
    parkedMoves: false,
    ...host,
  };
  const { steps, blockers } = planHandover(all, own, [0], asked);
  if (blockers.length > 0) return `blocked by ${blockers.map(({ name }) => name)}`;
  return steps.map(({ kind, of }) => `${kind} ${of.name}`).join(', ');
}

test('a handover parks a neighbour before saving it, and ends one only after saving it', () => {
  assert.is(plan(NEW, [proc('a', 1)]), 'copy a, park a, save a, load me');
  assert.is(plan(NEW, [proc('a', 1, { canPark: false })]), 'copy a, save a, end a, load me');
  assert.is(plan(NEW, [proc('a', 1, { canPark: false, canRestart: false })]), 'blocked by a');
});

test("the cell's own process stays, is restored, or is replaced on another GPU", () => {
  assert.is(plan(proc('me', 5), []), '');
  assert.is(plan(proc('me', 5, { state: 'parked' }), []), 'restore me');
  const elsewhere = proc('me', 5, { state: 'parked', cards: [1] });
  assert.is(plan(elsewhere, []), 'copy me, save me, end me, load me');
  assert.is(plan(elsewhere, [], undefined, { parkedMoves: true }), 'restore me');
});

test('idle processes leave a shared GPU only for memory, the longest idle first', () => {
  const others = [proc('old', 8), proc('recent', 8)].reverse();
  assert.is(plan(NEW, others, claim(8)), 'load me');
  assert.is(plan(NEW, others, claim(9)), 'copy old, park old, save old, load me');
});

test('a running cell keeps what it was promised, and is never evicted', () => {
  const running = proc('a', 2, { claim: claim(20), isBusy: true });
  assert.is(plan(NEW, [running], claim(4)), 'load me');
  assert.is(plan(NEW, [running], claim(5)), 'blocked by a');
  assert.is(plan(NEW, [running]), 'blocked by a');
});

test('spare memory for growth parks idle neighbours, but ends none and delays no cell', () => {
  assert.match(plan(NEW, [proc('a', 20)], claim(0, 8)), 'park a');
  assert.is(plan(NEW, [proc('a', 20, { canPark: false })], claim(0, 8)), 'load me');
  assert.is(plan(NEW, [proc('a', 20, { claim: claim(21) })], claim(0, 8)), 'load me');
});

test('a cell that has not started CUDA does not block other cells from its GPU', () => {
  assert.is(
    plan(NEW, [proc('a', 0, { state: 'unbound', claim: claim(0, 8) })], claim(24)),
    'load me',
  );
});

test('an outside program only reduces the free memory', () => {
  const gpus = [{ ...GPU, outsideMb: 10_000 }];
  assert.is(plan(NEW, [proc('a', 5)], claim(9), { gpus }), 'load me');
  assert.match(plan(NEW, [proc('a', 5)], claim(10), { gpus }), 'park a');
  assert.is(plan(NEW, [], claim(24), { gpus }), 'load me');
});

test('idle processes are evicted from a GPU that is exclusive or of unknown size', () => {
  for (const gpu of [
    { ...GPU, isExclusive: true },
    { ...GPU, memoryMb: 0 },
  ])
    assert.match(plan(NEW, [proc('a', 1)], claim(1), { gpus: [gpu] }), 'park a');
});

test('two processes that cannot leave a GPU do not wait for each other', () => {
  const stuck = { canPark: false, canRestart: false };
  assert.is(plan(proc('me', 10, stuck), [proc('a', 12, stuck)], claim(13)), '');
});

test.run();
