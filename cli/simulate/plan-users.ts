import { formatDuration, parseDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { planUsers, type UserCapacityPlan } from '../../experiments/capacity/plan-users.ts';
import { LOCKOUT_RULE_TEXT, parseTarget } from '../../experiments/capacity/service-level-target.ts';
import {
  NO_NOTEBOOK_OVERLAP_WARNING,
  notebooksNeverOverlap,
  smallWorkloadWarning,
} from '../../experiments/capacity/small-workload-warning.ts';
import { defaultWorkerCount } from '../../experiments/run/heap-limits.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { mergeOptions, overrideOptions } from '../../sim/run-config.ts';
import { sessionsByUser } from '../../traces/native/resample-users.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  parseCommaList,
  printResult,
} from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { startProgressBar } from '../text/progress.ts';
import { warnOfModelSize } from '../trace/model-size.ts';
import { loadRecordedWorkload } from './recorded-workload.ts';

const HOUR_MS = 3_600_000;

/** `nbos plan --users`: how many users like the recorded ones fit on these hosts. */
export async function planUserCapacity(given: ParsedArguments): Promise<void> {
  const { hosts: count, ...flags } = given;
  if (count === undefined)
    throw new NbosError('usage', '--users requires --hosts', 'Add, for example, --hosts 4.');
  const [hosts, seeds] = [Number(count), getNumber(given, 'seeds')!];
  const wait = getString(given, 'wait') ?? '2h';
  const waitMs = parseDuration(wait);
  if (waitMs === undefined)
    throw new NbosError('usage', `--wait: expected a duration such as 2h, found "${wait}"`);
  const wanted = getString(given, 'target');
  const target = wanted === undefined ? undefined : parseTarget(wanted);
  const policies = parseCommaList(
    'policies',
    getString(given, 'policies') ?? 'auto,reservation,notebookos,fair',
  );
  for (const policy of policies) await resolvePolicy(policy);
  const layers = await configLayersFromFlags(flags);
  warnOfModelSize(given, layers);
  const { trace, options } = await loadRecordedWorkload(given, getString(given, 'from'));
  const bar = startProgressBar('planning', { unit: 'searches', quiet: isFlagSet(given, 'quiet') });
  const plans = await planUsers({
    trace,
    policies,
    hosts,
    target,
    seeds,
    maxWaitHours: waitMs / HOUR_MS,
    config: overrideOptions(options, mergeOptions(...layers)),
    signal: interruptController.signal,
    jobs: defaultWorkerCount(),
    onProgress: bar.update,
  }).finally(bar.end);
  const recorded = sessionsByUser(trace).length;
  const also = target === undefined ? '' : `, with ${target.text}`;
  const answer = [
    usersText(plans),
    `Users fit if they wait at most ${formatDuration(waitMs)} a week each${also}, for cells to start ` +
      `or to go on. Figures are means of ${seeds} workloads, with users drawn from the recorded ones.`,
    LOCKOUT_RULE_TEXT,
  ];
  const isApart = notebooksNeverOverlap(trace);
  const text = [
    `${recorded} users, ${trace.cells.count} cells in ${formatDuration(trace.endMs)}; ${hosts} hosts`,
    '',
    ...(isApart ? [] : answer),
  ];
  const seen = { notebooks: trace.sessions.count, cells: trace.cells.count, ms: trace.endMs };
  const lacks = smallWorkloadWarning(seen, target ?? parseTarget('delay.p99<1h'));
  const warnings = [lacks, isApart ? NO_NOTEBOOK_OVERLAP_WARNING : ''].filter(Boolean);
  text.push(...warnings.map((warning) => `Warning: ${warning}`));
  printResult(given, text.join('\n'), { hosts, waitMs, target, seeds, plans, warnings });
}

function usersText(plans: readonly UserCapacityPlan[]): string {
  const rows = plans.map(({ policy, users, isAtLimit, tried }) => {
    const [fitting, more] = [users, users + 1].map((n) => tried.find((each) => each.users === n));
    return [
      policy,
      isAtLimit ? `${users} or more` : String(users),
      fitting ? formatShortNumber(fitting.waitHoursAWeek) : '',
      fitting ? formatDuration(Math.round(fitting.delayP99Ms)) : '',
      fitting ? `${Math.round(100 * fitting.utilization)} %` : '',
      more ? formatShortNumber(more.waitHoursAWeek) : '',
    ];
  });
  const header = ['policy', 'users', 'hours waited a week', 'delay.p99', 'GPUs busy'];
  return textTable([...header, 'hours with one more'], rows, { right: [1, 2, 3, 4, 5] });
}
