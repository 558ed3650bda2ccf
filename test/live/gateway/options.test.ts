import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OPTIONS } from '../../../core/config/options.ts';
import { createEngineClient } from '../../../live/agent/container/engine-client.ts';
import { ENGINE_LIMIT_OPTIONS } from '../../../live/agent/container/limits.ts';
import { KERNEL_LIMIT_OPTIONS } from '../../../live/agent/kernel/limits.ts';
import { AGENT_LIMIT_OPTIONS } from '../../../live/agent/limits.ts';
import { REPLICA_LIMIT_OPTIONS } from '../../../live/agent/replica/options.ts';
import { HTTP_LIMIT_OPTIONS } from '../../../live/gateway/http/limits.ts';
import { GATEWAY_LIMIT_OPTIONS } from '../../../live/gateway/limits.ts';
import { WORKLOAD_LIMIT_OPTIONS } from '../../../live/gateway/workloads/limits.ts';
import { checkLimitConsistency, LIVE_OPTIONS } from '../../../live/options.ts';
import { QUOTA_DEFINITIONS } from '../../../live/protocol/api/quotas.ts';
import { INBOX_LIMIT_OPTIONS } from '../../../live/protocol/jupyter/inbox-limits.ts';
import { StoreCipher } from '../../../live/protocol/keys/store-encryption.ts';
import { openKernelStore } from '../../../live/site/resolve-cluster-settings.ts';
import { SIMULATOR_OPTIONS } from '../../../live/site/simulator-only-options.ts';
import { parseSetArguments } from '../../../util/config/config.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { sources } from '../../system/repository/source-files.ts';
import { served } from './server/http-server.ts';

const PARTS = [
  GATEWAY_LIMIT_OPTIONS,
  HTTP_LIMIT_OPTIONS,
  AGENT_LIMIT_OPTIONS,
  REPLICA_LIMIT_OPTIONS,
  KERNEL_LIMIT_OPTIONS,
  ENGINE_LIMIT_OPTIONS,
  INBOX_LIMIT_OPTIONS,
  WORKLOAD_LIMIT_OPTIONS,
];

test('no two options have one name', () => {
  const names = [OPTIONS, ...PARTS].flatMap((part) => Object.keys(part));
  // The simulator honours this option of a host, with another default.
  assert.equal(
    names.filter((name, at) => names.indexOf(name) !== at),
    ['askForRoom'],
  );
});

test('each limit has a meaning, and a unit unless it counts things', () => {
  for (const [name, { unit, meaning }] of Object.entries(LIVE_OPTIONS)) {
    assert.ok(meaning.length > 10, name);
    assert.is(/(Ms|Min|Bytes|Days|Mb)$/.test(name), unit !== '', name);
  }
});

test('each limit is read by some part of the system', () => {
  const code = ['live', 'cli']
    .map((folder) => join(PROJECT_ROOT, folder))
    .flatMap((folder) =>
      (readdirSync(folder, { recursive: true }) as string[]).map((name) => join(folder, name)),
    )
    .filter((path) => path.endsWith('.ts'))
    .map((path) => readFileSync(path, 'utf8'))
    .join('\n')
    // Comments, texts and the lines that define limits are no use of a limit.
    .replace(/^\s*(\/?\*|\/\/).*|^ {2}\w+: \[|'.*'/gm, '');
  const words = new Set(code.match(/\w+/g));
  for (const { option } of Object.values(QUOTA_DEFINITIONS)) words.add(option);
  assert.equal(
    Object.keys(LIVE_OPTIONS).filter((name) => !words.has(name)),
    [],
  );
});

test("neither the scheduler nor the live system reads what is called a simulator's option", () => {
  const read = sources()
    // A gateway switches reclamation off.
    .filter(({ path }) => /^(core|live)\//.test(path) && !path.endsWith('/idle-timeout.ts'))
    .flatMap(({ text }) => text.match(/\bconfig\.\w+|\{[^{}]*\}(?= =\s+[\w.#]*config;)/g) ?? [])
    .flatMap((use) => use.split(/\W+/));
  assert.ok(read.includes('storeWriteMbPerS'));
  assert.equal(
    read.filter((name) => SIMULATOR_OPTIONS.has(name) && name !== 'reclamation'),
    [],
  );
});

test('parseSetArguments rejects bad values, and suggests a name for a misspelled option', () => {
  const table = { ...OPTIONS, ...LIVE_OPTIONS };
  assert.equal(parseSetArguments(['suspectMs=900', 'replicas=1'], table), {
    suspectMs: 900,
    replicas: 1,
  });
  const hintOf = (word: string): string => {
    try {
      parseSetArguments([word], table);
    } catch (error) {
      const { code, message, hint } = error as { code: string; message: string; hint: string };
      return `${code} ${message} ${hint}`;
    }
    return 'taken';
  };
  assert.match(
    hintOf('hibernateAfterMins=5'),
    /config-unknown-key .*Did you mean hibernateAfterMin/,
  );
  assert.match(hintOf('suspectMs=soon'), /config-bad-value .*suspectMs.*"soon"/);
  for (const word of [
    'suspectMs=-1',
    'tickMs=0',
    'connections=0',
    'connections=1.5',
    'startMs=9999999999',
    'cellWarnShare=20',
  ])
    assert.match(hintOf(word), /config-bad-value/, word);
  for (const [name, { default: value, meaning }] of Object.entries(LIVE_OPTIONS)) {
    assert.is(hintOf(`${name}=${value}`), 'taken');
    if (meaning.includes('0: ')) assert.is(hintOf(`${name}=0`), 'taken');
  }
});

test('limits that contradict each other are refused', () => {
  assert.throws(() => checkLimitConsistency({ tokenDays: 9_000 }), /does not fit tokenDays=9000/);
  assert.not.throws(() => checkLimitConsistency({ tokenDays: 9_000, mostTokenDays: 9_000 }));
});

test('tokens and headers follow their options', async () => {
  const http = await served({ limits: { tokenDays: 2, mostTokenDays: 3, headerBytes: 4_096 } });
  const add = (json: object) => http.ask('/nbos/tokens', { method: 'POST', json });
  try {
    const { endsAt } = await (await add({ name: 'ann' })).json();
    assert.is(Math.round((new Date(endsAt).getTime() - Date.now()) / 86_400_000), 2);
    assert.is((await add({ name: 'bob', days: 4 })).status, 400);
    assert.is((await http.ask('/api', { headers: { long: 'x'.repeat(5_000) } })).status, 431);
  } finally {
    await http.stop();
  }
});

test('a move has its own time, which may be longer than that of a new kernel', async () => {
  const http = await served({ limits: { createMs: 200 } });
  try {
    const { id } = await (await http.ask('/api/kernels', { method: 'POST' })).json();
    Object.assign(http.admin, { migrate: () => sleep(250, {}) });
    const moved = await http.ask(`/nbos/kernels/${id}/migrate`, { method: 'POST', json: {} });
    assert.is(moved.status, 200);
  } finally {
    await http.stop();
  }
});

test('Redis is waited for as long as its option says', async () => {
  const silent = createServer((socket) => socket.resume()).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const url = `redis://127.0.0.1:${(silent.address() as AddressInfo).port}/0`;
  const limits = { storeTries: 1, storeStallMs: 10_000, redisCommandMs: 20 };
  const store = openKernelStore(url, new StoreCipher(Buffer.alloc(32)), limits)!;
  const error = await store.kernels().catch(String);
  await store.close();
  silent.close();
  assert.match(String(error), /timed out/);
});

test('a container engine is waited for as long as its option says', async () => {
  const engine = createEngineClient('unix:///nowhere', {}, { engineMs: 7 });
  const error = await engine.ask('nothing', () => new Promise(() => {})).catch(String);
  assert.match(String(error), /no answer within 7 ms/);
});

test.run();
