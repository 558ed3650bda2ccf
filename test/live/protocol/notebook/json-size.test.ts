import * as fc from 'fast-check';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  assertJsonSafeToParse,
  measureJson,
} from '../../../../live/protocol/notebook/json-size.ts';
import { splitIntoLines } from '../../../../live/protocol/notebook/model.ts';
import { FIRST_SEED } from '../../../support/seeds.ts';

test('measureJson never underestimates the indented text', async () => {
  const texts = fc.dictionary(fc.string(), fc.string({ unit: fc.constantFrom('\n', '"', '[') }));
  const property = fc.property(fc.jsonValue(), texts, (value, bundle) => {
    const split = Object.entries(bundle).map(([key, text]) => [key, splitIntoLines(text)]);
    const indented = JSON.stringify([value, Object.fromEntries(split)], null, 1);
    const { bytes } = measureJson(Buffer.from(JSON.stringify([value, bundle]))).indented;
    return bytes >= Buffer.byteLength(indented);
  });
  await fc.assert(property, { seed: FIRST_SEED, numRuns: 500 });
});

test('assertJsonSafeToParse refuses deep nesting and millions of objects, but not their like in a text', () => {
  const check = (json: string) => () => assertJsonSafeToParse(Buffer.from(json));
  for (const json of ['['.repeat(501), `[${'{},'.repeat(3_000_000)}{}]`]) {
    assert.throws(check(json), /nested 501 levels|too many/);
    assert.not.throws(check(JSON.stringify(`"${json}`)));
  }
});

test.run();
