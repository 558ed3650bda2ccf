import { existsSync } from 'node:fs';
import { basename, isAbsolute, join } from 'node:path';
import { hostTypesOf } from '../../core/config/config.ts';
import { formatDuration } from '../../core/config/duration.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { minBy } from '../../core/min-by.ts';
import { pluralize } from '../../core/number-text.ts';
import { compareWithRecordedWaits } from '../../experiments/capacity/recorded-waits.ts';
import type { UnusedLogFact } from '../../experiments/capacity/recorded-waits-text.ts';
import {
  LOCKOUT_RULE_TEXT,
  parseTarget,
  type ServiceLevelTarget,
  targetText,
} from '../../experiments/capacity/service-level-target.ts';
import {
  type FixedCluster,
  fixedConfig,
  growsInProportion,
  isTraceOversizeError,
  workThatFitsCluster,
} from '../../experiments/capacity/simulate-fixed-cluster.ts';
import {
  type SiteCapacityReport,
  siteCapacityHtml,
  siteCapacityText,
} from '../../experiments/capacity/site-capacity-report.ts';
import {
  type ClusterSizing,
  largestClusterToSearch,
  planSite,
  type SitePlan,
  type SitePlanRequest,
} from '../../experiments/capacity/site-plan.ts';
import { smallWorkloadWarning } from '../../experiments/capacity/small-workload-warning.ts';
import { defaultWorkerCount } from '../../experiments/run/heap-limits.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { listedHostCount } from '../../sim/partition-sizes.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { mergeOptions } from '../../sim/run-config.ts';
import { SCENARIOS } from '../../sim/scenarios.ts';
import type { RecordedSite } from '../../traces/formats/dcgm-hardware.ts';
import { totalCellGpuMillisMs } from '../../traces/native/import-notes.ts';
import { type ImportNote, jobNames, type Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { TraceCopy } from '../../traces/native/trace-copy.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { makeFolder, writeFileAtomicallySync } from '../../util/files/output.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  parseCommaList,
  printResult,
  quotedCommandLine,
  requireString,
} from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { startProgressBar } from '../text/progress.ts';
import { modelSizeText, modelSizeWarning } from '../trace/model-size.ts';
import { clusterOptionsForTrace, serversByGpuCountText } from '../trace/recorded-cluster.ts';
import {
  loadTraceFromSpec,
  type TraceWithOrigin,
  traceSpecFromFlags,
} from '../trace/trace-spec.ts';
import { poolsOfSite, type ServersToPlan } from './plan-partitions.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const POLICIES = 'auto,culling,culling-saved,reservation,notebookos,plain-sharing';
/** The policies for batch jobs. They can spread a job over several servers. */
const JOB_POLICIES = 'batch-easy,batch-fcfs';
const DAILY_WAIT_MINUTES = 5;
const TARGET: ServiceLevelTarget = {
  ...parseTarget('delay.p99<30s'),
  dailyWaitMinutes: DAILY_WAIT_MINUTES,
};
const COMPARISON_TEXT =
  'The comparison with the log tests only the queue. The other tables also count the time to start containers and load models as waiting.';
const NO_WAITS_WARNING =
  'the trace does not say how long its jobs waited, so the simulation cannot be checked against your site.';
const MIN_OTHER_SHARE = 0.05;
/**
 * Codes of the trace importer's notes that are not shown as warnings, because the report's list of
 * assumptions already covers them.
 */
const ROUTINE_NOTES = ['interval-inferred', 'sessions', 'job-parts'];
/** Codes of the notes that say how the log was read and call for no action. They are assumptions. */
const ASSUMPTION_NOTES = ['times-assumed', 'spread'];
/** Sessions that compute for this share of the time in which they hold GPUs are batch jobs. */
const MIN_BATCH_BUSY_SHARE = 0.99;

/**
 * `nbos plan --trace`: reports how many servers a site needs, from its exported logs and metrics.
 */
export async function planCapacityFromSiteLogs(given: ParsedArguments): Promise<void> {
  const out = outputFolder(given);
  const wanted = getString(given, 'target');
  const target = wanted === undefined ? TARGET : parseTarget(wanted);
  const named = getString(given, 'policies');
  for (const name of parseCommaList('policies', named ?? POLICIES)) await resolvePolicy(name);
  const layers = await configLayersFromFlags(given);
  const loaded = await loadTraceFromSpec(
    given,
    traceSpecFromFlags(given, requireString(given, 'trace')),
  );
  const chosen = mergeOptions(loaded.recordedOn, ...layers);
  const options = clusterOptionsForTrace(loaded, layers);
  const listed = listedHostCount(chosen.hostTypes ?? []);
  const known = { ...(listed !== undefined && { hosts: listed }), ...options };
  const { trace, cpuWork } = withoutCpuWork(loaded.trace);
  const site = { ...loaded, trace, chosen, known, leftOut: cpuWork === undefined ? [] : [cpuWork] };
  const hasPartitions = trace.sessions.partition !== undefined;
  const reports: SiteCapacityReport[] = [];
  for (const servers of hasPartitions ? poolsOfSite(site) : [site])
    reports.push(await planServers(given, servers, target, isBatchLog(site)));
  const json = hasPartitions ? { pools: reports } : reports[0]!;
  if (out !== undefined) {
    const command = quotedCommandLine();
    makeFolder(out);
    writeFileAtomicallySync(join(out, 'plan.json'), `${JSON.stringify(json, null, 2)}\n`);
    writeFileAtomicallySync(join(out, 'report.html'), siteCapacityHtml(reports, command));
  }
  const where = out === undefined ? '' : `\n\nreport: ${join(out, 'report.html')}`;
  printResult(given, siteCapacityText(reports) + where, json);
}

async function planServers(
  given: ParsedArguments,
  loaded: ServersToPlan,
  target: ServiceLevelTarget,
  isBatch: boolean,
): Promise<SiteCapacityReport> {
  const { trace, site, chosen, known } = loaded;
  const named = getString(given, 'policies');
  const owned = demandHosts(known);
  const isJobLog = jobNames(trace) !== undefined;
  const forNotebooks = isJobLog ? `${POLICIES},${JOB_POLICIES}` : POLICIES;
  const names = parseCommaList('policies', named ?? (isBatch ? JOB_POLICIES : forNotebooks));
  const resolved = await Promise.all(names.map((name) => resolvePolicy(name, { fixed: true })));
  const hasKernels = resolved.some(({ policy }) => policy.container === 'session');
  // A batch job's logged run time already includes its start and the loading of its model.
  const startsAtOnce = isBatch && !hasKernels;
  const config = { ...SCENARIOS.fixed, ...(startsAtOnce && ZERO_OVERHEAD_OPTIONS), ...known };
  const clusters = resolved.map(({ policy }): FixedCluster => ({ policy, config, hosts: owned }));
  const servers = serversOf(fixedConfig(clusters[0]!));
  const otherWork = otherWorkOf(loaded, servers);
  const [hosts, seeds] = [servers.length - (otherWork?.servers ?? 0), getNumber(given, 'seeds')!];
  const fits = clusters.map((cluster) => fitOf(trace, { ...cluster, hosts }));
  const refusal = fits.find(isTraceOversizeError);
  const main = fits.findIndex((fit) => !isTraceOversizeError(fit));
  if (refusal !== undefined && (named !== undefined || main === -1)) throw refusal;
  const policies = names.filter((_, at) => !isTraceOversizeError(fits[at]));
  const usual = fixedConfig(clusters[main]!);
  const question = { trace, policies, hosts, config, target, seeds, startsAtOnce };
  const search = (): Promise<SitePlan> => {
    const bar = startProgressBar('planning', {
      unit: 'searches',
      quiet: isFlagSet(given, 'quiet'),
    });
    const options = {
      jobs: defaultWorkerCount(),
      signal: interruptController.signal,
      onProgress: bar.update,
    };
    return planSite(question, options).finally(bar.end);
  };
  let plan = await search();
  const tooSlow = plan.policies.filter(
    ({ name, usefulHosts }, at) =>
      usefulHosts !== undefined && (at === 0 || JOB_POLICIES.split(',').includes(name)),
  );
  const slowest = minBy(tooSlow, ({ dailyWaitMinutes }) => [-dailyWaitMinutes]);
  // A slow alternative only misses the target. It must not loosen the target of the main policy.
  const isMainTooSlow = tooSlow[0] === plan.policies[0];
  const unit = isBatch ? 'job' : 'cell';
  const loosened = target === TARGET && isMainTooSlow ? loosenedTarget(slowest!, unit) : undefined;
  if (loosened !== undefined) {
    question.target = loosened.target;
    plan = await search();
  }
  const spanMs = site?.spanMs ?? trace.endMs;
  const fitNotes = fits.flatMap((fit) => (isTraceOversizeError(fit) ? [] : fit));
  const notes = [...loaded.notes, ...fitNotes];
  const unable = clusters
    .filter((_, at) => isTraceOversizeError(fits[at]))
    .map(({ policy }) => policy.name);
  const oversize = (fits[main] as ImportNote[]).find(({ code }) => code.startsWith('oversize-'));
  const tooSmall = smallRecordWarning(question, spanMs, unit);
  const changedWork = notes.filter(({ share }) => share !== undefined).map(noteText);
  const assumed = notes.filter(({ code }) => ASSUMPTION_NOTES.includes(code));
  const doubtful = notes.filter(
    (note) => !ROUTINE_NOTES.includes(note.code) && !assumed.includes(note),
  );
  const waits = await compareWithRecordedWaits(
    trace,
    { config, hosts },
    interruptController.signal,
  );
  return {
    partitions: loaded.partitions,
    waits: waits ?? null,
    unusedLogFacts: waits === undefined ? [] : unusedLogFactsOf(loaded),
    ...plan,
    isBatch,
    hosts,
    otherWork,
    oversizeShare: oversize?.share ?? 0,
    target: question.target,
    isLowerBound: (site?.intervalMs ?? 0) > 0,
    spanMs,
    gpuHours: gpuHoursOf(trace, servers, spanMs),
    assumptions: [
      ...assumptionsOf(question, usual, { chosen, site, isBatch, hasKernels }),
      ...new Set(assumed.map(({ message }) => `${message[0]!.toUpperCase()}${message.slice(1)}.`)),
      ...(waits === undefined || startsAtOnce ? [] : [COMPARISON_TEXT]),
      ...loaded.leftOut,
    ],
    warnings: [
      ...(refusal === undefined ? [] : [unableText(unable, refusal)]),
      ...new Set(doubtful.map(noteText)),
      ...(loosened === undefined ? [] : [loosened.warning]),
      ...(isJobLog && waits === undefined ? [NO_WAITS_WARNING] : []),
      ...[tooSmall, ...(startsAtOnce ? [] : doubtsOf(trace, chosen, site, hasKernels))].filter(
        Boolean,
      ),
    ],
    mainWarnings: [...new Set(changedWork), tooSmall].filter(Boolean),
  };
}

/** Whether each session is one job that computes from start to end, so that no notebook is idle. */
function isBatchLog({ trace, site }: ServersToPlan): boolean {
  if (site !== undefined || jobNames(trace) === undefined) return false;
  return totalCellGpuMillisMs(trace) >= MIN_BATCH_BUSY_SHARE * heldGpuMillisMs(trace);
}

/** Words an importer's note for a reader of the report: without its code and without directories. */
function noteText({ message, count, first }: ImportNote): string {
  const [file = '', ...position] = first.split(':');
  const place = isAbsolute(file) ? [basename(file), ...position].join(':') : first;
  return first === '' ? message : `${message} (${formatShortNumber(count)}, first: ${place})`;
}

function unusedLogFactsOf({ notes, trace }: ServersToPlan): UnusedLogFact[] {
  const isNoted = (wanted: string): boolean => notes.some(({ code }) => code === wanted);
  const facts: Record<UnusedLogFact, boolean> = {
    'eligible-times': isNoted('eligible-missing'),
    partitions: isNoted('partitions-ignored'),
    'time-limits': trace.cells.estimateMs === undefined,
  };
  return (Object.keys(facts) as UnusedLogFact[]).filter((fact) => facts[fact]);
}

/**
 * Replaces TARGET where even idle servers miss it, as when kernels run few cells or users submit
 * many jobs. The argument is the policy with the longest wait on such servers.
 */
function loosenedTarget(
  { name, dailyWaitMinutes: idleMinutes }: ClusterSizing,
  unit: 'job' | 'cell',
): {
  target: ServiceLevelTarget;
  warning: string;
} {
  const isAboveLimit = idleMinutes >= DAILY_WAIT_MINUTES;
  const limit = DAILY_WAIT_MINUTES + (isAboveLimit ? Math.ceil(idleMinutes) : 0);
  const warning = isAboveLimit
    ? `under the policy ${name}, on any number of servers, a user waits ${minutesText(idleMinutes)} minutes a day for containers to start and models to load. The plan allows ${limit} minutes a day in all, and sets no limit for single ${unit}s.`
    : `under the policy ${name}, starting a container and loading a model can take over 30 s even on idle servers. So the plan limits only the minutes waited a day, and not the wait of single ${unit}s.`;
  return {
    target: { ...parseTarget(`daily_wait_minutes<${limit}`), dailyWaitMinutes: limit },
    warning,
  };
}

/**
 * Leaves out the sessions that ask for no GPU, such as the jobs of a CPU partition: a site does not
 * buy GPU servers for them. `cpuWork` says so, if there are any.
 */
function withoutCpuWork(whole: Trace): { trace: Trace; cpuWork: string | undefined } {
  const { sessions, shapes } = whole;
  const kept = [...sessions.shape.keys()].filter((s) => shapes[sessions.shape[s]!]!.gpuMillis > 0);
  if (kept.every((s) => sessions.firstCell[s] === sessions.firstCell[s + 1]))
    throw new NbosError('trace-empty', `${whole.name}: no GPU was ever busy`, 'Check the metrics.');
  if (kept.length === sessions.count) return { trace: whole, cpuWork: undefined };
  const copy = new TraceCopy(whole, new TraceBuilder());
  for (const s of kept) copy.session(s, {});
  const count = `${sessions.count - kept.length} of ${sessions.count}`;
  const cpuWork = `Jobs and sessions without a GPU (${count}) run elsewhere, and are left out.`;
  return { trace: copy.build(''), cpuWork };
}

/** The notes on fitting the work to a policy's largest cluster, or why that cannot be done. */
function fitOf(trace: Trace, today: FixedCluster): readonly ImportNote[] | NbosError {
  try {
    return workThatFitsCluster(trace, largestClusterToSearch(today)).notes;
  } catch (error) {
    if (isTraceOversizeError(error)) return error;
    throw error;
  }
}

function unableText(policies: readonly string[], { message }: NbosError): string {
  return `${policies.join(', ')} cannot run this work, because a kernel stays on one server: ${message}. To size them without such jobs, add --oversize drop.`;
}

function outputFolder(given: ParsedArguments): string | undefined {
  const out = getString(given, 'out');
  const has = (file: string): boolean => out !== undefined && existsSync(join(out, file));
  if (isFlagSet(given, 'replace') || !['report.html', 'plan.json'].some(has)) return out;
  const hint = 'Name another folder, or overwrite the report with --replace.';
  throw new NbosError('file-exists', `${out} already has a report`, hint);
}

function demandHosts({ hosts, gpusPerHost, hostTypes }: PartialConfig): number {
  if (hosts !== undefined && (gpusPerHost || hostTypes?.length)) return hosts;
  throw new NbosError(
    'usage',
    'plan: the files do not say how many servers and GPUs the site has',
    'Add --hosts and --gpus-per-host, or --config with hostTypes that each have maxHosts, or --gpu-metrics with the labels Hostname (or hostname) and gpu.',
  );
}

/** Lists the number of GPUs of each host in the configured cluster. */
function serversOf(config: Config): number[] {
  return hostTypesOf(config)
    .flatMap(({ gpus, maxHosts }) => Array<number>(Math.min(maxHosts, config.hosts)).fill(gpus))
    .slice(0, config.hosts);
}

/**
 * Computes how many servers to set aside for GPU work that appears in the site's metrics but not in
 * its log, enough for that work's peak. Undefined if that work is less than the fraction
 * MIN_OTHER_SHARE of all work.
 */
function otherWorkOf(
  { notes, site }: TraceWithOrigin,
  servers: number[],
): SiteCapacityReport['otherWork'] {
  const { share = 0, gpuHours = 0 } = notes.find(({ code }) => code === 'work-of-others') ?? {};
  const gpus = site?.otherGpus ?? 0;
  if (share < MIN_OTHER_SHARE) return undefined;
  let [count, taken] = [0, 0];
  while (taken < gpus && count < servers.length - 1) {
    count++;
    taken += servers.at(-count)!;
  }
  return { gpus, gpuHours, servers: count, isCovered: taken >= gpus };
}

/** The GPU time that all sessions hold while they are open, in thousandths of a GPU times ms. */
function heldGpuMillisMs({ sessions, shapes }: Trace): number {
  const { count, shape, startMs, endMs } = sessions;
  let held = 0;
  for (let s = 0; s < count; s++) held += shapes[shape[s]!]!.gpuMillis * (endMs[s]! - startMs[s]!);
  return held;
}

function gpuHoursOf(
  trace: Trace,
  servers: number[],
  spanMs: number,
): SiteCapacityReport['gpuHours'] {
  return {
    owned: (servers.reduce((sum, gpus) => sum + gpus) * spanMs) / HOUR_MS,
    held: heldGpuMillisMs(trace) / 1000 / HOUR_MS,
    used: totalCellGpuMillisMs(trace) / 1000 / HOUR_MS,
  };
}

function assumptionsOf(
  { target, seeds, trace, startsAtOnce }: SitePlanRequest,
  config: Config,
  {
    chosen,
    site,
    isBatch,
    hasKernels,
  }: Pick<ServersToPlan, 'chosen' | 'site'> & { isBatch: boolean; hasKernels: boolean },
): string[] {
  const work = isBatch
    ? pluralize(trace.cells.count, 'job')
    : `${pluralize(trace.sessions.count, 'session')} with ${pluralize(trace.cells.count, 'cell')}`;
  const ofKernels = [
    `Where cells share a GPU, it has ${config.gpuSizeMb / 1000} GB (--gpu-gb), and the time by which they slow each other counts as waiting.`,
    `Where idle notebooks are stopped, that happens after ${formatDuration(config.reclaimAfterMs)}. The time to compute lost variables again is not counted.`,
    "Out-of-memory errors are limited only by a target such as --target 'oom_errors<1'.",
  ];
  const goal = targetText(target, isBatch ? 'job' : 'cell');
  const servers = serversOf(config);
  const origin = String(servers) === String(site?.servers) ? 'as the metrics show' : 'as given';
  const mixed = mixOfServersText(config, servers);
  const cores = chosen.hostTypes
    ? ''
    : ' Their cores and memory are taken to suffice for any work that fits their GPUs. If they have less than twice as much memory as their GPUs, describe them with hostTypes in --config.';
  const floor =
    config.replicas > 1 ? ` A kernel's ${config.replicas} replicas need as many servers.` : '';
  const sampling =
    site?.intervalMs &&
    ` A cell is a run of busy samples, taken every ${formatDuration(site.intervalMs)}; shorter cells are missed or merged.`;
  return [
    `The target: ${goal} (--target), in each of ${pluralize(seeds, 'simulation')}. ${LOCKOUT_RULE_TEXT} The tables show the worst values.`,
    `You have ${serversByGpuCountText(servers)}, ${origin}.${mixed}${cores} No server is set aside for failures.${floor}`,
    `The record is taken to be typical: ${work}.${sampling || ''}`,
    startsAtOnce
      ? 'A job starts as soon as it has its GPUs, because its logged run time includes its start.'
      : `Models take ${modelSizeText(trace, config, site)}. Storage reads ${config.storeReadMbPerS} MB/s and writes ${config.storeWriteMbPerS} MB/s. The times to free a GPU are estimates.`,
    ...(hasKernels ? ofKernels : []),
    'Further users work like the recorded ones, on the same days and up to two hours earlier or later (less, if the record is shorter than a day). They may add two hours a week to the wait of the worst-off user.',
  ];
}

function mixOfServersText(config: Config, servers: readonly number[]): string {
  if (growsInProportion(config))
    return config.hostTypes.length > 1
      ? ' Any other number of servers has the same mix of kinds.'
      : '';
  return new Set(servers).size > 1 ? ' Servers of the last kind are removed first.' : '';
}

function smallRecordWarning(
  { trace, target }: SitePlanRequest,
  spanMs: number,
  unit: 'job' | 'cell',
): string {
  // Count more than six days as a full week: a week's log begins with the first notebook on Monday,
  // not at midnight.
  const ms = spanMs > 6 * DAY_MS ? Math.max(spanMs, 7 * DAY_MS) : spanMs;
  return smallWorkloadWarning(
    { notebooks: trace.sessions.count, cells: trace.cells.count, ms },
    target,
    unit,
  );
}

function doubtsOf(
  trace: Trace,
  chosen: PartialConfig,
  site: RecordedSite | undefined,
  hasKernels: boolean,
): string[] {
  const doubts = [modelSizeWarning(chosen, site)];
  if (site === undefined && hasKernels)
    doubts.push(
      'the time for which GPUs were busy is assumed, not measured. A real site can measure it with --gpu-metrics or nbos trace recorder.',
    );
  if (trace.sessions.gpuMemoryMb === undefined && chosen.modelSizesMb === undefined)
    doubts.push(
      site?.modelMb === undefined
        ? 'the size of your models is a guess. Give it with --model-gb, or measure it with nbos trace recorder or a query for DCGM_FI_DEV_FB_USED in the metrics.'
        : 'every notebook is given the median model, so a few large ones are missed. If an earlier release imported this trace, import it again.',
    );
  if (site?.hasUnassigned === false && chosen.hosts === undefined)
    doubts.push(
      `the metrics show ${serversByGpuCountText(site.servers)}, and may lack GPUs that nobody took. If you have more, add --hosts and --gpus-per-host.`,
    );
  if (site !== undefined && site.gpuModels.length > 1)
    doubts.push(`these GPUs are taken to be interchangeable: ${site.gpuModels.join(', ')}.`);
  return doubts;
}
