import { join } from 'node:path';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import { minBy } from '../../core/min-by.ts';
import { counted } from '../../core/text.ts';
import { configFor, resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import { makeFolder, writeWholeFile } from '../../traces/files/output.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import { curvesFigure } from '../figures/curves.ts';
import { dayFigure } from '../figures/day.ts';
import { darkRules, drawFigures, escapeText, type Figure } from '../figures/index.ts';
import { writeCsv } from '../report/csv.ts';
import { recordDay } from '../report/day-recorder.ts';
import type { Table } from '../report/findings.ts';
import { figureHtml, htmlDocument, tableHtml } from '../report/page.ts';
import {
  CARRIES_TEXT,
  type Crowd,
  capacityOf,
  capacityText,
  ERRORS,
  LOST,
  MAX_ERRORS,
  MAX_LOST_MINUTES,
} from './crowds.ts';
import {
  ASSUMPTIONS,
  CULLING,
  intervalText,
  meanOver,
  OURS,
  PLAIN,
  type Server,
  serverConfig,
} from './one-server.ts';

/** The report of `nbos demo --server`: how many people a server carries, and one day on it. */

export interface DemoServer extends Server {
  readonly profile: PeopleName;
}

export interface ServerReport {
  readonly finding: string;
  readonly tables: readonly Table[];
  /** the command that simulates this server, for readers to fill in their own numbers */
  readonly command: string;
}

const NAMES = {
  [OURS]: 'NotebookOS',
  [PLAIN]: 'Plain sharing',
  [CULLING]: 'Reserving, with culling',
} as const;
export const DEMO_POLICIES = [OURS, PLAIN, CULLING] as const;
const WORST = 'worst_user_daily_lost_minutes';
export const TIE_TEXT =
  'Everybody works on a different notebook here; a class that follows one lesson gains far less. With room to spare, the two only tie. Other assumptions about load, memory peaks and the driver can also shrink a gain to a tie.';
const RIVALS =
  'NotebookOS runs its default policy, shared; the policy named notebookos is that of the paper. Under plain sharing, everybody picks the emptiest GPU, and idle kernels are culled after an hour. Under reserving, each notebook holds a GPU until it has idled for 30 minutes.';

/** Writes report.html, its figures, days.csv and people.csv into `out`. */
export async function writeServerReport(
  server: DemoServer,
  crowds: readonly Crowd[],
  out: string,
): Promise<ServerReport> {
  const given = DEMO_POLICIES.map((policy) => crowdOf(crowds, policy, server.users)!);
  const report = {
    finding: findingOf(server, crowds),
    tables: [peopleTable(crowds), daysTable(given)],
    command: commandOf(server),
  };
  const { figures, styles } = drawFigures([peopleFigure(crowds), await typicalDay(server, given)], {
    notebookos: NAMES[OURS],
  });
  const sections = figures.map(
    (each, at) => figureHtml(each) + tableHtml(report.tables[at]!, styles),
  );
  const body = `<header><h1>One GPU server, simulated</h1>
<p class="result">${escapeText(report.finding)}</p>
<p>${TIE_TEXT} <code>npx nbos experiment run sharing</code> shows the range.</p></header>
<main>${sections.join('\n')}
<div class="notes"><p>${RIVALS}</p><p>${machineText(server)}</p><p>${ASSUMPTIONS}</p></div>
<h2>Try your own numbers</h2><p><code>${escapeText(report.command)}</code></p></main>`;
  makeFolder(join(out, 'figures'));
  const names = ['people-errors', 'people-minutes', ...DEMO_POLICIES.map((name) => `day-${name}`)];
  for (const [at, panel] of figures.flatMap(({ panels }) => panels).entries())
    writeWholeFile(join(out, 'figures', `${names[at]}.svg`), panel);
  writeDays(join(out, 'days.csv'), given);
  writeDays(join(out, 'people.csv'), crowds);
  const style = `figure, section, .notes { margin: 0 0 1.5rem; }
.panels { grid-template-columns: repeat(auto-fit, minmax(min(100%, 20rem), 1fr)); }`;
  writeWholeFile(
    join(out, 'report.html'),
    htmlDocument('One GPU server, simulated', body, style + darkRules(body)),
  );
  return report;
}

function crowdOf(crowds: readonly Crowd[], policy: string, users: number): Crowd | undefined {
  return crowds.find((each) => each.policy === policy && each.users === users);
}

function writeDays(path: string, crowds: readonly Crowd[]): void {
  const columns = [LOST, WORST, 'daily_wait_minutes', ERRORS];
  const rows = crowds.flatMap(({ policy, users, days }) =>
    days.map(({ seed, summary }) => [policy, seed, ...columns.map((name) => summary[name]), users]),
  );
  writeCsv(path, ['policy', 'seed', ...columns, 'users'], rows);
}

function ramGbOf(server: Server): number {
  const [type] = hostTypesOf(resolveConfig(serverConfig(server)));
  return server.ramGb ?? Math.round(type!.memoryMb / 1000);
}

function machineText(server: Server): string {
  const load = server.gpuLoadPercent ? `${server.gpuLoadPercent} %` : 'on average half';
  return `A cell keeps ${load} of a GPU busy. The server has driver 575 or later, and ${ramGbOf(server)} GB of RAM in which to park idle notebooks.`;
}

function commandOf(server: DemoServer): string {
  const { profile, users, gpus, gpuGb, modelGb, gpuLoadPercent } = server;
  const load = gpuLoadPercent ? ` --gpu-load ${gpuLoadPercent}` : '';
  return `npx nbos demo --server --profile ${profile} --users ${users} --gpus ${gpus} --gpu-gb ${gpuGb} --model-gb ${modelGb} --ram-gb ${ramGbOf(server)}${load}`;
}

function findingOf(
  { profile, gpus, gpuGb, modelGb }: DemoServer,
  crowds: readonly Crowd[],
): string {
  const [ours, plain] = [OURS, PLAIN].map((policy) => capacityText(capacityOf(crowds, policy)));
  const models = profile.endsWith('-mixed') ? 'models of mixed sizes' : `${modelGb} GB models`;
  return `With ${models} on ${counted(gpus, 'GPU')} of ${gpuGb} GB, a server carries a ${profile.split('-')[0]} of ${ours} with NotebookOS, and of ${plain} with plain sharing.`;
}

function peopleTable(crowds: readonly Crowd[]): Table {
  const sizes = [...new Set(crowds.map(({ users }) => users))].sort((a, b) => a - b);
  return {
    name: 'people',
    title: `Out-of-memory errors a day and minutes lost per user: means over ${counted(crowds[0]!.days.length, 'generated day')}`,
    columns: [
      'people',
      'errors, NotebookOS',
      'errors, plain',
      'minutes, NotebookOS',
      'minutes, plain',
    ],
    rows: sizes.map((users) => [
      String(users),
      ...[ERRORS, LOST].flatMap((column) =>
        [OURS, PLAIN].map((policy) =>
          intervalText(meanOver(crowdOf(crowds, policy, users)!.days, column)),
        ),
      ),
    ]),
  };
}

function daysTable(given: readonly Crowd[]): Table {
  return {
    name: 'days',
    title: `With ${counted(given[0]!.users, 'user')}; brackets are 95 % intervals`,
    columns: ['policy', 'minutes lost per user', 'worst-off user', 'out-of-memory errors a day'],
    rows: given.map(({ days }, at) => [
      NAMES[DEMO_POLICIES[at]!],
      intervalText(meanOver(days, LOST)),
      minutesText(meanOver(days, WORST).mean),
      meanOver(days, ERRORS).mean.toFixed(2),
    ]),
  };
}

function peopleFigure(crowds: readonly Crowd[]): Figure {
  const valuesOf = (column: string) =>
    crowds
      .filter(({ policy }) => policy !== CULLING)
      .map(({ policy, users, days }) => ({
        // This name gives the line the colour that NotebookOS has in every report.
        policy: policy === OURS ? 'notebookos' : NAMES[PLAIN],
        x: users,
        value: meanOver(days, column),
      }));
  return curvesFigure(
    'people',
    'More people on the same server',
    `${CARRIES_TEXT} Bands are 95 % intervals.`,
    { label: 'people' },
    [
      {
        title: 'Out-of-memory errors',
        unit: 'a day, caused by neighbours (square-root scale)',
        limit: MAX_ERRORS,
        scale: 'sqrt',
        values: valuesOf(ERRORS),
      },
      {
        title: 'Minutes lost',
        unit: 'per person and day',
        limit: MAX_LOST_MINUTES,
        values: valuesOf(LOST),
      },
    ],
  );
}

/** Draws the day whose losses under NotebookOS and plain sharing are closest to their means. */
async function typicalDay(server: DemoServer, given: readonly Crowd[]): Promise<Figure> {
  const valueOn = (seed: number, { days }: Crowd, column: string): number =>
    summaryValue(days.find((each) => each.seed === seed)!.summary, column);
  const means = given
    .filter(({ policy }) => policy !== CULLING)
    .map((crowd) => ({ crowd, mean: meanOver(crowd.days, LOST).mean }));
  const { seed } = minBy(given[0]!.days, (each) => [
    means.reduce(
      (sum, { crowd, mean }) => sum + Math.abs(valueOn(each.seed, crowd, LOST) / mean - 1),
      0,
    ),
  ])!;
  const trace = synthesize({ profile: server.profile, sessions: server.users, hours: 24, seed });
  const days = [];
  for (const [at, name] of DEMO_POLICIES.entries()) {
    const { policy } = await resolvePolicy(name, serverConfig(server));
    const config = configFor(policy, serverConfig(server), { seed });
    const result = `${minutesText(valueOn(seed, given[at]!, LOST))} minutes lost per user, ${counted(valueOn(seed, given[at]!, ERRORS), 'out-of-memory error')}`;
    days.push({ name: NAMES[name], result, ...recordDay(trace, policy, config) });
  }
  return dayFigure(
    "The GPUs' memory on the day closest to the average",
    `The memory that the notebooks of ${counted(trace.sessions.count, 'user')} hold or wait for, sampled once a minute. The dashed line is all that the GPUs have. A cross marks an out-of-memory error.`,
    days,
  );
}
