import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { savingStatus } from '../../../../live/protocol/api/saving-status.ts';
import {
  caveatsOf,
  isPinned,
  maxPinKeepLevel,
  pinsOf,
  unsavedCellsText,
  unsavedStateText,
  variablesWithAutograd,
  withoutLeftovers,
} from '../../../../live/protocol/log/reasons-to-keep-process.ts';

import type { SavedStateReport } from '../../../../live/protocol/wire/messages.ts';

const GRAPH = 'graph of a tensor: backward() works only in the process that computed it';

test('a pin is classified by its kind, not by the text of its reason', () => {
  const state = { pinned: ['the saved state lags: a file'], pinKinds: ['value'], unreplicated: [] };
  assert.equal([unsavedCellsText(state), unsavedStateText(state)], ['', state.pinned[0]]);
  assert.is(unsavedStateText({ ...state, pinKinds: ['graph'] }), '');
  assert.is(pinsOf({ ...state, pinKinds: ['of a later release'] })[0]!.kind, 'value');
});

test('a pin names its variable in a field, and in logs up to 0.4 by its text', () => {
  const pinKinds = ['graph'];
  const pinVariables = ['loss:val'];
  assert.equal(
    variablesWithAutograd({ pinned: [`loss:val: ${GRAPH}`], pinKinds, pinVariables }),
    pinVariables,
  );
  assert.equal(variablesWithAutograd({ pinned: [`loss: ${GRAPH}`], pinKinds }), ['loss']);
});

test('caveats do not pin a kernel, but raise its keep level', () => {
  const state = {
    pinned: ['loss: graph', 'mol: untested', 'model.py has changed'],
    pinKinds: ['graph', 'opaque', 'changed'],
    unreplicated: [{ name: 'loss', reason: 'graph' }],
  };
  assert.equal([unsavedStateText(state), isPinned(state), maxPinKeepLevel(state)], ['', false, 2]);
  assert.equal(caveatsOf(state), ['model.py has changed', 'mol: untested', 'loss: graph']);
  const levelOf = (kind: string) => maxPinKeepLevel({ pinned: ['x'], pinKinds: [kind] });
  assert.equal(['lag', 'graph', 'opaque'].map(levelOf), [0, 1, 1]);
  const writes = { pinned: ['db writes at its import'], pinKinds: ['import'], unreplicated: [] };
  assert.equal([unsavedStateText(writes), isPinned(writes)], [writes.pinned[0], true]);
});

test('a variable is named before the processes that it holds', () => {
  const pinned = ['process 1 is running', 'pool: process pool'];
  assert.is(
    unsavedStateText({ pinned, pinKinds: ['activity', 'value'], unreplicated: [] }),
    pinned[1],
  );
});

test('pins that release 0.2 wrote get their kinds', () => {
  const pinned = [
    'the saved state lags: cells 5 to 7',
    'what the last cell changed could not be read: no helper',
    `loss: ${GRAPH}`,
    `both: ${GRAPH}; open file`,
  ];
  const kinds = pinsOf({ pinned }).map(({ kind }) => kind);
  assert.equal(kinds, ['lag', 'unrecorded', 'graph', 'value']);
  assert.is(unsavedCellsText({ pinned }), 'cells 5 to 7');
});

test('only verified variables count as saved, and the worst state wins', () => {
  const stateOf = (fields: Partial<SavedStateReport>, language = 'python') =>
    savingStatus(language, { unreplicated: [], pinned: [], stateBytes: 1, ...fields }).state;
  const pinnedBy = (...pinKinds: string[]) =>
    stateOf({ pinned: pinKinds, pinKinds, verification: 'passed' });
  assert.is(pinnedBy(), 'saved');
  assert.is(stateOf({ verification: 'pending' }), 'verifying');
  assert.is(stateOf({ verification: 'skipped' }), 'unverified');
  assert.is(stateOf({}), 'unverified');
  assert.is(stateOf({}, 'R'), 'unsupported');
  assert.is(pinnedBy('opaque', 'changed', 'graph'), 'caveats');
  assert.is(pinnedBy('lag', 'opaque'), 'lagging');
  assert.is(pinnedBy('lag', 'activity'), 'pinned');
  assert.is(pinnedBy('activity', 'unverified'), 'failed');
  assert.is(pinnedBy('unverified', 'unrecorded'), 'not-saved');
});

test('a known cause is shown before a pending verification', () => {
  const report = { pinned: ['loss: graph'], pinKinds: ['graph'], unreplicated: [], stateBytes: 1 };
  assert.equal(savingStatus('python', { ...report, verification: 'pending' }), {
    state: 'caveats',
    reason: 'loss: graph',
  });
});

test('leftovers go with their variables, and other pins stay', () => {
  const names = ['loss', 'batches', 'sock'];
  const state = withoutLeftovers({
    pinned: names,
    pinKinds: ['graph', 'loader', 'value'],
    pinVariables: names,
    unreplicated: names.map((name) => ({ name, reason: '' })),
  });
  assert.equal([state.pinned, state.unreplicated], [['sock'], [{ name: 'sock', reason: '' }]]);
});

test.run();
