import { join } from 'node:path';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import { minBy } from '../../core/min-by.ts';
import { pluralize } from '../../core/number-text.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { makeFolder, writeFileAtomicallySync } from '../../util/files/output.ts';
import { curvesFigure } from '../figures/curves.ts';
import { MEMORY_CAPTION, type MemoryTimeline, memoryFigure } from '../figures/gpu-memory-figure.ts';
import { darkModeCss, drawFigures, escapeMarkup, type Figure } from '../figures/index.ts';
import { writeCsv } from '../report/csv.ts';
import type { ResultTable } from '../report/findings.ts';
import { readMemoryTimeline } from '../report/memory-timeline.ts';
import { figureHtml, htmlDocument, tableHtml } from '../report/page.ts';
import { userLossText } from '../report/run-figures.ts';
import type { RunReproductionInfo } from '../run/perform-run.ts';
import { simulate } from '../run/simulate.ts';
import {
  ASSUMPTIONS_TEXT,
  CLASS_PROFILE_NAME,
  CULLING_POLICY_NAME,
  EVALUATED_POLICY_NAME,
  LOST_MINUTES_COLUMN,
  meanOverDays,
  minutesIntervalText,
  OOM_ERRORS_COLUMN,
  PLAIN_POLICY_NAME,
  type ServerSpec,
  serverConfig,
  tieSuffix,
} from './one-server-setup.ts';
import {
  DEMO_POLICIES,
  type DemoServer,
  type ServerVariant,
  type VariantResult,
} from './server-demo-variants.ts';

/** The report of `nbos demo --server`: what a group of people loses on one server. */

export interface ServerReport {
  /** the setting, and then the result */
  readonly finding: readonly [string, string];
  readonly tables: readonly ResultTable[];
  /** the command that simulates this server, for readers to fill in their own numbers */
  readonly command: string;
  /** the run folder of the pictured day under NotebookOS */
  readonly day: string;
}

const NAMES: Readonly<Record<string, string>> = {
  [EVALUATED_POLICY_NAME]: 'NotebookOS',
  [PLAIN_POLICY_NAME]: 'Plain sharing',
  [CULLING_POLICY_NAME]: 'Reserving, with culling',
};
const WORST = 'worst_user_daily_lost_minutes';
const RIVALS =
  'NotebookOS runs its default policy, shared; the policy named notebookos is that of the paper. Unlimited GPU memory is plain sharing on GPUs that never fill up, so cells only slow each other. Under plain sharing, everybody picks the emptiest GPU, and idle kernels are culled after an hour. Under reserving, each notebook holds a GPU until it has idled for 30 minutes.';

/** Writes report.html, its figures, three CSV files and the runs of one day into `out`. */
export async function writeServerReport(
  server: DemoServer,
  outcomes: readonly VariantResult[],
  out: string,
): Promise<ServerReport> {
  const ofKind = (kind: ServerVariant['kind']) =>
    outcomes.filter((each) => each.variant.kind === kind);
  const given = ofKind('given');
  const people = [...given, ...ofKind('people')].sort(
    (a, b) => a.variant.server.users - b.variant.server.users,
  );
  const range = [...given, ...ofKind('range')];
  const bound = ofKind('bound')[0]!;
  const report = {
    finding: [settingOf(server), resultOf(given, bound)] as const,
    tables: [
      givenTable([bound, ...given]),
      rivalsTable('range', 'With one assumption changed', range, ({ label }) => label),
      rivalsTable('people', 'With fewer people', people, (each) => `${each.server.users}`),
    ],
    command: commandOf(server),
    day: join(out, 'day', EVALUATED_POLICY_NAME),
  };
  const { figures, styles } = drawFigures(
    [await typicalDay(server, given, join(out, 'day')), peopleFigure(people)],
    { notebookos: NAMES[EVALUATED_POLICY_NAME]! },
  );
  const [memory, curves] = figures;
  const tables = report.tables.map((table) => tableHtml(table, styles));
  const body = `<header><h1>One GPU server, simulated</h1>
<p>${escapeMarkup(report.finding[0])}</p>
<p class="result">${escapeMarkup(report.finding[1])}</p></header>
<main>${figureHtml({ ...memory!, panels: memory!.panels.slice(0, 2) })}
<p>To watch that day in the dashboard: <code>npx nbos view ${escapeMarkup(report.day)}</code></p>
${tables[0]}${tables[1]}${figureHtml(curves!)}${tables[2]}
<div class="notes"><p>${RIVALS}</p><p>${machineText(server)}</p>
<p>${ASSUMPTIONS_TEXT}
<code>npx nbos experiment run sharing</code> changes these assumptions.</p></div>
<h2>Try your own numbers</h2><p><code>${escapeMarkup(report.command)}</code></p></main>`;
  makeFolder(join(out, 'figures'));
  const names = [...DEMO_POLICIES.map((name) => `day-${name}`), 'people-errors', 'people-minutes'];
  for (const [at, panel] of figures.flatMap(({ panels }) => panels).entries())
    writeFileAtomicallySync(join(out, 'figures', `${names[at]}.svg`), panel);
  writeDays(join(out, 'days.csv'), given);
  writeDays(join(out, 'people.csv'), people);
  writeDays(join(out, 'range.csv'), [...range, bound]);
  const style = `figure, section, .notes, main > p { margin: 0 0 1.5rem; }
.panels { grid-template-columns: repeat(auto-fit, minmax(min(100%, 20rem), 1fr)); }`;
  writeFileAtomicallySync(
    join(out, 'report.html'),
    htmlDocument('One GPU server, simulated', body, style + darkModeCss(body)),
  );
  return report;
}

function writeDays(path: string, outcomes: readonly VariantResult[]): void {
  const columns = [LOST_MINUTES_COLUMN, WORST, 'daily_wait_minutes', OOM_ERRORS_COLUMN];
  const rows = outcomes.flatMap(({ policy, variant, days }) =>
    days.map(({ seed, summary }) => {
      const values = columns.map((name) => summary[name]);
      return [policy, seed, ...values, variant.server.users, variant.label];
    }),
  );
  writeCsv(path, ['policy', 'seed', ...columns, 'users', 'variant'], rows);
}

function ramGbOf(server: ServerSpec): number {
  const [type] = hostTypesOf(resolveConfig(serverConfig(server)));
  return server.ramGb ?? Math.round(type!.memoryMb / 1000);
}

function machineText({ gpuLoadPercent }: ServerSpec): string {
  const load = gpuLoadPercent ? `${gpuLoadPercent} %` : 'on average half';
  return `A cell keeps ${load} of a GPU busy. Parking needs driver 575 or later.`;
}

function commandOf(server: DemoServer): string {
  const { profile, users, gpus, gpuGb, modelGb, gpuLoadPercent } = server;
  const load = gpuLoadPercent ? ` --gpu-load ${gpuLoadPercent}` : '';
  return `npx nbos demo --server --profile ${profile} --users ${users} --gpus ${gpus} --gpu-gb ${gpuGb} --model-gb ${modelGb} --ram-gb ${ramGbOf(server)}${load}`;
}

function settingOf(server: DemoServer): string {
  const { profile, users, gpus, gpuGb, modelGb } = server;
  const work =
    profile === CLASS_PROFILE_NAME ? 'follows one lesson' : 'works on separate notebooks';
  const sizes = profile.endsWith('-mixed') ? 'mixed sizes' : `${modelGb} GB`;
  return `A ${profile.split('-')[0]} of ${users} ${work}, on ${pluralize(gpus, 'GPU')} of ${gpuGb} GB with ${ramGbOf(server)} GB of RAM. We assume models of ${sizes}.`;
}

function resultOf([ours, plain]: readonly VariantResult[], bound: VariantResult): string {
  const mean = ({ days }: VariantResult, column: string) =>
    minutesText(meanOverDays(days, column).mean);
  const remaining =
    meanOverDays(ours!.days, OOM_ERRORS_COLUMN).mean > 0
      ? ` (${mean(ours!, OOM_ERRORS_COLUMN)} with NotebookOS)`
      : '';
  const errorsTie =
    meanOverDays(plain!.days, OOM_ERRORS_COLUMN).mean > 0
      ? tieSuffix(ours!.days, plain!.days, OOM_ERRORS_COLUMN)
      : '';
  return `Each person loses ${mean(ours!, LOST_MINUTES_COLUMN)} minutes a day with NotebookOS, and would lose ${mean(bound, LOST_MINUTES_COLUMN)} if GPU memory were unlimited${tieSuffix(ours!.days, bound.days, LOST_MINUTES_COLUMN)}. With plain sharing, each loses ${mean(plain!, LOST_MINUTES_COLUMN)} minutes${tieSuffix(ours!.days, plain!.days, LOST_MINUTES_COLUMN)}, and neighbours cause ${mean(plain!, OOM_ERRORS_COLUMN)} out-of-memory errors a day${remaining}${errorsTie}.`;
}

function givenTable(given: readonly VariantResult[]): ResultTable {
  return {
    name: 'days',
    title: `Means over ${pluralize(given[0]!.days.length, 'generated day')}; brackets are 95 % intervals`,
    columns: ['policy', 'out-of-memory errors a day', 'minutes lost per user', 'worst-off user'],
    rows: given.map(({ variant, policy, days }) => [
      variant.kind === 'bound' ? 'Unlimited GPU memory' : NAMES[policy]!,
      minutesIntervalText(meanOverDays(days, OOM_ERRORS_COLUMN)),
      minutesIntervalText(meanOverDays(days, LOST_MINUTES_COLUMN)),
      minutesText(meanOverDays(days, WORST).mean),
    ]),
  };
}

/** A row for each variant. One that changes nothing for plain sharing repeats the given figures. */
function rivalsTable(
  name: 'range' | 'people',
  title: string,
  outcomes: readonly VariantResult[],
  labelOf: (variant: ServerVariant) => string,
): ResultTable {
  const plain = outcomes.filter(({ policy }) => policy === PLAIN_POLICY_NAME);
  return {
    name,
    title: `${title}: out-of-memory errors a day, and minutes lost per user`,
    columns: [
      name === 'range' ? 'change' : name,
      'errors, NotebookOS',
      'errors, plain',
      'minutes, NotebookOS',
      'minutes, plain',
    ],
    rows: outcomes
      .filter(({ policy }) => policy === EVALUATED_POLICY_NAME)
      .map((ours) => {
        const rival = plain.find(({ variant }) => variant.server === ours.variant.server)!;
        const means = [OOM_ERRORS_COLUMN, LOST_MINUTES_COLUMN].flatMap((column) =>
          [ours, rival].map(({ days }) => minutesIntervalText(meanOverDays(days, column))),
        );
        return [labelOf(ours.variant), ...means];
      }),
  };
}

function peopleFigure(people: readonly VariantResult[]): Figure {
  const valuesOf = (column: string) =>
    people
      .filter(({ policy }) => policy !== CULLING_POLICY_NAME)
      .map(({ policy, variant, days }) => ({
        // This name gives the line the colour that NotebookOS has in every report.
        policy: policy === EVALUATED_POLICY_NAME ? 'notebookos' : NAMES[PLAIN_POLICY_NAME]!,
        x: variant.server.users,
        value: meanOverDays(days, column),
      }));
  return curvesFigure(
    'people',
    'Fewer people on the same server',
    'Vertical lines are 95 % intervals.',
    { label: 'people' },
    [
      {
        title: 'Out-of-memory errors',
        unit: 'a day, caused by neighbours',
        values: valuesOf(OOM_ERRORS_COLUMN),
      },
      { title: 'Minutes lost', unit: 'per person and day', values: valuesOf(LOST_MINUTES_COLUMN) },
    ],
  );
}

/**
 * The seed of the day on which the gap between NotebookOS and plain sharing is closest to its mean.
 * The distance of NotebookOS's own loss from its mean counts half as much, because readers mainly
 * compare the two pictures.
 */
function typicalSeed([ours, plain]: readonly VariantResult[]): number {
  const aboveMean = ({ days }: VariantResult): ((seed: number) => number) => {
    const { mean } = meanOverDays(days, LOST_MINUTES_COLUMN);
    return (seed) =>
      summaryValue(days.find((day) => day.seed === seed)!.summary, LOST_MINUTES_COLUMN) - mean;
  };
  const own = aboveMean(ours!);
  const rival = aboveMean(plain!);
  return minBy(ours!.days, ({ seed }) => [
    Math.abs(rival(seed) - own(seed)) + Math.abs(own(seed)) / 2,
  ])!.seed;
}

/** Draws the typical day, and leaves its runs in `folder`. */
async function typicalDay(
  server: DemoServer,
  given: readonly VariantResult[],
  folder: string,
): Promise<Figure> {
  const seed = typicalSeed(given);
  const request = { profile: server.profile, sessions: server.users, hours: 24, seed };
  const trace = synthesize(request);
  const courses: MemoryTimeline[] = [];
  for (const policy of DEMO_POLICIES) {
    const config = { ...serverConfig(server), seed };
    const out = join(folder, policy);
    const resolved = await resolvePolicy(policy, config);
    const source: RunReproductionInfo = {
      trace: { synthesize: request },
      seed,
      resample: false,
      policy: resolved.policy.name,
      policyHash: resolved.hash,
      options: config,
    };
    const provenance = { source };
    const { summary } = await simulate({ trace, policy, config, out, replace: true, provenance });
    const samples = await readMemoryTimeline(
      out,
      policy === CULLING_POLICY_NAME ? config.gpuSizeMb : 0,
    );
    courses.push({ name: NAMES[policy]!, result: userLossText(summary), samples });
  }
  return memoryFigure(
    "The GPUs' memory on a day with a typical difference",
    `The memory that the notebooks of ${pluralize(trace.sessions.count, 'user')} hold or wait for. ${MEMORY_CAPTION}`,
    courses,
    2,
  );
}
