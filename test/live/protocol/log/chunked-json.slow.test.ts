import { setImmediate as yieldToLoop } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  JSON_CHUNK_CHARS,
  parseInChunks,
  stringifyInChunks,
} from '../../../../live/protocol/log/chunked-json.ts';

const WORDS = ['', 'a', '"', '\\', '\\"', '],[', '},{"', ':', '__proto__', '7', 'ü😀', '\n'];
const LONG = JSON.stringify('x'.repeat(JSON_CHUNK_CHARS));

/** A value of about so many characters. */
function valueFrom(random: () => number, chars: number, level = 0): unknown {
  const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)]!;
  if (chars < 200 || level === 5)
    return pick([null, true, random(), undefined, [], {}, pick(WORDS).repeat(chars * 3)]);
  const length = pick([1, 2, 3, 100]);
  const members = Array.from({ length }, () => valueFrom(random, chars / length, level + 1));
  if (random() < 0.5) return members;
  const keyAt = (at: number): string => pick(WORDS) + (at || '');
  return Object.fromEntries(members.map((member, at) => [keyAt(at), member]));
}

async function iterationsDuring(work: Promise<unknown>): Promise<number> {
  let iterations = 0;
  const done = work.then(() => true);
  while (!(await Promise.race([done, yieldToLoop(false)]))) iterations++;
  return iterations;
}

test('random values are written and read as JSON does', async () => {
  for (let seed = 0; seed < 30; seed++) {
    const value = valueFrom(seedrandom(String(seed)), 3 * JSON_CHUNK_CHARS);
    assert.ok((await stringifyInChunks(value)) === JSON.stringify(value), `seed ${seed}`);
    const text = JSON.stringify(value, null, seed % 2);
    assert.ok(isDeepStrictEqual(await parseInChunks(text), JSON.parse(text)), `seed ${seed}`);
  }
});

test('a large text that is not JSON is refused', async () => {
  const lists = ['[L,]', '[,L]', '[L,,L]', '[L L]', '[L}', '[L', '[L],[L]', '["L]'];
  const objects = ['{L}', '{"a":L,}', '{a:L}', '{"a" L}', '{"a":L}}'];
  for (const form of [...lists, ...objects]) {
    const outcome = await parseInChunks(form.replaceAll('L', LONG)).catch((error) => error);
    assert.instance(outcome, SyntaxError, form);
  }
});

test('a deep value is read and written too, and not gone through for each level', async () => {
  const text = `${'['.repeat(500)}${LONG}${']'.repeat(500)}`;
  const again = parseInChunks(text).then(stringifyInChunks);
  assert.ok((await iterationsDuring(again)) < 50);
  assert.ok((await again) === text);
});

test('the event loop runs after each piece, and not at all for a small value', async () => {
  const buffers = Array.from({ length: 40_000 }, (_, bytes) => ({ hash: 'a'.repeat(64), bytes }));
  const value = { delta: { units: [{ buffers }] } };
  const text = JSON.stringify(value);
  assert.ok((await iterationsDuring(parseInChunks(text))) >= text.length / JSON_CHUNK_CHARS);
  assert.ok((await iterationsDuring(stringifyInChunks(value))) >= text.length / JSON_CHUNK_CHARS);
  assert.is(await iterationsDuring(parseInChunks('[1]').then(stringifyInChunks)), 0);
});

test.run();
