import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { applyJsonChange, jsonChangeBetween } from '../../util/json-changes.ts';

const TEXTS = [
  'null',
  '0',
  '""',
  '[]',
  '{}',
  '[1]',
  '{"0":1}',
  '[1,[2,3]]',
  '[1,[2,4]]',
  '{"a":null,"b":{"c":[1]}}',
  '{"a":1,"b":{"c":[2]}}',
  '{"a":1,"constructor":{"c":[2]}}',
  '{"a":2,"constructor":{"c":[2]}}',
  '{"__proto__":{"x":1}}',
  '{"__proto__":{"x":2}}',
];

test('a change leads from any value to any other, and leaves the first as it was', () => {
  for (const from of TEXTS)
    for (const to of TEXTS) {
      const before: unknown = JSON.parse(from);
      const change = jsonChangeBetween(before, JSON.parse(to));
      assert.is(change === undefined, from === to);
      if (change === undefined) continue;
      assert.is(JSON.stringify(applyJsonChange(before, JSON.parse(JSON.stringify(change)))), to);
      assert.is(JSON.stringify(before), from);
    }
});

test('a change names only what differs', () => {
  const change = jsonChangeBetween({ a: 'same', b: [1, 2] }, { a: 'same', b: [1, 3] });
  assert.equal(change, { b: { 1: [3] } });
});

test.run();
