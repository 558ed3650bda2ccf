import { formatDuration } from '../../core/config/duration.ts';
import { pluralize } from '../../core/number-text.ts';
import { minutesText } from '../../sim/record/measures.ts';
import type { ResultTable } from '../report/findings.ts';
import type { WaitComparison, WaitStatistics } from './recorded-waits.ts';

/** What a plan did not use of Slurm's scheduling, and so may explain a difference in the waits. */
export type UnusedLogFact = 'eligible-times' | 'partitions' | 'time-limits';

const REMEDIES: Record<UnusedLogFact, string> = {
  'eligible-times':
    'The log has no column Eligible, so jobs that waited for another job or a start time seem to have waited for GPUs. Export it again with Eligible.',
  partitions: 'Any job could run on any server here. Add --partitions to keep it in its partition.',
  'time-limits':
    "Backfilling knew the true run times here. Add --estimates limits to give it the jobs' time limits.",
};

const VERDICTS = {
  close: 'The simulation is close to the log.',
  shorter:
    'The simulated waits are too short, so this plan may advise too few servers. Priorities, limits for each user, reservations and servers that were down are not simulated.',
  longer:
    'The simulated waits are too long, so this plan may advise too many servers. Check that it has all your servers, with their cores and memory.',
};

/** The comparison of a site, or of the servers of some of its partitions. */
export interface ComparedServers {
  /** such as "partition gpu"; undefined for a whole site */
  readonly name: string | undefined;
  readonly hosts: number;
  readonly waits: WaitComparison;
}

function timeText(ms: number): string {
  return ms < 500 ? '0 s' : formatDuration(1000 * Math.round(ms / 1000)).replace('.0 s', ' s');
}

/** Says how far the simulation agrees with the log, and what could bring them closer. */
export function waitComparisonSentences(
  compared: readonly ComparedServers[],
  unused: readonly UnusedLogFact[],
): string[] {
  const sentences = compared.map(({ name, hosts, waits }) => {
    const { jobs, recorded, simulated, verdict } = waits;
    const servers = pluralize(hosts, 'server');
    const where = name === undefined ? `your ${servers}` : `the ${servers} of ${name}`;
    const fact = `On ${where}, ${pluralize(jobs, 'job')} waited ${timeText(recorded.meanMs)} on average`;
    if (simulated === null || verdict === null)
      return `${fact}. The servers that you have described cannot run all these jobs, so the simulation cannot be checked. Check their number, GPUs, cores and memory.`;
    return `${fact}, and ${timeText(simulated.meanMs)} when simulated with backfilling. ${VERDICTS[verdict]}`;
  });
  const isClose = compared.every(({ waits }) => waits.verdict === 'close');
  // Without eligible times, the recorded and simulated waits are both wrong, even if they agree.
  const relevant = unused.filter((fact) => !isClose || fact === 'eligible-times');
  return compared.length === 0 ? [] : [...sentences, ...relevant.map((fact) => REMEDIES[fact])];
}

export function waitComparisonTable(compared: readonly ComparedServers[]): ResultTable {
  const row = (
    label: string,
    { meanMs, medianMs, p95Ms, maxMs }: WaitStatistics,
    { jobs, userDays }: WaitComparison,
  ): string[] => [
    label,
    ...[meanMs, medianMs, p95Ms, maxMs].map(timeText),
    userDays ? minutesText((jobs * meanMs) / 60_000 / userDays) : '-',
  ];
  return {
    name: 'waits',
    title: "Waits on today's servers",
    columns: ['waits', 'mean', 'median', '95th percentile', 'longest', 'minutes per user and day'],
    rows: compared.flatMap(({ name, waits }) => {
      const { recorded, simulated } = waits;
      const of = name === undefined ? '' : `${name}, `;
      return [
        row(`${of}in the log`, recorded, waits),
        ...(simulated === null ? [] : [row(`${of}simulated`, simulated, waits)]),
      ];
    }),
  };
}
