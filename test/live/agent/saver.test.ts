import { createHash, randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../../core/errors.ts';
import type { HostBlobStore } from '../../../live/agent/interfaces.ts';
import { AGENT_LIMITS } from '../../../live/agent/limits.ts';
import { HostStoreSaver } from '../../../live/agent/saving/host-saver.ts';
import type { SavableReplica } from '../../../live/agent/saving/kernel-saver.ts';
import { StoreCipher } from '../../../live/protocol/keys/store-encryption.ts';
import type { Blob, StateUnit } from '../../../live/protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../../live/protocol/log/kernel-log.ts';
import { fileBlobsOf } from '../../../live/protocol/log/state-delta.ts';
import { KernelStore } from '../../../live/stores/kernel-store.ts';
import { RetryingStore } from '../../../live/stores/retrying-store.ts';
import { append, beginCell } from '../protocol/log/logged-cells.ts';
import { eventually } from '../protocol/wire/eventually.ts';
import { ShakyStore } from '../stores/shaky-store.ts';
import { metaOf } from './agent-parts.ts';

const root = await mkdtemp(join(tmpdir(), 'nbos-saver-'));
test.after(() => rm(root, { recursive: true, force: true }));

/** A kernel whose log is here, with blobs as files. */
class Kernel implements SavableReplica {
  readonly id: string;
  readonly log = new KernelLogStateMachine();
  leads = true;
  refuses = false;
  readonly #world: SaverWorld;

  constructor(world: SaverWorld, id: string) {
    this.#world = world;
    this.id = id;
    this.log.apply(1, { v: 1, type: 'create', meta: metaOf(id) });
  }

  /** A cell that leaves `name` with other bytes. */
  async change(name: string, bytes: number): Promise<Blob> {
    const data = randomBytes(bytes);
    const hash = createHash('sha256').update(data).digest('hex');
    const folder = join(root, this.id);
    await mkdir(folder, { recursive: true });
    await writeFile(join(folder, hash), data);
    const blob = { hash, bytes, mac: '' };
    const skeleton = { hash: 'f'.repeat(64), bytes: 1, mac: '', inline: 'eA==' };
    const unit: StateUnit = {
      id: name,
      version: this.log.applied,
      kind: 'names',
      names: [name],
      skeleton,
      buffers: [blob],
    };
    const delta = { units: [unit], dropped: [], unreplicated: [], pinned: [], stateBytes: bytes };
    this.log.apply(this.log.applied + 1, { v: 1, type: 'state', epoch: this.log.epoch, delta });
    this.#world.saver.changed(this.id, this);
    return blob;
  }

  unsaved(): ReturnType<SavableReplica['unsaved']> {
    if (!this.leads || this.log.saved >= this.log.changedAt) return undefined;
    return { index: this.log.applied, state: this.log.state(), hosts: ['h1'] };
  }

  expected(): ReturnType<SavableReplica['expected']> {
    const { saved, changedAt, generation, units } = this.log;
    if (!this.leads || saved < changedAt) return undefined;
    return { changedAt, generation, files: fileBlobsOf([...units.values()]) };
  }

  isSaved(changedAt: number): boolean {
    return this.log.saved >= changedAt;
  }

  async dropHistory(lost: readonly string[]) {
    this.log.history.dropLost(lost);
  }

  async saved(index: number, generation = 0): Promise<void> {
    if (this.refuses) throw new NbosError('replica-stopped', 'it was stopped');
    this.log.apply(this.log.applied + 1, { v: 1, type: 'saved', index, generation });
  }
}

class SaverWorld {
  readonly raw = new ShakyStore();
  readonly store: KernelStore;
  readonly saver: HostStoreSaver;
  readonly said: string[] = [];
  readonly lost = new Set<string>();
  now = 1;

  constructor(stallMs = 60_000) {
    const checked = new RetryingStore(this.raw, { tries: 1, stallMs });
    this.store = new KernelStore(checked, new StoreCipher(randomBytes(32)));
    const blobs: Partial<HostBlobStore> = {
      directory: (kernel) => join(root, kernel),
      ensure: async (kernel, files) => {
        if (files.some(({ hash }) => this.lost.has(hash))) throw new NbosError('blob-lost', kernel);
      },
    };
    const say = (_: object, message: string): void => void this.said.push(message);
    this.saver = new HostStoreSaver({
      store: this.store,
      blobs: blobs as HostBlobStore,
      log: { info: say, warn: say },
      now: () => this.now,
      limits: { garbageBytes: 1_000 },
    });
  }

  /** Lets so many ms pass; what is under way takes no time. */
  async run(ms: number): Promise<void> {
    const step = ms > 5_000 ? 400 : 50;
    for (const end = this.now + ms; this.now < end; this.now += step) {
      this.saver.tick();
      await this.settled();
    }
  }

  settled(): Promise<void> {
    return eventually(() => !this.saver.isBusy);
  }
}

test('HostStoreSaver uploads changed variables to the store and records the save in the log', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'first');
  const blobs = [await kernel.change('x', 100_000), await kernel.change('y', 200_000)];
  assert.equal(world.saver.standing('first').saved, false);
  await world.run(1_000);
  assert.equal(world.saver.standing('first'), { saved: true, since: 0, bytes: 0 });
  assert.is(kernel.log.saved, 3);
  const { hash, bytes } = blobs[0]!;
  const got: Uint8Array[] = [];
  const take = async (piece: Uint8Array): Promise<void> => void got.push(piece);
  assert.ok(await world.store.readBlob('first', { hash, bytes }, take));
  assert.is(Buffer.concat(got).length, bytes);
  const table = await world.store.latestTable('first');
  assert.equal(
    KernelLogStateMachine.from(table?.state)
      .state()
      .units.map(({ id }) => id),
    ['x', 'y'],
  );
});

test('changes in quick succession are saved once, unchanged blobs are sent once', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'quick');
  await kernel.change('kept', 50_000);
  for (let round = 0; round < 20; round++) await kernel.change('x', 50_000);
  await world.run(1_000);
  await kernel.change('x', 50_000);
  await world.run(3_000);
  const puts = world.raw.asked.filter((each) => each.startsWith('put'));
  assert.is(puts.filter((each) => each.includes('/blobs/')).length, 3, puts.join('\n'));
  assert.is(puts.filter((each) => each.includes('/tables/')).length, 2);
  assert.is(kernel.log.saved, kernel.log.changedAt + 0);
});

test('HostStoreSaver logs a store outage once, retries with backoff, and catches up afterwards', async () => {
  const world = new SaverWorld();
  const kernels = ['o1', 'o2', 'o3'].map((id) => new Kernel(world, id));
  world.raw.trouble = 'outage';
  for (const kernel of kernels) await kernel.change('x', 70_000);
  await world.run(120_000);
  assert.ok(world.raw.asked.length < 12, `${world.raw.asked.length} tries`);
  assert.equal(
    world.said.filter((each) => /kernels go on/.test(each)).length,
    world.said.length,
    world.said.join(),
  );
  assert.is(world.said.length, 1);
  for (let round = 0; round < 5; round++)
    for (const kernel of kernels) await kernel.change('x', 70_000);
  const { saved, since } = world.saver.standing('o2');
  assert.ok(!saved && since > 0);
  world.raw.trouble = '';
  await world.run(70_000);
  for (const kernel of kernels) assert.is(kernel.log.saved, 7, kernel.id);
  assert.is(world.said.length, 2);
  assert.match(world.said[1]!, 'again');
  // What came and went meanwhile was never sent.
  assert.is(world.raw.keys('/blobs/').length, 3);
});

test('HostStoreSaver treats denied access, a full store and a timeout as outages', async () => {
  for (const trouble of ['denied', 'full', 'silence'] as const) {
    const world = new SaverWorld(trouble === 'silence' ? 200 : undefined);
    const kernel = new Kernel(world, `t-${trouble}`);
    world.raw.trouble = trouble;
    await kernel.change('x', 70_000);
    await world.run(3_000);
    assert.is(world.said.length, 1, `${trouble}: ${world.said}`);
    world.raw.trouble = '';
    await world.run(70_000);
    assert.is(kernel.log.saved, 2, trouble);
  }
});

test('HostStoreSaver deletes old blobs at once if many, otherwise later, and keeps current ones', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'big');
  const kept = await kernel.change('kept', 3_000);
  for (let round = 0; round < 40; round++) {
    await kernel.change('x', 2_000);
    await world.run(600);
    const bytes = world.raw
      .keys('/blobs/')
      .reduce((sum, key) => sum + world.raw.objects.get(key)!.data.length, 0);
    assert.ok(bytes <= 3 * 5_000, `${bytes} bytes after ${round}`);
    assert.ok(world.raw.keys('/tables/').length <= 2);
  }
  assert.ok(world.raw.objects.has(`kernels/big/blobs/${kept.hash}`));
  await world.run(61_000);
  const last = await kernel.change('x', 2_000);
  await world.run(1_000);
  const table = await world.store.latestTable('big');
  for (const { buffers } of table!.state.units)
    assert.ok(world.raw.objects.has(`kernels/big/blobs/${buffers[0]!.hash}`));
  assert.is(world.raw.keys('/blobs/').length, 3, last.hash);
});

test('files that are being saved are pinned, and only then', async () => {
  const world = new SaverWorld(50);
  const kernel = new Kernel(world, 'pins');
  const blob = await kernel.change('x', 70_000);
  world.raw.trouble = 'silence';
  world.now += 600;
  world.saver.tick();
  assert.ok(world.saver.pinned('pins').has(blob.hash));
  await world.settled();
  assert.is(world.saver.pinned('pins').size, 0);
});

test('HostStoreSaver keeps saving other kernels when a blob file of one kernel is missing', async () => {
  const world = new SaverWorld();
  const [bad, good] = [new Kernel(world, 'bad'), new Kernel(world, 'good')];
  const { hash } = await bad.change('x', 70_000);
  await rm(join(root, 'bad', hash));
  await good.change('x', 70_000);
  await world.run(5_000);
  assert.is(good.log.saved, 2);
  assert.is(bad.log.saved, 0);
  assert.is(world.said.length, 1, 'told once');
  await bad.change('x', 70_000);
  await world.run(20_000);
  assert.is(bad.log.saved, 3);
});

test('HostStoreSaver stops saving for a replica that is not the leader or whose log has stopped', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'led');
  kernel.refuses = true;
  await kernel.change('x', 70_000);
  await world.run(1_000);
  assert.is(kernel.log.saved, 0);
  kernel.leads = false;
  await world.run(5_000);
  assert.ok(world.saver.standing('led').saved);
  assert.is(world.said.length, 0);
});

test('HostStoreSaver deletes all stored objects of an ended kernel, even during a save', async () => {
  const world = new SaverWorld();
  const other = new Kernel(world, 'other');
  const kernel = new Kernel(world, 'ends');
  await other.change('x', 70_000);
  await kernel.change('x', 70_000);
  await world.run(1_000);
  await kernel.change('x', 70_000);
  world.now += 5_000;
  world.saver.tick();
  world.saver.ended('ends');
  await world.run(1_000);
  assert.equal(world.raw.keys('ends'), []);
  await kernel.change('x', 70_000);
  await world.run(1_000);
  world.raw.trouble = 'outage';
  world.saver.ended('ends');
  await world.run(3_000);
  assert.ok(world.raw.keys('ends').length > 0);
  world.raw.trouble = '';
  await world.run(70_000);
  assert.equal(world.raw.keys('ends'), []);
  assert.is(world.raw.keys('other').length, 2);
});

test('a closed kernel is removed after the upload that its stopped replica began', async () => {
  const world = new SaverWorld();
  const saveTable = world.store.saveTable.bind(world.store);
  let finishUpload: (() => void) | undefined;
  world.store.saveTable = async (...args) => {
    await new Promise<void>((resolve) => {
      finishUpload = resolve;
    });
    return saveTable(...args);
  };
  await new Kernel(world, 'closed').change('x', 70_000);
  world.now += 5_000;
  world.saver.tick();
  await eventually(() => finishUpload !== undefined);
  world.saver.forget('closed');
  world.saver.ended('closed');
  world.saver.tick();
  finishUpload!();
  await world.run(1_000);
  assert.equal(world.raw.keys('closed'), []);
});

test('HostStoreSaver logs a refused deletion once, and keeps saving other kernels', async () => {
  const world = new SaverWorld();
  await new Kernel(world, 'deleted').change('x', 70_000);
  await world.run(1_000);
  const remove = world.raw.remove;
  world.raw.remove = () => Promise.reject(new NbosError('store-denied', 'no right to delete'));
  world.saver.ended('deleted');
  await world.run(3_000);
  const kernel = new Kernel(world, 'goes-on');
  await kernel.change('x', 70_000);
  await world.run(1_000);
  assert.ok(kernel.isSaved(kernel.log.changedAt));
  assert.equal(world.said, ['a deleted kernel stays in the store until it can be removed']);
  world.raw.remove = remove;
  await world.run(70_000);
  assert.equal(world.raw.keys('deleted'), []);
});

/** Names of the variables that a restore would find, with all their bytes. */
async function restorable({ store }: SaverWorld, id: string): Promise<string[]> {
  const units = (await store.latestTable(id))?.state.units ?? [];
  for (const blob of fileBlobsOf(units)) assert.ok(await store.readBlob(id, blob, async () => {}));
  return units.map((unit) => unit.id);
}

for (const lost of ['', '/blobs/', '/tables/', '/claims/'])
  test(`a store that loses ${lost || 'everything'} is noticed, repaired and reported`, async () => {
    const world = new SaverWorld();
    const kernel = new Kernel(world, 'idle');
    await kernel.change('x', 70_000);
    await world.run(1_000);
    // The second loss hits a kernel that has a claim.
    for (const [before, part] of ['', lost].entries()) {
      for (const key of world.raw.keys(part)) world.raw.objects.delete(key);
      world.now += AGENT_LIMITS.storeCheckMs;
      await world.run(2_000);
      assert.equal(await restorable(world, 'idle'), ['x']);
      assert.is(world.saver.losses, before + 1);
    }
    world.now += AGENT_LIMITS.storeCheckMs;
    await world.run(2_000);
    assert.is(world.said.filter((each) => each.includes('has lost state')).length, 2);
  });

for (const part of ['/blobs/', '/tables/'])
  test(`reading back finds a changed byte in ${part}, and the next save mends it`, async () => {
    const world = new SaverWorld();
    const kernel = new Kernel(world, 'rotten');
    await kernel.change('x', 70_000);
    await world.run(1_000);
    world.raw.objects.get(world.raw.keys(part)[0]!)!.data[40]! ^= 1;
    assert.is(await world.saver.isWhole('rotten', kernel, 'listed'), true);
    assert.is(await world.saver.isWhole('rotten', kernel, 'read-back'), false);
    await world.run(1_000);
    assert.is(await world.saver.isWhole('rotten', kernel, 'read-back'), true);
    assert.equal(await restorable(world, 'rotten'), ['x']);
  });

test('a host whose kernel began anew elsewhere does not repair the store', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'stale');
  await kernel.change('x', 70_000);
  await world.run(1_000);
  world.raw.objects.clear();
  await world.store.claims.begin('stale', await world.store.claims.claim('stale'), '');
  const keys = world.raw.keys();
  world.now += AGENT_LIMITS.storeCheckMs;
  await world.run(2_000);
  assert.equal(world.raw.keys(), keys);
});

test('the unfinished claim of a lost host does not make a saved kernel wait', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'claimed');
  await kernel.change('x', 70_000);
  await world.run(1_000);
  await world.store.claims.claim('claimed');
  assert.is(await world.saver.isWhole('claimed', kernel, 'listed'), true);
});

test('the store keeps the blobs of past states, and a lost one does not stop saving', async () => {
  const world = new SaverWorld();
  const kernel = new Kernel(world, 'history');
  const blobs: Blob[] = [];
  for (let cell = 0; cell < 3; cell++) {
    beginCell(kernel.log)();
    blobs.push(await kernel.change('x', 100_000));
  }
  const [lost, past, current] = blobs.map(({ hash }) => hash);
  world.lost.add(lost!);
  await rm(join(root, 'history', lost!));
  const stored = async (): Promise<Set<string>> => {
    for (let save = 0; save < 3; save++) {
      append(kernel.log, { v: 1, type: 'annotate' });
      world.saver.changed('history', kernel);
      await world.run(61_000);
    }
    return new Set((await world.store.objects('history')).blobs.map(({ hash }) => hash));
  };
  assert.equal(await stored(), new Set([past, current]));
  assert.equal(
    kernel.log.history.states.map(({ label }) => label.count),
    [0, 2],
  );
  beginCell(kernel.log)({ command: { is: 'drop' } });
  assert.equal(await stored(), new Set([current]));
});

test.run();
