import * as assert from 'uvu/assert';
import { waitUntilSafeToStop } from '../../../live/client/drain-wait.ts';
import type { HostStatus, KernelStatus } from '../../../live/protocol/api/admin-types.ts';
import { virtualSuite } from '../../support/virtual-time.ts';

const test = virtualSuite();
const HERE = { id: 'k/1', host: 'h1', pid: 7, role: 'leader', process: 'ready' };
const RUNNING = { queue: [{ state: 'running' }] };
const PINNED = { saving: { state: 'pinned', reason: 'a socket' } };

/** Each state lasts for one poll, and the last one for ever. Returns all that the user reads. */
async function waitThrough(states: object[], host = 'h1'): Promise<string> {
  const idle = {
    id: 'k',
    path: 'a.ipynb',
    user: 'ann',
    executor: 'k/1',
    replicas: [HERE],
    queue: [],
    pinned: [],
    unreplicated: [],
  };
  const status = async () => ({
    hosts: [{ id: 'h2' }, { id: 'h3' }] as HostStatus[],
    kernels: [
      { ...idle, ...(states.length > 1 ? states.shift() : states[0]) } as unknown as KernelStatus,
    ],
  });
  const told: string[] = [];
  const end = await waitUntilSafeToStop(status, host, 60_000, (text) => told.push(text)).then(
    () => 'safe',
    ({ code, message }) => `${code}: ${message}`,
  );
  return [...told, end].join('\n');
}

test('a drain waits for the cell, its saving and a move that begins late', async () => {
  const moving = { replicas: [HERE, { id: 'k/2', host: 'h2', role: 'learner' }] };
  const told = await waitThrough([
    RUNNING,
    RUNNING,
    { saving: { state: 'lagging' } },
    {},
    moving,
    {},
  ]);
  assert.match(told, /^.*running\n.*being saved.*\n.*moving\nsafe$/);
});

test('a drain says that it would break a majority, and waits while a removed host votes', async () => {
  const second = { id: 'k/2', host: 'h2', role: 'follower' };
  const beside = (host: string, role: string) => ({ replicas: [HERE, second, { host, role }] });
  assert.is(await waitThrough([beside('h3', 'follower')]), 'safe');
  assert.match(
    await waitThrough([beside('h3', 'gone')]),
    /^change-refused: .* would lose the majority of its replicas, because h3 is down$/,
  );
  const shrinking = [beside('removed', 'gone'), { replicas: [HERE, second] }, {}];
  assert.match(await waitThrough(shrinking), /^waiting: .*\nwaiting: .*only two\nsafe$/);
});

test('a cell that outlasts the wait, and state that cannot be saved, are named', async () => {
  assert.match(await waitThrough([RUNNING]), /change-refused: .*a\.ipynb of ann is running$/);
  assert.match(await waitThrough([PINNED]), /^change-refused: .*a socket/);
});

test('a drain does not wait for queued cells, standbys or cells on other hosts', async () => {
  assert.is(await waitThrough([{ queue: [{ state: 'waiting' }] }]), 'safe');
  assert.is(await waitThrough([{ ...RUNNING, ...PINNED, executor: 'k/2' }]), 'safe');
  assert.is(await waitThrough([RUNNING], 'h2'), 'safe');
});

test('a pin counts although the status names something else, until its process ends', async () => {
  const hidden = { saving: { state: 'incomplete', reason: 'x' }, pinned: ['g: generator'] };
  assert.match(await waitThrough([hidden]), /^change-refused: .*g: generator/);
  const ending = { ...hidden, notebookState: { is: 'saving', before: 'hibernation' } };
  const ended = { ...hidden, replicas: [{ ...HERE, pid: 0 }] };
  const told = await waitThrough([...Array(10).fill(ending), ended]);
  assert.match(told, /^waiting: .* is hibernating.*\nsafe$/);
});

test('a drain waits for leftovers, but not for a caveat beside them', async () => {
  const saving = { state: 'caveats', reason: 'loss: graph' };
  const graph = { saving, pinned: ['loss: graph'], pinKinds: ['graph'] };
  assert.match(await waitThrough([...Array(10).fill(graph), {}]), /^waiting: .*leftovers.*\nsafe$/);
  const both = { saving, pinned: ['loss: graph', 'm: edited'], pinKinds: ['graph', 'changed'] };
  assert.match(await waitThrough([both]), /^change-refused: .*m: edited/);
});

test.run();
