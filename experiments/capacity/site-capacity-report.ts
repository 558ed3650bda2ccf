import { formatDuration } from '../../core/config/duration.ts';
import { pluralize } from '../../core/number-text.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { percentText } from '../../traces/native/import-notes.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';
import { escapeMarkup } from '../figures/index.ts';
import type { ResultTable } from '../report/findings.ts';
import { htmlDocument, tableHtml } from '../report/page.ts';
import type { WaitComparison } from './recorded-waits.ts';
import {
  type UnusedLogFact,
  waitComparisonSentences,
  waitComparisonTable,
} from './recorded-waits-text.ts';
import { missedRuleText, type ServiceLevelTarget, targetText } from './service-level-target.ts';
import {
  type ClusterSizing,
  MAX_SITE_GROWTH_FACTOR,
  type PolicySizing,
  type SitePlan,
} from './site-plan.ts';
import { NO_NOTEBOOK_OVERLAP_WARNING } from './small-workload-warning.ts';

/** Everything that `nbos plan --trace` reports on a site, or on one pool of its partitions. */
export interface SiteCapacityReport extends SitePlan {
  readonly partitions?: readonly string[] | undefined;
  /** true if the log has only batch jobs, and no notebooks that could be idle */
  readonly isBatch: boolean;
  /** null if the log does not say how long jobs waited */
  readonly waits: WaitComparison | null;
  readonly unusedLogFacts: readonly UnusedLogFact[];
  /** number of GPU servers that the site owns, minus those needed for work outside the trace */
  readonly hosts: number;
  /** GPU use by work that is not in the imported log: peak GPUs, GPU-hours and servers set aside */
  readonly otherWork:
    | { gpus: number; gpuHours: number; servers: number; isCovered: boolean }
    | undefined;
  /** share of the GPU-hours that --oversize has dropped or clipped for the first policy */
  readonly oversizeShare: number;
  readonly target: ServiceLevelTarget;
  /** true if the cells come from periodic samples, which miss short cells and their waits */
  readonly isLowerBound: boolean;
  readonly spanMs: number;
  readonly gpuHours: { readonly owned: number; readonly held: number; readonly used: number };
  readonly assumptions: readonly string[];
  readonly warnings: readonly string[];
  /** those of `warnings` that stand beside the answer, and not below the tables */
  readonly mainWarnings: readonly string[];
}

const TITLE = 'How many GPU servers do we need?';
const LOWER_BOUND =
  'Servers and waits are lower bounds: GPU samples miss most short cells, and users may wait many times as long. For a firm answer, record every cell with nbos trace recorder.';
const LABELS = new Map([
  ['notebookos', "Whole GPUs (the paper's policy notebookos)"],
  ['fair', 'Whole GPUs in turns (policy fair)'],
  ['shared', 'NotebookOS'],
  ['plain-sharing', 'Plain sharing'],
  ['batch-easy', 'A batch queue with backfilling (policy batch-easy)'],
  ['batch-fcfs', 'A batch queue (policy batch-fcfs)'],
  ['culling', 'Stopping idle notebooks'],
  ['culling-saved', 'Saving and stopping idle notebooks'],
  ['reservation', 'Reserving GPUs for each notebook'],
]);
const STYLE = `body { max-width: 60rem; margin: auto; } section { margin: 1.5rem 0; }
p { max-width: none; } table { width: 100%; } thead th { white-space: normal; }
@media (min-width: 50rem) { tbody th { white-space: nowrap; } }
ul, .caveat { font-size: .875rem; overflow-wrap: anywhere; }
ul { padding-left: 1.25rem; margin: 0; }
.bar { border-top: .75rem solid var(--link); margin-bottom: .4rem; }
@media print { html { font-size: 9pt; } section { margin: .75rem 0; } }`;

function labelOf({ name }: ClusterSizing): string {
  return LABELS.get(name) ?? name;
}

/** Formats a delay, rounded up to whole seconds so that "cells start within …" stays true. */
function within(ms: number): string {
  if (ms === 0) return '0 s';
  return formatDuration(1000 * Math.ceil(ms / 1000)).replace('.0 s', ' s');
}

function needText(
  sizing: ClusterSizing,
  { hosts: owned, isLowerBound, isBatch }: SiteCapacityReport,
): string {
  const [label, servers] = [labelOf(sizing), pluralize(sizing.hosts, 'server')];
  const start = sizing.delayP99Ms === 0 ? 'at once' : `within ${within(sizing.delayP99Ms)}`;
  const delay = `a user waits ${minutesText(sizing.dailyWaitMinutes)} minutes a day, the worst-off user ${minutesText(sizing.worstUserDailyWaitMinutes)}, and 99 % of the ${isBatch ? 'jobs' : 'cells'} start ${start}`;
  const floor =
    sizing.usefulHosts === undefined
      ? ` The search stops at ${MAX_SITE_GROWTH_FACTOR} times your servers (--hosts), or at the limits of hostTypes.`
      : ` Beyond ${pluralize(sizing.usefulHosts, 'server')}, more hardly help: starting containers and loading models take that long. Try a looser --target.`;
  if (!sizing.isMet) return `${label} misses the target even on ${servers}: ${delay}.${floor}`;
  const need =
    sizing.hosts === owned ? `the ${servers} that you have` : `${servers} instead of ${owned}`;
  const losses = pluralize(sizing.stateLosses, 'time');
  const cost = sizing.stateLosses > 0 ? ` Users lose their variables ${losses}.` : '';
  return `${label} needs ${isLowerBound ? 'at least ' : ''}${need}: ${delay}.${cost}`;
}

function oversizeText({ oversizeShare }: SiteCapacityReport): string {
  if (oversizeShare === 0) return '';
  return `This plan leaves out ${percentText(oversizeShare)} of the GPU-hours, which no server can hold, so the real need is higher. `;
}

function otherWorkText({ otherWork, hosts }: SiteCapacityReport): string {
  if (otherWork === undefined) return '';
  const { gpus, servers, isCovered } = otherWork;
  const fact = `Work outside the log keeps up to ${pluralize(gpus, 'GPU')} busy`;
  return isCovered
    ? `${fact}, and needs ${servers} of your ${servers + hosts} servers. The rest of this page counts only the other ${hosts}. `
    : `${fact}, and needs all your servers at its peak, so none can go. The rest of this page supposes that it leaves one free. `;
}

/** The target, and why today's servers miss it if they do. */
function decidingRuleText({ target, isBatch, policies }: SiteCapacityReport): string {
  const unit = isBatch ? 'job' : 'cell';
  const { todayMissedRule, todayDailyWaitMinutes } = policies[0]!;
  const goal = `The target: ${targetText(target, unit)}; and no user is locked out.`;
  if (todayDailyWaitMinutes === null)
    return `${goal} Today's servers are too few for some ${unit}.`;
  if (todayMissedRule === undefined) return goal;
  return `${goal} Today's servers miss it: ${missedRuleText(todayMissedRule, target, unit)}.`;
}

/**
 * Sentences that say how many servers the site needs, starting with the policy of new sites.
 */
function answerOf(report: SiteCapacityReport): string[] {
  const { policies, variations, hosts, users } = report;
  const main = policies[0]!;
  if (report.isApart)
    return [
      `No answer: ${NO_NOTEBOOK_OVERLAP_WARNING}`,
      'The tables only replay the notebooks at their recorded times.',
    ];
  const shared = policies.slice(1).find(({ name }) => name === 'shared');
  const [first, ...others] =
    shared === undefined
      ? [needText(main, report)]
      : [
          `As new sites run it, ${needText(shared, report)}`,
          `The rest of this page is for the policy ${main.name}. ${needText(main, report)}`,
        ];
  const sentences = [
    oversizeText(report) + otherWorkText(report) + first,
    ...others,
    decidingRuleText(report),
  ];
  const today = main.todayDailyWaitMinutes ?? undefined;
  if (today !== undefined && main.hosts !== hosts)
    sentences.push(
      `On today's ${pluralize(hosts, 'server')}, a user waits ${minutesText(today)} minutes a day under the policy ${main.name}.`,
    );
  if (report.isLowerBound) sentences.push(LOWER_BOUND);
  if (main.moreUsers !== null)
    sentences.push(
      `If you keep ${pluralize(hosts, 'server')}, there is room for ${main.isAtLimit ? 'at least ' : report.isLowerBound && main.moreUsers > 0 ? 'at most ' : ''}` +
        `${pluralize(main.moreUsers, 'more user')} beside the ${users} who worked in this period.`,
    );
  const rivals = policies
    .slice(1)
    .filter(({ name }) => ['culling', 'plain-sharing'].includes(name));
  sentences.push(...rivals.map((rival) => needText(rival, report)));
  const single = variations.find(({ replicas, isMet }) => isMet && replicas < main.replicas);
  if (single !== undefined && single.hosts < main.hosts)
    sentences.push(
      `Without standby replicas, ${labelOf(main)} needs ${report.isLowerBound ? 'at least' : 'only'} ${pluralize(single.hosts, 'server')}.`,
    );
  return sentences;
}

/** The servers of all pools together, under the first policy that can run the work of each. */
function totalOf(reports: readonly SiteCapacityReport[]): Block[] {
  if (reports.length < 2 || reports.some(({ isApart }) => isApart)) return [];
  const sizings = reports[0]!.policies
    .map(({ name }) =>
      reports.flatMap(({ policies }) => policies.filter((each) => each.name === name)),
    )
    .find(({ length }) => length === reports.length);
  if (sizings === undefined) return [];
  const sum = (parts: readonly { hosts: number }[]): number =>
    parts.reduce((all, { hosts }) => all + hosts, 0);
  const missed = reports.filter((_, at) => !sizings[at]!.isMet).map(nameOf);
  const atLeast = reports.some(({ isLowerBound }) => isLowerBound) ? 'at least ' : '';
  const need =
    missed.length > 0
      ? `misses the target in ${missed.join(' and ')}, so there is no total`
      : `needs ${atLeast}${pluralize(sum(sizings), 'server')}, and you have ${sum(reports)}`;
  return [
    { kind: 'answer', lines: [`For all partitions together: ${labelOf(sizings[0]!)} ${need}.`] },
  ];
}

function hoursOf({
  gpuHours: { owned, held, used },
  otherWork,
}: SiteCapacityReport): [text: string, share: number][] {
  const parts = {
    owned,
    [held > owned ? 'needed to give each notebook its own GPUs' : 'held by notebooks or jobs']:
      held,
    'used for computing': used,
    ...(otherWork && { 'used by work outside the log': otherWork.gpuHours }),
  };
  return Object.entries(parts).map(([name, hours]) => [
    `${formatShortNumber(Math.round(hours))} ${name} (${percentText(hours / owned)})`,
    hours / Math.max(...Object.values(parts)),
  ]);
}

function hoursTitle(report: SiteCapacityReport): string {
  const of = report.partitions === undefined ? '' : ` (${nameOf(report)})`;
  return `GPU-hours in the recorded ${formatDuration(report.spanMs)}${of}`;
}

function tablesOf({ policies, variations, hosts, isBatch }: SiteCapacityReport): ResultTable[] {
  const columns = ['servers', 'minutes per user and day', 'worst-off user', '99 % start within'];
  const missed = ({ hosts: max, usefulHosts }: ClusterSizing): string =>
    usefulHosts === undefined
      ? `not met on ${max}, the most tried`
      : `not met; no gain beyond ${usefulHosts}`;
  const cells = (sizing: ClusterSizing): string[] => [
    labelOf(sizing),
    sizing.isMet ? String(sizing.hosts) : missed(sizing),
    minutesText(sizing.dailyWaitMinutes),
    minutesText(sizing.worstUserDailyWaitMinutes),
    within(sizing.delayP99Ms),
  ];
  const hasRoom = policies.some(({ moreUsers }) => moreUsers !== null);
  const room = ({ moreUsers, isAtLimit }: PolicySizing): string =>
    `${moreUsers ?? '-'}${isAtLimit ? ' or more' : ''}`;
  return [
    {
      name: 'policies',
      title: 'The alternatives',
      columns: [
        'policy',
        ...columns,
        ...(isBatch ? [] : ['variables lost']),
        ...(hasRoom ? [`more users on ${pluralize(hosts, 'server')}`] : []),
      ],
      rows: policies.map((each) => [
        ...cells(each),
        ...(isBatch ? [] : [pluralize(each.stateLosses, 'time')]),
        ...(hasRoom ? [room(each)] : []),
      ]),
    },
    {
      name: 'variations',
      title: `${labelOf(policies[0]!)}, if the assumptions are wrong`,
      columns: ['change', ...columns],
      rows: variations.map(cells),
    },
  ];
}

function nameOf({ partitions }: SiteCapacityReport): string | undefined {
  if (partitions === undefined) return undefined;
  return `${partitions.length > 1 ? 'partitions' : 'partition'} ${partitions.join(', ')}`;
}

/** The parts of a report in reading order, for the terminal and the page alike. */
type Block =
  | { readonly kind: 'answer' | 'text' | 'caveats'; readonly lines: readonly string[] }
  | { readonly kind: 'list'; readonly title: string; readonly lines: readonly string[] }
  | { readonly kind: 'hours'; readonly report: SiteCapacityReport }
  | { readonly kind: 'table'; readonly table: ResultTable };

function comparisonBlocks(reports: readonly SiteCapacityReport[]): Block[] {
  const compared = reports.flatMap((report) => {
    const { hosts, waits } = report;
    return waits === null ? [] : { name: nameOf(report), hosts, waits };
  });
  if (compared.length === 0) return [];
  return [
    { kind: 'text', lines: waitComparisonSentences(compared, reports[0]!.unusedLogFacts) },
    { kind: 'table', table: waitComparisonTable(compared) },
  ];
}

/** `reports` has one plan for a whole site, or one for each pool of partitions. */
function blocksOf(reports: readonly SiteCapacityReport[]): Block[] {
  const titled = (report: SiteCapacityReport, title: string): string =>
    reports.length > 1 ? `${title} (${nameOf(report)})` : title;
  // What holds for all pools is said once.
  const merged = (linesOf: (report: SiteCapacityReport) => readonly string[]): string[] => {
    const isCommon = (line: string): boolean =>
      reports.every((each) => linesOf(each).includes(line));
    const own = reports.flatMap((report) =>
      linesOf(report).flatMap((line) => (isCommon(line) ? [] : `For ${nameOf(report)}: ${line}`)),
    );
    return [...own, ...linesOf(reports[0]!).filter(isCommon)];
  };
  const answers = reports.map((report): Block => {
    const [first, ...others] = answerOf(report);
    const where = report.partitions === undefined ? '' : `For ${nameOf(report)}: `;
    return { kind: 'answer', lines: [where + first, ...others] };
  });
  const warnings = (isMain: boolean): string[] =>
    merged((each) =>
      each.warnings.filter((text) => each.mainWarnings.includes(text) === isMain),
    ).map((text) => `Warning: ${text}`);
  const later = warnings(false);
  const pointer = `See also the ${pluralize(later.length, 'warning')} below the tables.`;
  return [
    ...comparisonBlocks(reports),
    ...totalOf(reports),
    ...answers,
    {
      kind: 'caveats',
      lines: [...warnings(true), ...(later.length > 0 ? [pointer] : [])],
    },
    ...reports.flatMap((report): Block[] => [
      { kind: 'hours', report },
      ...tablesOf(report).map((table): Block => {
        return { kind: 'table', table: { ...table, title: titled(report, table.title) } };
      }),
    ]),
    { kind: 'caveats', lines: later },
    { kind: 'list', title: 'Assumptions', lines: merged((report) => report.assumptions) },
  ];
}

function blockLines(block: Block): readonly string[] {
  switch (block.kind) {
    case 'list':
      return [block.title, ...block.lines.map((text) => `* ${text}`)];
    case 'hours':
      return [hoursTitle(block.report), ...hoursOf(block.report).map(([text]) => `  ${text}`)];
    case 'table': {
      const { title, columns, rows } = block.table;
      return [title, textTable(columns, rows, { right: [...columns.keys()].slice(1) }).trimEnd()];
    }
    default:
      return block.lines;
  }
}

/** Formats the capacity plan of a site, or the plans of its pools of partitions, for the terminal. */
export function siteCapacityText(reports: readonly SiteCapacityReport[]): string {
  const blocks = blocksOf(reports).map((block) => blockLines(block).join('\n'));
  return blocks.filter(Boolean).join('\n\n');
}

function blockHtml(block: Block): string {
  if (block.kind === 'table') return tableHtml(block.table, new Map());
  if (block.kind === 'hours') {
    const bars = hoursOf(block.report).map(
      ([text, share]) =>
        `${text}<div class="bar" style="width:${(100 * share).toFixed(1)}%"></div>`,
    );
    return `<section><h2>${escapeMarkup(hoursTitle(block.report))}</h2>${bars.join('\n')}</section>`;
  }
  const lines = block.lines.map(escapeMarkup);
  if (block.kind === 'list') {
    const items = lines.map((text) => `<li>${text}</li>`);
    return `<section><h2>${block.title}</h2><ul>${items.join('\n')}</ul></section>`;
  }
  const paragraphs = lines.map((text, at) => {
    if (block.kind === 'answer' && at === 0)
      return `<p class="result">${text.replace(/ (?=%|s\b)/g, '&nbsp;')}</p>`;
    return block.kind === 'caveats' ? `<p class="caveat">${text}</p>` : `<p>${text}</p>`;
  });
  return paragraphs.join('\n');
}

/** Formats the same as `siteCapacityText` as a self-contained HTML page. */
export function siteCapacityHtml(reports: readonly SiteCapacityReport[], command: string): string {
  const body = [
    `<main><h1>${TITLE}</h1>`,
    ...blocksOf(reports).map(blockHtml),
    `<p><code>${escapeMarkup(command)}</code></p></main>`,
  ];
  return htmlDocument(TITLE, body.join('\n'), STYLE);
}
