import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OPTIONS } from '../../../core/config/options.ts';
import { KERNEL_OPTIONS } from '../../../live/agent/kernel/limits.ts';
import { AGENT_OPTIONS } from '../../../live/agent/limits.ts';
import { REPLICA_OPTIONS } from '../../../live/agent/replica/options.ts';
import { HTTP_OPTIONS } from '../../../live/gateway/http/limits.ts';
import { GATEWAY_OPTIONS } from '../../../live/gateway/limits.ts';
import { consistentLimits, LIVE_OPTIONS } from '../../../live/options.ts';
import { parseSettings } from '../../../traces/files/config.ts';

const PARTS = [GATEWAY_OPTIONS, HTTP_OPTIONS, AGENT_OPTIONS, REPLICA_OPTIONS, KERNEL_OPTIONS];

test('no two options have one name', () => {
  const names = [OPTIONS, ...PARTS].flatMap((part) => Object.keys(part));
  assert.equal([...new Set(names)], names);
});

test('each limit has a meaning, and a unit unless it counts things', () => {
  for (const [name, { unit, meaning }] of Object.entries(LIVE_OPTIONS)) {
    assert.ok(meaning.length > 10, name);
    assert.is(/(Ms|Min|Bytes|Days|Mb)$/.test(name), unit !== '', name);
  }
});

test('a wrong one is refused, with the name that was probably meant', () => {
  const table = { ...OPTIONS, ...LIVE_OPTIONS };
  assert.equal(parseSettings(['suspectMs=900', 'replicas=1'], table), {
    suspectMs: 900,
    replicas: 1,
  });
  const hintOf = (word: string): string => {
    try {
      parseSettings([word], table);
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
    'filesAtOnce=1.5',
    'startMs=9999999999',
    'patienceShare=20',
  ])
    assert.match(hintOf(word), /config-bad-value/, word);
  for (const [name, { default: value, meaning }] of Object.entries(LIVE_OPTIONS)) {
    assert.is(hintOf(`${name}=${value}`), 'taken');
    if (meaning.includes('0: ')) assert.is(hintOf(`${name}=0`), 'taken');
  }
});

test('limits that contradict each other are refused', () => {
  assert.throws(() => consistentLimits({ suspectMs: 200 }), /does not fit hostBeatMs=250/);
  assert.not.throws(() => consistentLimits({ suspectMs: 200, hostBeatMs: 50 }));
});

test.run();
