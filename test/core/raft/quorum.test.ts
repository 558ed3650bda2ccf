import * as fc from 'fast-check';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  allMemberIds,
  applyConfigChange,
  type ConfigChange,
  configurationOf,
  isConfiguration,
} from '../../../core/raft/log/configuration.ts';
import { majoritySize, reachedByQuorum, tallyVotes } from '../../../core/raft/quorum.ts';

const SEED = 20_140_619;

test('any two majorities meet', () => {
  for (let voters = 1; voters <= 9; voters++) {
    assert.ok(2 * majoritySize(voters) > voters);
    assert.ok(2 * (majoritySize(voters) - 1) <= voters);
  }
});

test('reachedByQuorum returns the largest number that a majority has reached', async () => {
  const numbers = fc.array(fc.integer({ min: 0, max: 9 }), { minLength: 1, maxLength: 7 });
  await fc.assert(
    fc.property(numbers, (reached) => {
      const config = configurationOf(reached.map((_, at) => at + 1));
      const found = reachedByQuorum(config, (id) => reached[id - 1]!);
      const have = (min: number): number => reached.filter((number) => number >= min).length;
      assert.ok(have(found) >= majoritySize(reached.length));
      assert.ok(have(found + 1) < majoritySize(reached.length));
    }),
    { seed: SEED },
  );
  assert.is(
    reachedByQuorum(configurationOf([], [1]), () => 5),
    0,
  );
});

test('tallyVotes decides exactly when the outstanding votes cannot change the result', async () => {
  const votes = fc.array(fc.constantFrom(true, false, undefined), { minLength: 1, maxLength: 7 });
  await fc.assert(
    fc.property(votes, (given) => {
      const config = configurationOf(given.map((_, at) => at + 1));
      const cast = new Map<number, boolean>();
      for (const [at, vote] of given.entries()) if (vote !== undefined) cast.set(at + 1, vote);
      const granted = given.filter((vote) => vote === true).length;
      const open = given.filter((vote) => vote === undefined).length;
      const best = granted + open >= majoritySize(given.length);
      const worst = granted >= majoritySize(given.length);
      assert.is(tallyVotes(config, cast), worst ? 'won' : best ? 'open' : 'lost');
    }),
    { seed: SEED },
  );
});

test('tallyVotes ignores the votes of non-members and learners', () => {
  const votes = new Map([
    [1, true],
    [4, true],
    [9, true],
  ]);
  assert.is(tallyVotes(configurationOf([1, 2, 3], [4]), votes), 'open');
});

const CHANGES = fc.array(
  fc.record({
    kind: fc.constantFrom<ConfigChange['kind']>('add-learner', 'promote', 'demote', 'remove'),
    member: fc.integer({ min: 1, max: 6 }),
  }),
  { maxLength: 30 },
);

test('applyConfigChange gives a valid configuration that differs by at most one voter', async () => {
  await fc.assert(
    fc.property(CHANGES, (changes) => {
      let config = configurationOf([1, 2, 3]);
      for (const change of changes) {
        const next = applyConfigChange(config, change, 5);
        if (typeof next === 'string') continue;
        assert.ok(isConfiguration(next));
        assert.ok(next.voters.length >= 1 && allMemberIds(next).length <= 5);
        const both = config.voters.filter((id) => next.voters.includes(id)).length;
        const either = new Set([...config.voters, ...next.voters]).size;
        assert.ok(either - both <= 1, 'one voter at most comes or goes');
        config = next;
      }
    }),
    { seed: SEED },
  );
});

test('applyConfigChange returns an error code for an invalid change', () => {
  const config = configurationOf([1], [2]);
  const cases: [ConfigChange['kind'], number, number, string][] = [
    ['add-learner', 1, 9, 'already-member'],
    ['add-learner', 3, 2, 'too-many-members'],
    ['promote', 1, 9, 'not-a-learner'],
    ['demote', 2, 9, 'not-a-voter'],
    ['demote', 1, 9, 'last-voter'],
    ['remove', 1, 9, 'last-voter'],
    ['remove', 7, 9, 'not-a-member'],
  ];
  for (const [kind, member, max, mistake] of cases)
    assert.is(applyConfigChange(config, { kind, member }, max), mistake);
});

test.run();
