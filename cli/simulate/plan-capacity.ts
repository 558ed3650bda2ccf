import { formatDuration } from '../../core/config/duration.ts';
import { type HostCountPlan, planHosts } from '../../experiments/capacity/plan-hosts.ts';
import {
  formatTargetValue,
  LOCKOUT_RULE_TEXT,
  parseTarget,
  type ServiceLevelTarget,
} from '../../experiments/capacity/service-level-target.ts';
import {
  NO_NOTEBOOK_OVERLAP_WARNING,
  notebooksNeverOverlap,
  smallWorkloadWarning,
} from '../../experiments/capacity/small-workload-warning.ts';
import { defaultWorkerCount } from '../../experiments/run/heap-limits.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { mergeOptions, overrideOptions } from '../../sim/run-config.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  parseCommaList,
  printResult,
  requireString,
} from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { startProgressBar } from '../text/progress.ts';
import { warnOfModelSize } from '../trace/model-size.ts';
import { loadRecordedWorkload } from './recorded-workload.ts';

/** `nbos plan`: estimates how many hosts each policy needs for a recorded workload. */
export async function planCapacity(given: ParsedArguments): Promise<void> {
  const target = parseTarget(requireString(given, 'target'));
  const policies = parseCommaList(
    'policies',
    getString(given, 'policies') ?? 'auto,reservation,notebookos,batch-fcfs',
  );
  for (const policy of policies) await resolvePolicy(policy);
  const { hosts: max = 1000, ...flags } = given;
  const layers = await configLayersFromFlags(flags);
  warnOfModelSize(given, layers);
  const { trace, options } = await loadRecordedWorkload(given, getString(given, 'from'));
  const seeds = getNumber(given, 'seeds')!;
  const bar = startProgressBar('planning', { unit: 'searches', quiet: isFlagSet(given, 'quiet') });
  const plans = await planHosts({
    trace,
    policies,
    target,
    seeds,
    config: overrideOptions(options, mergeOptions(...layers)),
    max: Number(max),
    signal: interruptController.signal,
    jobs: defaultWorkerCount(),
    onProgress: bar.update,
  }).finally(bar.end);
  const { count } = trace.sessions;
  const head = `${count} notebooks, ${trace.cells.count} cells in ${formatDuration(trace.endMs)}`;
  const text = [`${head}; target ${target.text}`, '', planText(plans, target, seeds)];
  text.push(
    `Each line is the fewest hosts that meet the target in ${seeds} of ${seeds} workloads: the ` +
      'recorded one, and others with its notebooks resampled.',
    LOCKOUT_RULE_TEXT,
  );
  const lacks = smallWorkloadWarning(
    { notebooks: count, cells: trace.cells.count, ms: trace.endMs },
    target,
  );
  const warnings = [lacks, notebooksNeverOverlap(trace) ? NO_NOTEBOOK_OVERLAP_WARNING : ''].filter(
    Boolean,
  );
  text.push(...warnings.map((warning) => `Warning: ${warning}`));
  printResult(given, text.join('\n'), { target, seeds, plans, warnings });
}

function planText(
  plans: readonly HostCountPlan[],
  target: ServiceLevelTarget,
  seeds: number,
): string {
  const rows = plans.map(({ policy, hosts, values, withOneLess, weeklyCost, ...waits }) => [
    policy,
    hosts === undefined ? 'not met' : String(hosts),
    hosts === undefined ? '' : `$${formatShortNumber(Math.round(weeklyCost))}`,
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

function rangeOf(values: readonly number[], target: ServiceLevelTarget): string {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  const shown = formatTargetValue(target, high);
  return low === high ? shown : `${formatTargetValue(target, low)} to ${shown}`;
}
