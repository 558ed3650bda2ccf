import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostBlobStore, PeerTransport } from '../../../../live/agent/interfaces.ts';
import {
  addedMemberAddress,
  encodeIdentity,
  encodeMemberChange,
  encodeSnapshotData,
  parseIdentity,
  parseSnapshotData,
} from '../../../../live/agent/raft/identity.ts';
import { ReplicaStateTable } from '../../../../live/agent/replica/log-state-and-blobs.ts';
import {
  IsolationFence,
  isolatedForMs,
} from '../../../../live/agent/supervisor/isolation-fence.ts';
import type { Delta } from '../../../../live/protocol/log/entries.ts';
import { pinsToFields } from '../../../../live/protocol/log/reasons-to-keep-process.ts';
import { fixedGracePeriod } from '../../../../live/protocol/log/silent-host-grace.ts';
import {
  diffStateUnits,
  fileBlobsOf,
  inlineBytes,
  mergeDeltas,
  moveInlineBlobsToFiles,
  sortInLoadingOrder,
  unreplicatedVariables,
} from '../../../../live/protocol/log/state-delta.ts';
import { errorOf } from '../../protocol/wire/eventually.ts';
import { unitOf } from './fake-python.ts';
import { META } from './world.ts';

function deltaOf(delta: Partial<Delta>): Delta {
  const nothing = { units: [], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };
  return { ...nothing, ...delta };
}

test('IsolationFence pauses before the grace period ends, and resumes after stable contact', () => {
  const gracePeriod = fixedGracePeriod(1_000);
  const fence = new IsolationFence({ gracePeriod, marginMs: 200, contactMs: 100 });
  assert.is(fence.check(0, 800), undefined);
  assert.is(fence.check(100, 801), 'pause');
  assert.is(fence.check(200, 901), undefined);
  assert.is(fence.check(300, 0), undefined, 'contact is too young');
  assert.is(fence.check(350, 1_200), undefined, 'and was lost again');
  assert.is(fence.check(400, 0), undefined);
  assert.is(fence.check(500, 50), 'resume');
  assert.is(fence.paused, false);
});

test('isolatedForMs is the time since a majority of the members was last heard', () => {
  const heard: Record<string, number> = { a: 90, b: 40 };
  const lastContact = (host: string): number => heard[host] ?? Number.NEGATIVE_INFINITY;
  const peers = {
    host: 'me',
    lastContact,
    gatewaySilentMs: () => 7,
  } as PeerTransport;
  assert.is(isolatedForMs(['me'], peers, 100), 7, 'the gateway alone decides');
  assert.is(isolatedForMs(['me', 'a', 'b'], peers, 100), 10);
  assert.is(isolatedForMs(['me', 'a', 'b', 'gone'], peers, 100), 60);
  assert.is(isolatedForMs(['me', 'gone', 'lost'], peers, 100), Number.POSITIVE_INFINITY);
});

test('variables of a kernel that are small one by one do not make its log large', async () => {
  const files: string[] = [];
  const blobs = {
    directory: () => tmpdir(),
    replicate: async (_: string, found: readonly { hash: string }[]) => {
      files.push(...found.map(({ hash }) => hash));
    },
  } as unknown as HostBlobStore;
  const table = new ReplicaStateTable({
    undoStates: 0,
    undoMb: 0,
    kernel: 'k',
    blobs,
    entryBytes: 50_000,
    tableBytes: 100_000,
    mostTableBytes: 1e6,
  });
  const made: string[] = [];
  for (let at = 0; at < 20; at++) {
    const hash = String(at).padStart(64, '0');
    const skeleton = { hash, bytes: 7_500, mac: '', inline: 'x'.repeat(10_000) };
    const unit = { id: `u${at}`, version: 1, kind: 'names', names: [`x${at}`], buffers: [] };
    const delta = await table.keep(deltaOf({ units: [{ ...unit, skeleton }] }), ['h1']);
    const of = { epoch: 0, delta } as const;
    table.log.apply(at + 1, { v: 1, type: 'state', ...of });
    made.push(join(tmpdir(), hash));
  }
  assert.ok(JSON.stringify(table.log.state()).length < 120_000);
  assert.is(files.length, 11);
  assert.is(table.log.units.size, 20);
  for (const file of made) rmSync(file, { force: true });
});

test('a lost cell does not list a leftover that became a placeholder as kept', () => {
  const limits = { undoStates: 0, undoMb: 0, entryBytes: 1, tableBytes: 1, mostTableBytes: 1 };
  const table = new ReplicaStateTable({ ...limits, kernel: 'k', blobs: {} as HostBlobStore });
  const delta = deltaOf({
    units: ['batches', 'x'].map((name) => unitOf(name, 1, '1')),
    unreplicated: [{ name: 'batches', reason: 'an iterator' }],
    ...pinsToFields([{ kind: 'loader', variable: 'batches', reason: 'an iterator' }]),
  });
  table.log.apply(1, { v: 1, type: 'state', epoch: 0, delta });
  assert.match(table.survivors(), /^Kept, .*: x\.$/);
});

test('a lost cell names what is lost first, and own data before modules and outputs', () => {
  const table = new ReplicaStateTable({
    undoStates: 0,
    undoMb: 0,
    kernel: 'k',
    blobs: {} as HostBlobStore,
    entryBytes: 1,
    tableBytes: 1,
    mostTableBytes: 1,
  });
  assert.is(table.survivors(), 'There were no variables before it.');
  const names = ['_', 'Out[3]', 'connection', '_own', 'x1', 'x2', 'x3', 'x4', 'x5', 'x6', 'x7'];
  const units = names.map((name) => unitOf(name, 1, '1'));
  const module = { ...unitOf('np', 1, '1'), kind: 'modules' };
  const unreplicated = ['connection', 'slider'].map((name) => ({ name, reason: 'is open' }));
  const delta = deltaOf({ units: [module, ...units], unreplicated });
  table.log.apply(1, { v: 1, type: 'state', epoch: 0, delta });
  assert.is(
    table.survivors(),
    'Lost with the process, in whole or in part: connection, slider. ' +
      'Kept, as they were before this cell, or at its last nbos.save(): ' +
      'x1, x2, x3, x4, x5, x6, x7, np and 1 more.',
  );
  const unread = table.unchanged('no space');
  table.log.apply(2, { v: 1, type: 'state', epoch: 0, delta: unread });
  assert.match(table.survivors(), /slider, all changes since the last saved cell\. Kept/);
  const later = unreplicated.map((each) => ({ ...each, isGone: each.name === 'slider' }));
  table.log.apply(3, { v: 1, type: 'state', epoch: 0, delta: deltaOf({ unreplicated: later }) });
  assert.match(table.survivors(), 'in part: connection. Still unavailable: slider. Kept');
  table.log.apply(3, { v: 1, type: 'create', meta: { ...META, language: 'R' } });
  assert.match(table.survivors(), /All variables are lost/);
});

test('diffStateUnits returns the units whose version differs, and the dropped ones', () => {
  const table = new Map([unitOf('x', 2, '2'), unitOf('y', 1, '1')].map((unit) => [unit.id, unit]));
  const { units, dropped } = diffStateUnits(
    table,
    new Map([
      ['x', 1],
      ['z', 1],
      ['y', 1],
    ]),
  );
  assert.equal([units.map(({ id }) => id), dropped], [['x'], ['z']]);
});

test('mergeDeltas combines two deltas, including units that were dropped or added again', () => {
  const first = deltaOf({ units: [unitOf('x', 1, '1'), unitOf('y', 1, '1')], dropped: ['z'] });
  const second = deltaOf({ units: [unitOf('z', 1, '9')], dropped: ['y'], stateBytes: 5 });
  const merged = mergeDeltas(first, second);
  assert.equal(
    merged.units.map(({ id }) => id),
    ['x', 'z'],
  );
  assert.equal([merged.dropped, merged.stateBytes], [['y'], 5]);
});

test('the largest parts leave an entry that is too large, until it fits', async () => {
  const units = [unitOf('small', 1, '1'), unitOf('large', 1, JSON.stringify('x'.repeat(9_000)))];
  const delta = deltaOf({ units });
  assert.is(await moveInlineBlobsToFiles(delta, 50_000, async () => assert.unreachable()), delta);
  const written: string[] = [];
  const fits = await moveInlineBlobsToFiles(delta, 5_000, async ({ hash }, bytes) => {
    assert.is(bytes.length, 9_002);
    written.push(hash);
  });
  assert.ok(inlineBytes(fits) <= 5_000);
  assert.equal(
    fileBlobsOf(fits.units).map(({ hash }) => hash),
    written,
  );
  assert.is(fits.units[0]?.skeleton.inline, units[0]?.skeleton.inline);
});

test('definitions load first, and what failed is told by name', () => {
  const kinds = ['names', 'definition', 'ambient'];
  const units = kinds.map((kind) => ({ ...unitOf(kind, 1, '1'), kind }));
  assert.equal(
    sortInLoadingOrder(units).map(({ kind }) => kind),
    ['definition', 'ambient', 'names'],
  );
  const failed = [{ names: ['a', 'b'], message: 'no module named torch' }];
  assert.equal(unreplicatedVariables([{ name: 'a', reason: 'a file' }], failed), [
    { name: 'a', reason: 'no module named torch', isGone: true },
    { name: 'b', reason: 'no module named torch', isGone: true },
  ]);
});

test('replica identity and snapshot data round-trip, and damaged text is refused', async () => {
  const members = [{ member: 1, host: 'h1' }];
  const identity = { member: 1, meta: META, members };
  const text = encodeIdentity(identity);
  assert.equal(parseIdentity('k', text), identity);
  assert.equal(
    await parseSnapshotData('k', await encodeSnapshotData({ members, state: { a: 1 } })),
    {
      members,
      state: { a: 1 },
    },
  );
  assert.is(await parseSnapshotData('k', ''), undefined);
  assert.equal(addedMemberAddress(encodeMemberChange(members[0])), members[0]);
  assert.is(addedMemberAddress(encodeMemberChange(undefined)), undefined);
  const codeOf = (damaged: string): string => {
    try {
      parseIdentity('k', damaged);
      return '';
    } catch (error) {
      return (error as { code: string }).code;
    }
  };
  for (let cut = 0; cut < text.length; cut += 7)
    assert.is(codeOf(text.slice(0, cut)), 'log-corrupt');
  assert.is(codeOf(text.replace('"v":1', '"v":9')), 'format-version');
});

test('small changes do not add up to a table without limit', async () => {
  const blobs = { directory: () => '' } as unknown as HostBlobStore;
  const limits = { entryBytes: 1e6, tableBytes: 1e6, mostTableBytes: 15_000 };
  const table = new ReplicaStateTable({ undoStates: 0, undoMb: 0, kernel: 'k', blobs, ...limits });
  const change = (id: string) =>
    deltaOf({ units: [{ ...unitOf(id, 1, '1'), names: ['x'.repeat(10_000)] }] });
  table.log.apply(1, { v: 1, type: 'state', epoch: 0, delta: await table.keep(change('a'), []) });
  await table.keep(change('a'), []);
  assert.is((await errorOf(table.keep(change('b'), []))).code, 'entry-too-large');
});

test.run();
