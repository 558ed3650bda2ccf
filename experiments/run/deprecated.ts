import { unitOf } from '../../core/record/columns.ts';
import { summaryValue } from '../../sim/record/measures.ts';
import { traceOfVersion1 } from '../../traces/runs/run-version-1.ts';
import { type FileTrace, TraceInMemory } from '../matrix/trace-source.ts';
import type * as report from '../report/comparison.ts';
import {
  COMPARED,
  type MeasureWithUnit,
  measuredAgainstReservation,
} from '../report/deprecated-measures.ts';
import { tInterval } from '../statistics.ts';
import * as run from './compare.ts';

/**
 * This file wraps `compare()` for the package's public API, adding deprecated options and fields.
 */

/** The deprecated options and fields of the JavaScript API, each with its replacement. */
export const DEPRECATED_LIBRARY_FIELDS = [
  { name: 'compare({ source })', use: 'compare({ trace: { path } })' },
  { name: 'compare({ check })', use: 'simulate({ check })' },
  { name: 'ComparedPolicy.busyGpuHours', use: 'runs[].summary.busy_gpu_hours' },
  { name: 'ComparedPolicy.busyDifference', use: 'ComparedPolicy.isSameWork' },
  { name: 'ComparedMeasure.isMarked', use: 'ComparedPolicy.isSameWork' },
  { name: 'Study.conclude(): figures[].svg', use: 'figures[].draw' },
] as const;

/** Options of the public `compare()`: the current options, plus the deprecated `source`. */
export interface CompareOptions extends run.CompareOptions {
  /** @deprecated Pass `trace: { path }`. The file that a loaded trace came from, for run.json. */
  readonly source?: Readonly<Record<string, unknown>> | undefined;
}

/** One metric of one policy in the result of the public `compare()`, with deprecated fields. */
export interface ComparedMeasure extends report.ComparedMeasure {
  /** the definition of the measure, including the unit of its values */
  readonly measure: MeasureWithUnit;
  /**
   * True if this metric is a saving against a baseline that completed a different amount of work.
   * @deprecated Read `isSameWork` of the policy.
   */
  readonly isMarked: boolean;
}

/** One policy's results from the public `compare()`, with deprecated fields. */
export interface ComparedPolicy extends report.ComparedPolicy {
  /** the policy's result for each metric: first the current metrics, then the deprecated ones */
  readonly measures: readonly ComparedMeasure[];
  /**
   * The policy's busy GPU-hours, averaged over seeds.
   * @deprecated Read `busy_gpu_hours` in the summaries of the runs.
   */
  readonly busyGpuHours: number;
  /**
   * The relative difference between this policy's busy GPU-hours and the baseline policy's.
   * @deprecated Read `isSameWork`.
   */
  readonly busyDifference: number;
}

/** The result of the public `compare()`. The package also exports this type as `Comparison`. */
export interface ComparedPolicies extends run.ComparedPolicies {
  readonly policies: readonly ComparedPolicy[];
}

/**
 * Simulates several policies with the same trace, cluster, options and random numbers, and compares
 * the results. Throws the errors of `runExperiment` and of the simulator.
 */
export async function compare({ source, ...options }: CompareOptions): Promise<ComparedPolicies> {
  const origin = source && (traceOfVersion1(source) as FileTrace | undefined);
  const trace =
    origin !== undefined && 'sessions' in options.trace
      ? { atHand: new TraceInMemory(options.trace, origin) }
      : options.trace;
  const compared = await run.compare({ ...options, trace });
  return { ...compared, policies: compared.policies.map((each) => withDeprecated(each, compared)) };
}

/** Removes the deprecated measures from a comparison, for display. */
export function withoutDeprecatedMeasures(compared: ComparedPolicies): report.Comparison {
  const policies = compared.policies.map((policy) => {
    return { ...policy, measures: policy.measures.slice(0, -COMPARED.length) };
  });
  return { ...compared, policies };
}

function withDeprecated(
  compared: report.ComparedPolicy,
  { runs, baseline }: run.ComparedPolicies,
): ComparedPolicy {
  const summariesOf = (policy: string) =>
    runs.filter((each) => each.policy === policy).map(({ summary }) => summary);
  const busyOf = (policy: string) =>
    tInterval(summariesOf(policy).map((summary) => summaryValue(summary, 'busy_gpu_hours'))).mean;
  const present = compared.measures.map((each) => ({
    ...each,
    measure: { ...each.measure, unit: unitOf(each.measure.name) },
    isMarked: each.measure.needsSameWork === true && !compared.isSameWork,
  }));
  const deprecated = COMPARED.map((measure) => {
    const { workDiffers, ...measured } = measuredAgainstReservation(measure, compared.policy, runs);
    return { ...measured, measure, isMarked: workDiffers };
  });
  return {
    ...compared,
    measures: [...present, ...deprecated],
    busyGpuHours: busyOf(compared.policy),
    busyDifference: busyOf(compared.policy) / busyOf(baseline) - 1,
  };
}
