import { basename } from 'node:path';
import { quote } from 'shlex';
import type { ScenarioName } from '../../sim/scenarios.ts';
import type { OptionSet, PolicyEntry, TraceEntry } from '../matrix/matrix.ts';
import type { TraceChanges, TraceSpec } from '../matrix/trace-source.ts';

/** Options of the built-in experiments (studies) of `nbos experiment run`. */
export interface StudyOptions {
  /** path of the trace from which workloads are sampled; by default a synthetic trace is used */
  readonly trace?: string | undefined;
  /** number of seeds, each of which samples its own workload; each study has its own default */
  readonly seeds?: number | undefined;
  /** the preset of options to simulate (see SCENARIOS); only the `frontier` study accepts it */
  readonly scenario?: ScenarioName | undefined;
}

/** Number of hosts in the cluster that the NotebookOS paper evaluates. */
export const PAPER_HOST_COUNT = 30;
export const GPUS_PER_HOST = 8;
const CAPACITY = PAPER_HOST_COUNT * GPUS_PER_HOST;
const PEAK_GPUS = 0.95 * CAPACITY;
const WINDOW_HOURS = 17.5;
/** Length of the published AdobeTrace: 30 days. */
const MONTH_HOURS = 720;
/** Length of June to August, the period that the NotebookOS paper simulates. */
const SEASON_HOURS = 2208;
const SESSIONS_PER_MONTH = 345;

export const PAPER_CLUSTER: OptionSet = {
  label: `${PAPER_HOST_COUNT}x${GPUS_PER_HOST}`,
  config: { hosts: PAPER_HOST_COUNT, gpusPerHost: GPUS_PER_HOST },
};

export function policyEntries(...names: string[]): PolicyEntry[] {
  return names.map((name) => ({ label: name, policy: name, config: {} }));
}

export function seedsUpTo(count: number): number[] {
  return Array.from({ length: count }, (_, i) => i + 1);
}

/**
 * A 17.5-hour workload that fits the paper's cluster: a window of the user's trace if one is given,
 * else the synthetic demo workload.
 */
export function paperLengthTraceEntry(
  { trace }: StudyOptions,
  changes: TraceChanges = {},
): TraceEntry {
  if (trace === undefined) return { label: 'demo', spec: { demo: {}, ...changes } };
  const spec: TraceSpec = { path: trace, ...windowed(changes) };
  return { label: `${basename(trace)}, ${WINDOW_HOURS} h`, spec };
}

/**
 * A 17.5-hour window of the user's trace, or else of a synthetic month. Unlike the demo workload,
 * that month has full-length sessions, so splitting sessions affects it as it affects a real trace.
 */
export function monthWindowTraceSpec(options: StudyOptions, changes: TraceChanges): TraceSpec {
  if (options.trace !== undefined) return { path: options.trace, ...windowed(changes) };
  return { synthesize: month(), ...windowed(changes) };
}

function windowed(changes: TraceChanges): TraceChanges {
  return { ...changes, windowHours: WINDOW_HOURS, peakGpus: PEAK_GPUS };
}

function month() {
  return { profile: 'adobe-15s', sessions: SESSIONS_PER_MONTH, hours: MONTH_HOURS } as const;
}

/** The long workload of a study: the user's whole trace if given, else three synthetic months. */
export function longTrace({ trace }: StudyOptions): TraceEntry {
  if (trace !== undefined) return { label: basename(trace), spec: { path: trace } };
  const sessions = Math.round((SESSIONS_PER_MONTH * SEASON_HOURS) / MONTH_HOURS);
  return {
    label: 'synthetic season',
    spec: { synthesize: { ...month(), sessions, hours: SEASON_HOURS } },
  };
}

/**
 * One rule for splitting a trace's notebook sessions and choosing when they close. Studies try
 * several rules, because the published trace does not record when notebooks were closed.
 */
export interface SessionSplitRule {
  readonly splitGapHours: number | undefined;
  readonly endPadMin: number;
  readonly splitOnGpuChange: boolean;
}

export function allSessionSplitRules(): SessionSplitRule[] {
  const cuts: SessionSplitRule[] = [];
  for (const splitOnGpuChange of [false, true])
    for (const splitGapHours of [undefined, 24, 8, 2])
      for (const endPadMin of [0, 30, 120])
        cuts.push({ splitGapHours, endPadMin, splitOnGpuChange });
  return cuts;
}

export function splitRuleLabel({
  splitGapHours,
  endPadMin,
  splitOnGpuChange,
}: SessionSplitRule): string {
  const gap = splitGapHours === undefined ? 'uncut' : `cut > ${splitGapHours} h`;
  return `${gap}, pad ${endPadMin} min${splitOnGpuChange ? ', GPU split' : ''}`;
}

export function tracesBySplitRule(options: StudyOptions): TraceEntry[] {
  return allSessionSplitRules().map((cut) => ({
    label: splitRuleLabel(cut),
    spec: monthWindowTraceSpec(options, {
      ...(cut.splitGapHours === undefined ? {} : { splitGapHours: cut.splitGapHours }),
      ...(cut.endPadMin > 0 ? { endPadMin: cut.endPadMin } : {}),
      ...(cut.splitOnGpuChange ? { splitOnGpuChange: true } : {}),
    }),
  }));
}

/** The command that repeats a study. */
export function studyCommandOf(name: string, { trace, seeds }: StudyOptions): string {
  const parts = ['nbos experiment run', name];
  if (trace !== undefined) parts.push('--trace', quote(trace));
  if (seeds !== undefined) parts.push('--seeds', String(seeds));
  return parts.join(' ');
}
