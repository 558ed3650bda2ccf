import { formatDuration } from '../../core/config/duration.ts';
import { type Plan, planHosts } from '../../experiments/capacity/plan.ts';
import {
  LOCK_OUT_TEXT,
  parseTarget,
  shownValue,
  type Target,
} from '../../experiments/capacity/target.ts';
import { APART_TEXT, areApart, tooLittle } from '../../experiments/capacity/too-little.ts';
import { defaultJobs } from '../../experiments/run/memory.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { mergeOptions, overrideOptions } from '../../sim/run-config.ts';
import { shortNumber, textTable } from '../../traces/files/text-table.ts';
import {
  type Arguments,
  commaList,
  demandedText,
  interruption,
  isSet,
  numberOf,
  printResult,
  textOf,
} from '../arguments.ts';
import { configLayers } from '../run-flags.ts';
import { startProgress } from '../text/progress.ts';
import { warnOfModelSize } from '../trace/model-size.ts';
import { loadRecorded } from './recorded.ts';

/** `nbos plan`: estimates how many hosts each policy needs for a recorded workload. */
export async function planCapacity(given: Arguments): Promise<void> {
  const target = parseTarget(demandedText(given, 'target'));
  const policies = commaList(
    'policies',
    textOf(given, 'policies') ?? 'auto,reservation,notebookos,batch-fcfs',
  );
  for (const policy of policies) await resolvePolicy(policy);
  const { hosts: max = 1000, ...flags } = given;
  const layers = await configLayers(flags);
  warnOfModelSize(given, layers);
  const { trace, options } = await loadRecorded(given, textOf(given, 'from'));
  const seeds = numberOf(given, 'seeds')!;
  const bar = startProgress('planning', { unit: 'searches', quiet: isSet(given, 'quiet') });
  const plans = await planHosts({
    trace,
    policies,
    target,
    seeds,
    config: overrideOptions(options, mergeOptions(...layers)),
    max: Number(max),
    signal: interruption.signal,
    jobs: defaultJobs(),
    onProgress: bar.update,
  }).finally(bar.end);
  const { count } = trace.sessions;
  const head = `${count} notebooks, ${trace.cells.count} cells in ${formatDuration(trace.endMs)}`;
  const text = [`${head}; target ${target.text}`, '', planText(plans, target, seeds)];
  text.push(
    `Each line is the fewest hosts that meet the target in ${seeds} of ${seeds} workloads: the ` +
      'recorded one, and others with its notebooks resampled.',
    LOCK_OUT_TEXT,
  );
  const lacks = tooLittle({ notebooks: count, cells: trace.cells.count, ms: trace.endMs }, target);
  const warnings = [lacks, areApart(trace) ? APART_TEXT : ''].filter(Boolean);
  text.push(...warnings.map((warning) => `Warning: ${warning}`));
  printResult(given, text.join('\n'), { target, seeds, plans, warnings });
}

function planText(plans: readonly Plan[], target: Target, seeds: number): string {
  const rows = plans.map(({ policy, hosts, values, withOneLess, weeklyCost, ...waits }) => [
    policy,
    hosts === undefined ? 'not met' : String(hosts),
    hosts === undefined ? '' : `$${shortNumber(Math.round(weeklyCost))}`,
    rangeOf(values, target),
    withOneLess === undefined ? '' : `met in ${withOneLess} of ${seeds}`,
    `${minutesText(waits.dailyWaitMinutes)}; ${minutesText(waits.worstUserDailyWaitMinutes)}`,
  ]);
  const header = [
    'policy',
    'hosts',
    'cost a week',
    target.measure,
    'with one host less',
    'minutes a day: mean; worst user',
  ];
  return textTable(header, rows, { right: [1, 2] });
}

function rangeOf(values: readonly number[], target: Target): string {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const shown = shownValue(target, high);
  return low === high ? shown : `${shownValue(target, low)} to ${shown}`;
}
