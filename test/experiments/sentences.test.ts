import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { Verdict } from '../../experiments/report/comparison-verdicts.ts';
import { notesOfSeeds } from '../../experiments/report/merge-notes-of-seeds.ts';
import { summarizeVerdicts } from '../../experiments/report/summary-text.ts';

function verdict(policy: string, savedShare: number, medianDelayMs: number): Verdict {
  const same = { baseline: 'reservation', setting: '', isSameWork: true, remarks: [] };
  const hours = { gpuHours: 1234, utilization: 0.596 };
  return { ...same, ...hours, policy, savedShare, medianDelayMs };
}

const BASE = verdict('reservation', 0, 3);

function allSentences(verdicts: readonly Verdict[]): string[] {
  const { findings, caveats } = summarizeVerdicts(verdicts);
  return [...findings, ...caveats];
}

test('the summary of a comparison has one sentence on GPU-hours and one on delays', () => {
  assert.equal(allSentences([BASE, verdict('notebookos', 0.579, 216)]), [
    'notebookos needed 58 % fewer GPU-hours than reservation for the same work.',
    'Half of the cells started within 3 ms under reservation and 0.22 s under notebookos.',
  ]);
  assert.equal(allSentences([BASE, verdict('lcp', 0.68, 225), verdict('mine', -0.031, 16_612)]), [
    'lcp needed 68 % fewer GPU-hours than reservation for the same work and mine 3 % more.',
    'Half of the cells started within 3 ms under reservation, 0.23 s under lcp and 17 s under mine.',
  ]);
});

test('the summary gives a range for several traces or clusters', () => {
  const twice = [BASE, verdict('a', 0.4, 100), BASE, verdict('a', 0.67, 200)];
  assert.equal(allSentences(twice), [
    'a needed 40 to 67 % fewer GPU-hours than reservation for the same work.',
    'Half of the cells started within 3 ms under reservation and 0.1 s to 0.2 s under a.',
  ]);
  assert.match(
    allSentences([...twice, verdict('a', -0.1, 150)])[0]!,
    'a needed between 10 % more and 67 % fewer GPU-hours',
  );
});

test('a headline counts all loads, and names the GPU-hours that a faster start has cost', () => {
  const at = (setting: string, baseMs: number, ownMs: number, ties = {}): Verdict[] => [
    { ...BASE, setting, medianDelayMs: baseMs },
    { ...verdict('a', -0.23, ownMs), setting, ties },
  ];
  const [headline] = allSentences([
    ...at('arrival rate 1', 1_000, 900, { medianDelayMs: ['reservation'] }),
    ...at('arrival rate 2', 60_000, 70_000),
    ...at('arrival rate 4', 600_000, 20_000),
  ]);
  assert.is(
    headline,
    'Under a, half of the cells started within 20 s, against 10 min under reservation (arrival rate 4).' +
      ' a needed 23 % more GPU-hours for that.' +
      ' Of all 3 settings, a did better in 1, did worse in 1 and tied in 1.',
  );
});

test('a headline names a longer tail beside a faster start, unless it may be chance', () => {
  const summaryWith = (ties: NonNullable<Verdict['ties']>) =>
    summarizeVerdicts(
      [1, 2].flatMap((rate) => {
        const same = { setting: `rate ${rate}`, seeds: 3 };
        return [
          { ...BASE, ...same, medianDelayMs: rate * 600_000, p99DelayMs: 4_800_000, p99TctMs: 6e6 },
          {
            ...verdict('a', 0, 60_000),
            ...same,
            p99DelayMs: rate * 5_400_000,
            p99TctMs: 6.6e6,
            ties,
          },
        ];
      }),
    );
  assert.is(summaryWith({}).setting, 'rate 2');
  assert.match(
    summaryWith({}).findings[0]!,
    /^Under a, half .* But under a, 99 % of the cells started within 3 h, against 1.3 h \(rate 2; longer in 2 of 2 settings\)/,
  );
  const tied = ['reservation'];
  assert.match(summaryWith({ p99DelayMs: tied }).findings[0]!, 'cells were answered within 1.8 h');
  assert.not.match(summaryWith({ p99DelayMs: tied, p99TctMs: tied }).findings[0]!, 'But');
});

test('a headline on saved GPU-hours names the longer waits', () => {
  const slower = { ...verdict('a', 0.9, 100), gpuHours: 123, p99DelayMs: 40_000 };
  assert.match(
    allSentences([{ ...BASE, p99DelayMs: 20_000 }, slower])[0]!,
    /^a needed 90 % fewer .* But under a, 99 % of the cells started within 40 s, against 20 s\.$/,
  );
});

test('the summary states no saving for a policy that did not do the same work', () => {
  const sentences = allSentences([BASE, { ...verdict('a', 0.9, 100), isSameWork: false }]);
  assert.not.match(sentences.join(' '), /90 %/);
  assert.match(sentences.join(' '), 'a did not do the same work as reservation');
  const elsewhere = allSentences([
    BASE,
    verdict('a', 0.5, 1),
    { ...verdict('a', 0.9, 1), isSameWork: false },
  ]);
  assert.match(elsewhere.join(' '), 'a needed 50 % fewer');
  assert.not.match(elsewhere.join(' '), 'did not do');
});

test('the summary of many policies names only the best and the slowest', () => {
  const many = [1, 2, 3, 4, 5, 6].map((i) => verdict(`p${i}`, i / 10, i * 1000));
  assert.equal(allSentences([BASE, ...many]), [
    'p6 needed the fewest GPU-hours: 60 % fewer than reservation for the same work.',
    'Half of the cells started within 3 ms under reservation and 6 s under p6.',
  ]);
});

test('the summary describes a single run on its own, and is empty without verdicts', () => {
  assert.equal(allSentences([BASE]), [
    'reservation needed 1,234 GPU-hours, and cells ran in 60 % of them.',
    'Half of the cells started within 3 ms.',
  ]);
  assert.equal(allSentences([]), []);
});

test('the summary opens with the measure that differs most', () => {
  const base = { ...BASE, p95DelayMs: 7_000_000, p99DelayMs: 7_200_000 };
  const quick = { ...verdict('a', 0.004, 3), p95DelayMs: 3, p99DelayMs: 26_000 };
  assert.equal(allSentences([base, quick]).slice(0, 2), [
    'Under a, 99 % of the cells started within 26 s, against 2 h under reservation.',
    'a needed 0.4 % fewer GPU-hours than reservation for the same work.',
  ]);
  const cheap = { ...verdict('a', 0.6, 3), p99DelayMs: 7_000_000 };
  assert.match(allSentences([base, cheap])[0]!, 'a needed 60 % fewer');
});

test('the summary adds digits until different numbers print differently', () => {
  assert.equal(allSentences([BASE, verdict('a', 0.579, 216), verdict('b', 0.582, 224)]), [
    'a needed 57.9 % fewer GPU-hours than reservation for the same work and b 58.2 % fewer.',
    'Half of the cells started within 3 ms under reservation, 0.216 s under a and 0.224 s under b.',
  ]);
});

test('the summary says when a policy knew run times in advance', () => {
  const sentences = allSentences([BASE, { ...verdict('a', 0.5, 3), knowsFuture: true }]);
  assert.match(sentences.at(-1)!, "a knew each cell's run time or peak memory");
});

test('the summary words a tie as equal GPU-hours, not as a saving of 0 %', () => {
  const first = (...others: Verdict[]): string => allSentences([BASE, ...others])[0]!;
  const tied = verdict('a', 0, 3);
  assert.is(
    first(tied, verdict('b', -1e-12, 3)),
    'a needed as many GPU-hours as reservation for the same work and b as many as reservation.',
  );
  const culling = { ...verdict('culling', 0, 3), stateLosses: 1 };
  assert.match(first(tied, culling), 'a needed as many GPU-hours as culling,');
  const many = [...'abcdef'].map((name) => verdict(name, 0, 3));
  assert.match(first(...many), 'No policy needed fewer GPU-hours than reservation');
});

/** A verdict over five seeds, whose minutes lost cannot be told from those of the policies `tied`. */
function losing(policy: string, minutes: number, tied: string[] = []): Verdict {
  const lost = { dailyLostMinutes: minutes, worstUserDailyLostMinutes: 2 * minutes };
  return { ...verdict(policy, 0, 3), ...lost, seeds: 5, ties: { dailyLostMinutes: tied } };
}

test('the summary opens with a tie if the interval includes zero, and names the best policy', () => {
  const [first] = allSentences([
    losing('reservation', 145, ['a', 'b']),
    losing('a', 135, ['reservation', 'b']),
    losing('b', 105, ['reservation', 'a']),
  ]);
  assert.match(first!, 'b ties with reservation and a: over 5 seeds');
  assert.not.match(first!, /against|1[0-4]5/);
});

test('the summary opens with the best policy, wherever it is listed', () => {
  const first = (...verdicts: Verdict[]): string => allSentences(verdicts)[0]!;
  assert.is(
    first(losing('reservation', 145, ['a']), losing('a', 135, ['reservation']), losing('b', 15)),
    'Under b, a user lost 15 minutes a day and the worst-off user 30, against 145 and 290 under reservation.',
  );
  const close = [losing('a', 16, ['b']), losing('b', 15, ['a'])];
  assert.match(first(losing('reservation', 145), ...close), /^Under b, .* b ties with a\.$/);
  const worse = [losing('reservation', 14), losing('a', 135), losing('b', 12)];
  assert.match(first(...worse), /^Under a, .* b did best, with 12 minutes\.$/);
  assert.match(first(losing('reservation', 14_528), losing('a', 2_000)), '2000 minutes in all');
});

test('the summary opens with the setting in which the policies differ most', () => {
  const at = (setting: string, ...verdicts: Verdict[]): Verdict[] =>
    verdicts.map((each) => ({ ...each, setting }));
  const [first] = allSentences([
    ...at('light', losing('reservation', 14, ['a']), losing('a', 12, ['reservation'])),
    ...at('heavy', losing('reservation', 145), losing('a', 15)),
  ]);
  assert.match(first!, /15 minutes a day.*against 145.*heavy/);
});

test('the summary states no saving and no delay whose interval includes zero', () => {
  const ties = { gpuHours: ['reservation'], p99DelayMs: ['reservation'] };
  const own = { ...verdict('a', 0.022, 3), p99DelayMs: 26_000, ties };
  const sentences = allSentences([{ ...BASE, p99DelayMs: 7_200_000 }, own]);
  assert.is(sentences[0], 'In GPU-hours, reservation ties with a.');
  assert.not.match(sentences.join(' '), /fewer|26 s/);
});

test('summarizeVerdicts warns that one seed gives no interval', () => {
  const { caveats } = summarizeVerdicts([{ ...BASE, seeds: 1 }, verdict('a', 0.5, 3)]);
  assert.match(caveats.join(), 'One seed gives no interval');
});

test('notesOfSeeds quotes the worst seed, and counts those without the note', () => {
  const runs = [0.075, 0, 0.4, 0.125].map((share, at) => ({
    seed: at + 1,
    notes: [...(share ? [`dropped ${100 * share} %`] : []), 'times are UTC'],
    noteFacts: [...(share ? [{ code: 'dropped', share }] : []), { code: 'times' }],
  }));
  assert.equal(notesOfSeeds(runs), [
    'dropped 40 %. That is seed 3, the worst of 4; the mean is 15 %, and the least 0 %',
    'times are UTC',
  ]);
});

test('a headline on batch jobs gives their mean wait, and names a longer longest wait', () => {
  const waiting = (policy: string, meanHours: number, longestHours: number): Verdict => ({
    ...losing(policy, 8_000 * meanHours),
    meanJobWaitMs: 3_600_000 * meanHours,
    longestWaitMs: 3_600_000 * longestHours,
  });
  const sentences = allSentences([waiting('reservation', 5, 7.5), waiting('a', 2, 20)]);
  assert.is(
    sentences[0],
    'Under a, jobs waited 2 h on average, against 5 h under reservation.' +
      ' But under a, the longest wait was 20 h, against 7.5 h.',
  );
  assert.not.match(sentences.join(), 'cell');
});

test.run();
