import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { textOnlyCellMessages } from '../../../../live/agent/kernel/connection/cell-request.ts';
import { findTarget } from '../../../../live/agent/undo/target-state.ts';
import { runUndoCommand } from '../../../../live/agent/undo/undo-magic-commands.ts';
import type { Delta, StateUnit, SubmitEntry } from '../../../../live/protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';
import { fileBlobsOf } from '../../../../live/protocol/log/state-delta.ts';
import { historyCommandOf } from '../../../../live/protocol/log/undo-history-command.ts';
import { currentAndHistoryUnits } from '../../../../live/protocol/log/undo-history-format.ts';
import { FIRST_SEED, seedCount } from '../../../support/seeds.ts';
import { append, beginCell, NO_CHANGE, ROOMY } from './logged-cells.ts';

function set(id: string, value: number): Delta {
  const skeleton = { hash: `${value}`.padStart(64, '0'), bytes: 10, mac: '' };
  return {
    ...NO_CHANGE,
    units: [{ id, version: value, kind: 'names', names: [id], skeleton, buffers: [] }],
  };
}

function valuesOf(units: ReadonlyMap<string, StateUnit>): Record<string, number> {
  return Object.fromEntries([...units].map(([id, { skeleton }]) => [id, Number(skeleton.hash)]));
}

async function command(log: KernelLogStateMachine, code: string, history = ROOMY) {
  const end = beginCell(log, { code });
  const done = async () => undefined;
  const saving = {
    flush: done,
    flushAndVerify: done,
    finishSave: done,
    copyOff: done,
    written: done(),
  };
  const parts = {
    table: { log, historyLimits: history },
    saving,
    whyOff: undefined,
    usesGpus: () => false,
    ensure: done,
    select: done,
  };
  const result = await runUndoCommand(parts, historyCommandOf(code)!);
  end({ command: result.change, delta: result.delta ?? NO_CHANGE, history });
  return result;
}

/** Compares the history with plain copies of every state. Returns how many undos succeeded. */
async function randomLife(seed: number): Promise<number> {
  const random = seedrandom(`${seed}`);
  const draw = (n: number): number => Math.floor(random() * n);
  const history = { states: 1 + draw(8), bytes: 10 * draw(8) };
  const copies = new Map<string, Record<string, number>>([['0', {}]]);
  let [log, now, undos] = [new KernelLogStateMachine(), {} as Record<string, number>, 0];
  for (let step = 0; step < 80; step++) {
    const [id, value, name, action] = [`v${draw(4)}`, draw(12), `n${draw(2)}`, draw(16)];
    const succeeds = async (code: string) => !(await command(log, code, history)).isRefused;
    if (action < 6) {
      beginCell(log)({ delta: set(id, value), history });
      now = { ...now, [id]: value };
    } else if (action < 8) {
      beginCell(log)({ delta: { ...NO_CHANGE, dropped: [id] }, history });
      now = Object.fromEntries(Object.entries(now).filter(([key]) => key !== id));
    } else if (action < 12) {
      const word = draw(3) === 0 ? name : `${Math.max(0, log.count - draw(5))}`;
      const before = log.count;
      if (await succeeds(`%undo ${word}`)) {
        assert.equal(valuesOf(findTarget(log, `${before}`).units), now, 'an undo can be undone');
        now = copies.get(word)!;
        undos++;
      }
    } else if (action === 12 && (await succeeds(`%keep ${name}`))) copies.set(name, now);
    else if (action === 13 && (await succeeds(`%states drop ${name}`))) copies.delete(name);
    else if (action === 14)
      log = KernelLogStateMachine.from(JSON.parse(JSON.stringify(log.state())));
    else if (draw(3) === 0) {
      append(log, { v: 1, type: 'reset', epoch: log.epoch + 1 });
      now = {};
    }
    copies.set(`${log.count}`, now);
    assert.equal(valuesOf(log.units), now);
    const { states, named, bytes } = log.history;
    const kept = states.map(({ label }) => copies.get(label.name ?? `${label.count}`)!);
    assert.equal(
      states.map((state) => valuesOf(log.history.tableOf(state))),
      kept,
    );
    assert.is(named.length, Number(copies.has('n0')) + Number(copies.has('n1')));
    const needed = new Set([now, ...kept].flatMap(Object.values));
    assert.equal(
      new Set(fileBlobsOf(currentAndHistoryUnits(log.state())).map(({ hash }) => Number(hash))),
      needed,
    );
    assert.is(bytes, 10 * (needed.size - new Set(Object.values(now)).size));
    assert.ok(states.length - named.length <= history.states);
    const free = new Set(
      [now, ...named.map(({ label }) => copies.get(label.name!)!)].flatMap(Object.values),
    );
    assert.ok(10 * (needed.size - free.size) <= history.bytes);
  }
  return undos;
}

test('random histories keep exactly the blobs of their states, within their limits', async () => {
  let undos = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + seedCount(200); seed++)
    undos += await randomLife(seed).catch((error) => {
      throw Object.assign(error, { message: `NBOS_SEED=${seed} ${error.message}` });
    });
  assert.ok(undos > seedCount(200));
});

test('late changes belong to the previous cell, and saves within a cell to that cell', async () => {
  const log = new KernelLogStateMachine();
  beginCell(log)({ delta: set('a', 1) });
  const end = beginCell(log);
  append(log, { v: 1, type: 'state', epoch: log.epoch, delta: set('late', 2) });
  append(log, { v: 1, type: 'state', epoch: log.epoch, delta: set('a', 3), history: ROOMY });
  end({ delta: set('b', 4) });
  await command(log, '%states');
  beginCell(log, { code: 'an inspector', silent: true })();
  await command(log, '# back\n%undo');
  assert.equal(valuesOf(log.units), { a: 1, late: 2 });
  await command(log, '%undo --before c0');
  assert.equal(valuesOf(log.units), {});
});

test('a state that is too large, or cells that change nothing, evict no useful state', async () => {
  const log = new KernelLogStateMachine();
  const history = { states: 5, bytes: 15 };
  const large = { ...NO_CHANGE, units: [...set('b', 2).units, ...set('c', 3).units] };
  for (const delta of [set('a', 1), large, { ...NO_CHANGE, dropped: ['a', 'b', 'c'] }])
    beginCell(log)({ delta, history });
  for (let cell = 0; cell < 9; cell++) beginCell(log)({ history });
  assert.match((await command(log, '%undo 2', history)).text, /is not kept/);
  await command(log, '%undo 1', history);
  assert.equal(valuesOf(log.units), { a: 1 });
  assert.match((await command(log, '%undo', { ...history, bytes: 5 })).text, /could not return/);
});

test('a state whose saving was put off needs --force', async () => {
  const log = new KernelLogStateMachine();
  beginCell(log)({ delta: { ...NO_CHANGE, pinned: ['the saved state lags: cell 1'] } });
  beginCell(log)({ delta: set('model', 1) });
  assert.match((await command(log, '%undo')).text, /changes of cell 1 were not saved.*--force/s);
  assert.equal(valuesOf(log.units), { model: 1 });
});

test('an undo asks before it drops the handle of a thread that still runs', async () => {
  const log = new KernelLogStateMachine();
  const running = {
    unreplicated: [{ name: 't', reason: 'thread' }],
    pinned: ['thread A is running', 't: thread'],
    pinKinds: ['activity', 'value'],
  };
  beginCell(log)({ delta: set('a', 1) });
  beginCell(log)({ delta: { ...set('t', 1), ...running } });
  beginCell(log)({ delta: { ...set('a', 2), ...running } });
  assert.not.ok((await command(log, '%undo')).isRefused, 'the handle stays');
  assert.match((await command(log, '%undo 1')).text, /would be lost: t: thread.*--force/s);
  await command(log, '%undo 1 --force');
  assert.match(
    (await command(log, '%undo 3')).text,
    /Restored: a\.\n.*Missing from that state: t/s,
  );
});

test('a state without a history opens with an empty one, and a newer history is refused', async () => {
  const old = new KernelLogStateMachine();
  beginCell(old)({ delta: set('a', 1) });
  const { history, ...state } = old.state();
  assert.throws(
    () => KernelLogStateMachine.from({ ...state, history: { ...history, v: 2 } }),
    /version 2/,
  );
  const log = KernelLogStateMachine.from(state);
  assert.ok((await command(log, '%undo')).isRefused);
  beginCell(log)({ delta: set('a', 2) });
  await command(log, '%undo');
  assert.equal(valuesOf(log.units), { a: 1 });
  beginCell(log)({ history: { states: 0, bytes: 0 } });
  assert.equal(log.history.pastUnits(), []);
});

test('the reply of a refused undo says whether --force would help', async () => {
  const log = new KernelLogStateMachine();
  beginCell(log)({ delta: { ...NO_CHANGE, pinned: ['the saved state lags: cell 1'] } });
  beginCell(log)({ delta: set('model', 1) });
  const request = { header: '{}', content: '{}' } as SubmitEntry;
  const needsForce = async (code: string): Promise<string> =>
    Object(textOnlyCellMessages(request, 1, '', await command(log, code)).reply).nbos_needs_force;
  assert.match(await needsForce('%undo'), 'cell 1');
  assert.is(await needsForce('%undo unknown'), '');
});

test.run();
