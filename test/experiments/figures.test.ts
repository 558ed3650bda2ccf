import { parseHTML } from 'linkedom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import { durationLabel, formatThreeDigits } from '../../experiments/figures/drawing/numbers.ts';
import {
  barsFigure,
  completionTimeFigure,
  curvesFigure,
  delayFigure,
  drawFigures,
  gpuHoursFigure,
  gpusOverTimeFigure,
  moneyFigure,
  overheadStepsFigure,
  overviewFigure,
  type RunPlotData,
  subscriptionFigure,
  tornadoFigure,
} from '../../experiments/figures/index.ts';
import { downsampleMeans, integrateHours } from '../../experiments/figures/run-plot-data.ts';

const POLICIES = ['reservation', 'batch-fcfs', 'notebookos', 'lcp', 'gandiva', 'a<b>&c'];

function runColumns(policy: string, k: number): RunPlotData {
  const timeMs = Float64Array.from({ length: 1500 }, (_, i) => i * 60_000);
  const wave = timeMs.map((t) => 60 + k + 40 * Math.sin(t / 5e6));
  const cells = Float64Array.from({ length: 4000 }, (_, i) => 2 + 1.003 ** i * (k + 1)).sort();
  const numbers = SUMMARY_COLUMNS.filter(({ kind }) => kind !== 'text');
  return {
    label: policy,
    policy,
    replicas: policy === 'notebookos' ? 3 : 1,
    delaysMs: cells,
    tctsMs: cells.map((ms) => ms + 60_000),
    summary: Object.fromEntries(numbers.map(({ name }, i) => [name, 10 + i + k])),
    money: { costPerGpuHour: 3, userPriceFactor: 1.5, standbyRate: 0.1 },
    timeline: {
      timeMs,
      provisionedGpus: wave,
      allocatedGpus: wave,
      boundGpus: wave,
      demandedGpus: wave,
      subscriptionRatio: wave.map((gpus) => gpus / 50),
      subscriptionLimit: wave.map((gpus) => gpus / 20),
      sessionsOpen: wave,
      executionsRunning: wave,
      oracleGpus: wave,
      hosts: wave,
    },
  };
}

const RUNS = POLICIES.map(runColumns);
const interval = (mean: number) => ({ mean, low: mean - 1, high: mean + 1, count: 20 });

interface Drawn {
  readonly name: string;
  readonly title: string;
  readonly svg: string;
}

function all(): Drawn[] {
  const perPolicy = (x: number) =>
    POLICIES.map((policy, k) => ({ group: `group ${x}`, policy, x, value: interval(k + x) }));
  const values = [1, 2, 4].flatMap(perPolicy);
  const measures = [{ title: 'a measure', unit: 'GPU-hours', values }];
  const { figures } = drawFigures([
    overviewFigure(RUNS),
    gpusOverTimeFigure(RUNS),
    gpuHoursFigure(RUNS),
    delayFigure(RUNS),
    completionTimeFigure(RUNS),
    subscriptionFigure(RUNS),
    overheadStepsFigure(RUNS),
    moneyFigure(RUNS),
    barsFigure('bars', 'Bars', 'Groups.', measures),
    curvesFigure('curves', 'Curves', 'Lines.', { label: 'Hosts', log: true }, measures),
    tornadoFigure('tornado', 'Tornado', 'a measure', '%', [
      { label: 'one', lowSetting: '1', highSetting: '2', low: -3, high: 2 },
      { label: 'two', lowSetting: '1', highSetting: '2', low: Number.NaN, high: -1 },
    ]),
  ]);
  return figures.flatMap(({ name, title, panels }) => panels.map((svg) => ({ name, title, svg })));
}

test('a panel is a well-formed SVG with its numbers in words, and fetches nothing', () => {
  for (const { name, svg, title } of all()) {
    const { document } = parseHTML(svg);
    assert.ok(document.querySelector('svg > title')!.textContent!.startsWith(title), name);
    assert.match(document.querySelector('svg > desc')!.textContent!, /\d/, name);
    const withoutNames = svg.replaceAll(/ xmlns(:\w+)?="[^"]*"/g, '');
    assert.not.match(withoutNames, /https?:|url\(|@import|<image|<script|href=/);
    assert.not.match(svg, /NaN|undefined|Infinity|\[object/, name);
    assert.ok(!svg.includes('<b>'), `${name}: names are escaped`);
    for (const text of document.querySelectorAll('text'))
      assert.ok(text.textContent!.length > 0, `${name}: every tick has its label`);
  }
});

test('the figures of batch jobs do not speak of cells', () => {
  const jobs = RUNS.map((run) => ({ ...run, summary: { ...run.summary, sessions: 5, cells: 5 } }));
  const makers = [overviewFigure, gpusOverTimeFigure, gpuHoursFigure, delayFigure];
  makers.push(completionTimeFigure, overheadStepsFigure, moneyFigure);
  for (const { name, caption, panels } of drawFigures(makers.map((make) => make(jobs))).figures) {
    const texts = panels.map((svg) => parseHTML(svg).document.querySelector('svg')!.textContent);
    assert.not.match([caption, ...texts].join(' '), /\bcells?\b/, name);
    assert.match(caption, /\bjobs?\b/, name);
  }
});

test('every axis says its unit', () => {
  const units: Record<string, RegExp[]> = {
    overview: [/>GPU-hours</, />1 s</],
    gpus: [/\(hours\)/],
    'gpu-hours': [/GPU-hours/, /\(hours\)/],
    'delay-cdf': [/completed cells \(%\)/, /1 s/],
    'tct-cdf': [/completed cells \(%\)/, /1 min/],
    subscription: [/no unit/, /\(hours\)/],
    steps: [/\d m?s</],
    cost: [/>[$%]|\d %/],
    bars: [/>GPU-hours</],
    curves: [/>GPU-hours</, />Hosts</],
    tornado: [/\(%\)/],
  };
  for (const { name, svg } of all())
    for (const unit of units[name]!) assert.match(svg, unit, `${name}: ${unit}`);
});

test('every series is named, and every text begins and ends inside its panel', () => {
  const drawn = all();
  for (const name of new Set(drawn.map((each) => each.name))) {
    if (name === 'tornado') continue;
    const panels = drawn.filter((each) => each.name === name);
    const texts = panels.flatMap(({ svg }) => [
      ...parseHTML(svg).document.querySelectorAll('text'),
    ]);
    for (const policy of POLICIES)
      assert.ok(
        texts.some(({ textContent }) => textContent === policy),
        `${name}: ${policy}`,
      );
  }
  for (const { name, svg } of drawn) {
    const { document } = parseHTML(svg);
    const width = Number(document.querySelector('svg')!.getAttribute('width'));
    for (const text of document.querySelectorAll('svg > text')) {
      const size = Number(text.getAttribute('font-size') ?? 12);
      const end = Number(text.getAttribute('x')) + 0.52 * size * text.textContent!.length;
      assert.ok(end < width, `${name}: ${text.textContent}`);
    }
  }
});

test('figures are byte-identical for the same data, in any drawing order', () => {
  const once = all();
  assert.equal(all().reverse(), once.reverse());
});

test('a run without a single completed cell can be drawn', () => {
  const summary = { ...RUNS[0]!.summary, delay_p50_ms: Number.NaN, delay_p99_ms: Number.NaN };
  const none = new Float64Array(0);
  const empty = [{ ...RUNS[0]!, delaysMs: none, tctsMs: none, summary }];
  const { figures } = drawFigures([delayFigure(empty), overviewFigure(empty)]);
  for (const { panels } of figures) assert.not.match(panels[0]!, /NaN/);
});

test('downsampleMeans preserves the integral of a series', () => {
  const { timeMs, provisionedGpus } = RUNS[0]!.timeline;
  const thin = downsampleMeans(timeMs, provisionedGpus, 100);
  assert.ok(thin.length <= 101);
  const [x, y] = [thin.map((p) => p.x), thin.map((p) => p.y)].map((list) =>
    Float64Array.from(list),
  );
  const [whole, kept] = [integrateHours(timeMs, provisionedGpus), integrateHours(x!, y!)];
  assert.ok(Math.abs(whole.at(-1)! - kept.at(-1)!) < 1e-6 * whole.at(-1)!);
});

test('formatThreeDigits and durationLabel give short labels', () => {
  assert.equal([0, 0.5, 12.345, 999.5, 12_345.6, 123_456, 2_500_000].map(formatThreeDigits), [
    '0',
    '0.5',
    '12.3',
    '1,000',
    '12,346',
    '123k',
    '2.5M',
  ]);
  assert.is(formatThreeDigits(Number.NaN), '–');
  assert.equal(
    [0.001, 0.1, 1, 60, 300, 3600, 172_800].map((s) => durationLabel(s)),
    ['1 ms', '0.1 s', '1 s', '1 min', '5 min', '1 h', '2 d'],
  );
});

test('the overview shows the p99 of delays, as the main table does', () => {
  const summary = { ...RUNS[0]!.summary, delay_p99_ms: 42_000 };
  const { figures } = drawFigures([overviewFigure([{ ...RUNS[0]!, summary }])]);
  assert.match(figures[0]!.panels[0]!, /99\s% within 42\ss/);
});

test.run();
