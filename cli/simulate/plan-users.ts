import { formatDuration, parseDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { LOCK_OUT_TEXT, parseTarget } from '../../experiments/capacity/target.ts';
import { APART_TEXT, areApart, tooLittle } from '../../experiments/capacity/too-little.ts';
import { planUsers, type UsersPlan } from '../../experiments/capacity/users.ts';
import { defaultJobs } from '../../experiments/run/memory.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { mergeOptions, overrideOptions } from '../../sim/run-config.ts';
import { shortNumber, textTable } from '../../traces/files/text-table.ts';
import { sessionsByUser } from '../../traces/native/population.ts';
import {
  type Arguments,
  commaList,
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

const HOUR_MS = 3_600_000;

/** `nbos plan --users`: how many users like the recorded ones fit on these hosts. */
export async function planCrowd(given: Arguments): Promise<void> {
  const { hosts: count, ...flags } = given;
  if (count === undefined)
    throw new NbosError('usage', '--users requires --hosts', 'Add, for example, --hosts 4.');
  const [hosts, seeds] = [Number(count), numberOf(given, 'seeds')!];
  const wait = textOf(given, 'wait') ?? '2h';
  const waitMs = parseDuration(wait);
  if (waitMs === undefined)
    throw new NbosError('usage', `--wait: expected a duration such as 2h, found "${wait}"`);
  const wanted = textOf(given, 'target');
  const target = wanted === undefined ? undefined : parseTarget(wanted);
  const policies = commaList(
    'policies',
    textOf(given, 'policies') ?? 'auto,reservation,notebookos,fair',
  );
  for (const policy of policies) await resolvePolicy(policy);
  const layers = await configLayers(flags);
  warnOfModelSize(given, layers);
  const { trace, options } = await loadRecorded(given, textOf(given, 'from'));
  const bar = startProgress('planning', { unit: 'searches', quiet: isSet(given, 'quiet') });
  const plans = await planUsers({
    trace,
    policies,
    hosts,
    target,
    seeds,
    maxWaitHours: waitMs / HOUR_MS,
    config: overrideOptions(options, mergeOptions(...layers)),
    signal: interruption.signal,
    jobs: defaultJobs(),
    onProgress: bar.update,
  }).finally(bar.end);
  const recorded = sessionsByUser(trace).length;
  const also = target === undefined ? '' : `, with ${target.text}`;
  const answer = [
    usersText(plans),
    `Users fit if they wait at most ${formatDuration(waitMs)} a week each${also}, for cells to start ` +
      `or to go on. Figures are means of ${seeds} workloads, with users drawn from the recorded ones.`,
    LOCK_OUT_TEXT,
  ];
  const isApart = areApart(trace);
  const text = [
    `${recorded} users, ${trace.cells.count} cells in ${formatDuration(trace.endMs)}; ${hosts} hosts`,
    '',
    ...(isApart ? [] : answer),
  ];
  const seen = { notebooks: trace.sessions.count, cells: trace.cells.count, ms: trace.endMs };
  const lacks = tooLittle(seen, target ?? parseTarget('delay.p99<1h'));
  const warnings = [lacks, isApart ? APART_TEXT : ''].filter(Boolean);
  text.push(...warnings.map((warning) => `Warning: ${warning}`));
  printResult(given, text.join('\n'), { hosts, waitMs, target, seeds, plans, warnings });
}

function usersText(plans: readonly UsersPlan[]): string {
  const rows = plans.map(({ policy, users, isAtLimit, tried }) => {
    const [fitting, more] = [users, users + 1].map((n) => tried.find((each) => each.users === n));
    return [
      policy,
      isAtLimit ? `${users} or more` : String(users),
      fitting ? shortNumber(fitting.waitHoursAWeek) : '',
      fitting ? formatDuration(Math.round(fitting.delayP99Ms)) : '',
      fitting ? `${Math.round(100 * fitting.utilization)} %` : '',
      more ? shortNumber(more.waitHoursAWeek) : '',
    ];
  });
  const header = ['policy', 'users', 'hours waited a week', 'delay.p99', 'GPUs busy'];
  return textTable([...header, 'hours with one more'], rows, { right: [1, 2, 3, 4, 5] });
}
