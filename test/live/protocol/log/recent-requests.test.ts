import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { RecentRequests } from '../../../../live/protocol/log/recent-requests.ts';

const WORDS = ['', 'a', '1', '\n', '\t', '"', '\\', '],[', '😀', '\ud800'];

for (const max of [1, 64, 150])
  test(`random keys are remembered and forgotten as by a Map of ${max}`, () => {
    const random = seedrandom(String(max));
    const word = (): string => WORDS[Math.floor(random() * WORDS.length)]!;
    const [packed, plain] = [new RecentRequests(max), new Map<string, number>()];
    let session = '';
    for (let cell = 0; cell < 3_000; cell++) {
      if (random() < 0.02) session = word();
      const key = `${session}\n${word()}${word()}${word()}`;
      assert.is(packed.get(key), plain.get(key));
      if (plain.has(key)) continue;
      packed.add(key, cell);
      if (plain.set(key, cell).size > max) plain.delete(plain.keys().next().value!);
      assert.equal(packed.entries(), [...plain]);
    }
  });

test.run();
