import { join } from 'node:path';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import { leastBy } from '../../core/least-by.ts';
import { counted } from '../../core/text.ts';
import { configFor, resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { makeFolder, writeWholeFile } from '../../traces/files/output.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import { dayFigure } from '../figures/day.ts';
import { darkRules, drawFigures, escapeText, type Figure } from '../figures/index.ts';
import { writeCsv } from '../report/csv.ts';
import { recordDay } from '../report/day-recorder.ts';
import type { Table } from '../report/findings.ts';
import { figureHtml, htmlDocument, tableHtml } from '../report/page.ts';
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

/** The report of `nbos demo --server`: one sentence, one picture, one table and one command. */

export interface DemoServer extends Server {
  readonly profile: PeopleName;
}

interface DayResult {
  readonly policy: string;
  readonly seed: number;
  readonly summary: Summary;
}

export interface ServerReport {
  readonly finding: string;
  readonly table: Table;
  /** the command that simulates this server, for readers to fill in their own numbers */
  readonly command: string;
}

const NAMES = {
  [OURS]: 'NotebookOS',
  [PLAIN]: 'Plain sharing',
  [CULLING]: 'Reserving, with culling',
} as const;
export const DEMO_POLICIES = [OURS, PLAIN, CULLING] as const;
const LOST = 'daily_lost_minutes';
const WORST = 'worst_user_daily_lost_minutes';
const RIVALS =
  'Under plain sharing, everybody picks the emptiest GPU, and idle kernels are culled after an hour. Under reserving, each notebook holds a GPU until it has idled for 30 minutes.';

/** Writes report.html, its figure and days.csv into `out`. */
export async function writeServerReport(
  server: DemoServer,
  results: readonly DayResult[],
  out: string,
): Promise<ServerReport> {
  const report = reportOf(server, results);
  const { figures, styles } = drawFigures([await typicalDay(server, results)]);
  const body = `<header><h1>One GPU server, simulated</h1>
<p class="result">${escapeText(report.finding)}</p></header>
<main>${figureHtml(figures[0]!)}
${tableHtml(report.table, styles)}
<div class="notes"><p>${RIVALS}</p><p>${machineText(server)}</p><p>${ASSUMPTIONS}</p></div>
<h2>Try your own numbers</h2><p><code>${escapeText(report.command)}</code></p></main>`;
  makeFolder(join(out, 'figures'));
  for (const [at, policy] of DEMO_POLICIES.entries())
    writeWholeFile(join(out, 'figures', `day-${policy}.svg`), figures[0]!.panels[at]!);
  const columns = [LOST, WORST, 'daily_wait_minutes', 'oom_errors'];
  writeCsv(
    join(out, 'days.csv'),
    ['policy', 'seed', ...columns],
    results.map(({ policy, seed, summary }) => [
      policy,
      seed,
      ...columns.map((name) => summary[name]),
    ]),
  );
  const style = `figure, section, .notes { margin: 0 0 1.5rem; }
.panels { grid-template-columns: repeat(auto-fit, minmax(min(100%, 20rem), 1fr)); }`;
  writeWholeFile(
    join(out, 'report.html'),
    htmlDocument('One GPU server, simulated', body, style + darkRules(body)),
  );
  return report;
}

/** The server's RAM and the load of a cell, with their defaults filled in. */
function machineOf(server: Server): { ramGb: number; loadPercent: number } {
  const config = resolveConfig(serverConfig(server));
  return {
    ramGb: server.ramGb ?? Math.round(hostTypesOf(config)[0]!.memoryMb / 1000),
    loadPercent: Math.round(100 * config.cellGpuLoad),
  };
}

function machineText(server: Server): string {
  const { ramGb, loadPercent } = machineOf(server);
  return `A cell keeps ${loadPercent} % of a GPU busy. The server has driver 575 or later, and ${ramGb} GB of RAM in which to park idle notebooks.`;
}

function daysOf(results: readonly DayResult[], name: string): DayResult[] {
  return results.filter(({ policy }) => policy === name);
}

function reportOf(server: DemoServer, results: readonly DayResult[]): ServerReport {
  const { profile, users, gpus, gpuGb, modelGb } = server;
  const { ramGb, loadPercent } = machineOf(server);
  const lost = (policy: string): number => meanOver(daysOf(results, policy), LOST).mean;
  const rival = lost(PLAIN) <= lost(CULLING) ? PLAIN : CULLING;
  const [ours, theirs] = [OURS, rival].map((policy) => meanOver(daysOf(results, policy), LOST));
  const isClear = ours!.high < theirs!.low || theirs!.high < ours!.low;
  const doubt = isClear ? '' : ' Their intervals overlap, so the difference may be chance.';
  const models = profile.endsWith('-mixed') ? 'models of mixed sizes' : `${modelGb} GB models`;
  return {
    finding: `In a ${profile.split('-')[0]} of ${users} with ${models} on ${counted(gpus, 'GPU')} of ${gpuGb} GB, a user loses ${minutesText(lost(OURS))} minutes a day with NotebookOS, and ${minutesText(lost(rival))} with ${rival === PLAIN ? 'plain sharing' : 'reserved GPUs'}.${doubt}`,
    table: {
      name: 'days',
      title: `Means over ${counted(daysOf(results, OURS).length, 'generated day')}, with 95 % intervals`,
      columns: ['policy', 'minutes lost per user', 'worst-off user', 'out-of-memory errors a day'],
      rows: DEMO_POLICIES.map((policy) => {
        const days = daysOf(results, policy);
        return [
          NAMES[policy],
          intervalText(meanOver(days, LOST)),
          minutesText(meanOver(days, WORST).mean),
          meanOver(days, 'oom_errors').mean.toFixed(2),
        ];
      }),
    },
    command: `npx nbos demo --server --profile ${profile} --users ${users} --gpus ${gpus} --gpu-gb ${gpuGb} --model-gb ${modelGb} --ram-gb ${ramGb} --gpu-load ${loadPercent}`,
  };
}

/** Draws the day whose losses under NotebookOS and plain sharing are closest to their means. */
async function typicalDay(server: DemoServer, results: readonly DayResult[]): Promise<Figure> {
  const valueOn = (seed: number, policy: string, column: string): number =>
    summaryValue(daysOf(results, policy).find((each) => each.seed === seed)!.summary, column);
  const means = [OURS, PLAIN].map((policy) => ({
    policy,
    ...meanOver(daysOf(results, policy), LOST),
  }));
  const { seed } = leastBy(daysOf(results, OURS), (each) => [
    means.reduce(
      (sum, { policy, mean }) => sum + Math.abs(valueOn(each.seed, policy, LOST) / mean - 1),
      0,
    ),
  ])!;
  const trace = synthesize({ profile: server.profile, sessions: server.users, hours: 24, seed });
  const days = [];
  for (const name of DEMO_POLICIES) {
    const { policy } = await resolvePolicy(name, serverConfig(server));
    const config = configFor(policy, serverConfig(server), { seed });
    const result = `${minutesText(valueOn(seed, name, LOST))} minutes lost per user, ${counted(valueOn(seed, name, 'oom_errors'), 'out-of-memory error')}`;
    days.push({ name: NAMES[name], result, ...recordDay(trace, policy, config) });
  }
  return dayFigure(
    'The day closest to the average',
    `The GPUs and the ${counted(trace.sessions.count, 'user')} who came that day, sampled once a minute. Cells on one GPU slow each other. A cross marks an out-of-memory error.`,
    days,
  );
}
