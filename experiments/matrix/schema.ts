import { isAbsolute, join } from 'node:path';
import { z } from 'zod';
import { parseDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { SCENARIOS, type ScenarioName } from '../../sim/scenarios.ts';
import {
  IMPORT_OPTIONS,
  type ImportOption,
  TRACE_FORMATS,
} from '../../traces/formats/import-options.ts';
import { PROFILE_NAMES } from '../../traces/synthesize/index.ts';
import { didYouMeanHint, nearestWord } from '../../util/text/suggest.ts';
import { MAX_SEEDS } from './size-limits.ts';
import type { TraceSpec } from './trace-source.ts';

const text = z.string('expected a text').min(1, 'expected a text');
const positive = z.number('expected a number above 0').positive('expected a number above 0');
const whole = (from: number) =>
  z
    .number(`expected a whole number from ${from}`)
    .int(`expected a whole number from ${from}`)
    .min(from, `expected a whole number from ${from}`);
const seed = whole(0).max(0x7fffffff, 'expected a seed up to 2147483647');
const yesNo = z.boolean('expected true or false');
/** Converts a duration string such as "17.5h" to hours. Returns any other value unchanged. */
function hoursOf(value: unknown): unknown {
  const ms = typeof value === 'string' ? parseDuration(value) : undefined;
  return ms === undefined ? value : ms / 3_600_000;
}
const hours = z.preprocess(
  hoursOf,
  z.number('expected hours, or a duration such as "17.5h"').positive('expected more than 0'),
);

const { min: MIN_RATE, max: MAX_RATE } = IMPORT_OPTIONS.arrivalRate;
const RATES = `expected a factor from ${MIN_RATE} to ${MAX_RATE}, or a list of them`;
const rate = z.number(RATES).min(MIN_RATE, RATES).max(MAX_RATE, RATES);

const IMPORT = z.strictObject(
  Object.fromEntries(
    Object.entries(IMPORT_OPTIONS).map(([name, option]: [string, ImportOption]) => {
      if (option.type === 'boolean') return [name, yesNo.optional()];
      if (option.type === 'choice')
        return [name, z.enum(option.choices as never, choices(option.choices)).optional()];
      if (option.type === 'text') return [name, text.optional()];
      const range = `expected a number from ${option.min} to ${option.max}`;
      return [name, z.number(range).min(option.min, range).max(option.max, range).optional()];
    }),
  ) as Record<string, z.ZodType>,
);

const changes = {
  label: text.optional(),
  /** split a notebook session wherever it is idle for more than this many hours */
  splitGapHours: hours.optional(),
  /** split a notebook session wherever a cell uses a different GPU count than the previous cell */
  splitOnGpuChange: yesNo.optional(),
  /** minutes to add to the end of every session */
  endPadMin: z.number('expected minutes').min(0, 'expected minutes from 0').optional(),
  /** use only a window of the trace, this many hours long */
  windowHours: hours.optional(),
  /** hours into the trace at which the window starts; random by default */
  fromHours: z
    .preprocess(hoursOf, z.number('expected hours').min(0, 'expected hours from 0'))
    .optional(),
  /** keep randomly chosen sessions until their peak of reserved GPUs would exceed this number */
  peakGpus: positive.optional(),
  /**
   * Random seed for choosing the trace's time window and the sessions kept in it. If the experiment
   * sets `resample`, each run's own seed is used instead.
   */
  windowSeed: seed.optional(),
  /** factor by which to multiply the pauses between a session's cells */
  gapScale: positive.optional(),
  /** factor by which sessions arrive faster; a list stands for one trace for each factor */
  arrivalRate: z.union([rate, z.array(rate).min(1, RATES)], { error: RATES }).optional(),
};

const FILE_TRACE = z.strictObject({
  ...changes,
  path: text,
  format: z.enum(['auto', ...TRACE_FORMATS], choices(['auto', ...TRACE_FORMATS])).optional(),
  import: IMPORT.optional(),
});

const SYNTHESIS = z.strictObject({
  profile: z.enum(PROFILE_NAMES, choices(PROFILE_NAMES)),
  sessions: whole(1),
  hours,
  runFactor: positive.optional(),
  seed: seed.optional(),
});
const SYNTHETIC_TRACE = z.strictObject({ ...changes, synthesize: SYNTHESIS });
const DEMO = z.strictObject({ seed: seed.optional(), capacityGpus: positive.optional() });
const DEMO_TRACE = z.strictObject({ ...changes, demo: DEMO });

const set = z.record(z.string(), z.unknown(), 'expected an object of options');
const POLICY = z.union([text, set.refine((s) => typeof s['policy'] === 'string')], {
  error: 'expected the name or the path of a policy, or { "policy": …, options … }',
});

const SCENARIO_NAMES = Object.keys(SCENARIOS) as ScenarioName[];
const SCENARIO = z.enum(SCENARIO_NAMES, choices(SCENARIO_NAMES)).optional();

const EXPERIMENT = z.strictObject({
  $schema: z.string().optional(),
  name: text.regex(/^[\w.-]+$/, 'expected letters, digits, dots, dashes and underscores'),
  description: text.optional(),
  scenario: SCENARIO,
  traces: z.array(z.unknown(), 'expected a list of traces').min(1, 'expected at least one trace'),
  policies: z.array(POLICY, 'expected a list of policies').min(1, 'expected at least one policy'),
  clusters: z.array(set, 'expected a list of clusters').min(1).default([{}]),
  options: z.array(set, 'expected a list of option sets').min(1).default([{}]),
  seeds: z
    .union([whole(1).max(MAX_SEEDS), z.array(seed).min(1)], {
      error: 'expected a number of seeds, or a list of them',
    })
    .default(1),
  resample: yesNo.default(false),
  cells: z
    .enum(['none', 'first-seed', 'all'], choices(['none', 'first-seed', 'all']))
    .default('first-seed'),
});

/** An entry of an experiment file's `traces`, which may stand for several arrival rates. */
export interface ExperimentFileTraceEntry {
  readonly spec: TraceSpec & { readonly label?: string };
  /** empty if the entry has no `arrivalRate` */
  readonly arrivalRates: readonly number[];
}

export type ExperimentDefinition = Omit<z.infer<typeof EXPERIMENT>, 'traces'> & {
  readonly traces: readonly ExperimentFileTraceEntry[];
};

/**
 * Validates an experiment's structure, and resolves its paths against `base`. Simulator options are
 * validated later, by `parseConfig`.
 */
export function parseExperimentDefinition(
  value: unknown,
  where: string,
  base: string,
): ExperimentDefinition {
  const shape = check(EXPERIMENT, value, where);
  const traces = shape.traces.map((trace, i): ExperimentFileTraceEntry => {
    const { arrivalRate = [], ...spec } = traceSpec(trace, `${where}: traces[${i}]`, base);
    return { spec: spec as ExperimentFileTraceEntry['spec'], arrivalRates: [arrivalRate].flat() };
  });
  const policies = shape.policies.map((entry) => {
    if (typeof entry === 'string') return placed(entry, base);
    return { ...entry, policy: placed(String(entry['policy']), base) };
  });
  const seeds = shape.seeds;
  if (Array.isArray(seeds) && new Set(seeds).size < seeds.length)
    throw new NbosError('experiment-invalid', `${where}: seeds: one is listed twice`);
  return { ...shape, policies, traces };
}

/** Validates the member `scenario` of a set of options. */
export function parseScenario(value: unknown, where: string): ScenarioName | undefined {
  return check(SCENARIO, value, `${where}: scenario`);
}

function traceSpec(
  trace: unknown,
  where: string,
  base: string,
): z.infer<typeof FILE_TRACE | typeof SYNTHETIC_TRACE | typeof DEMO_TRACE> {
  const has = (key: string) => typeof trace === 'object' && trace !== null && key in trace;
  if (has('synthesize')) return check(SYNTHETIC_TRACE, trace, where);
  if (has('demo')) return check(DEMO_TRACE, trace, where);
  if (has('path')) {
    const file = check(FILE_TRACE, trace, where);
    return { ...file, path: isAbsolute(file.path) ? file.path : join(base, file.path) };
  }
  throw new NbosError(
    'experiment-invalid',
    `${where}: expected an object with "path", "synthesize" or "demo", ` +
      `found ${JSON.stringify(trace).slice(0, 80)}`,
    wordsOf(trace)
      .map((word) => nearestWord(word, ['path', 'synthesize', 'demo']))
      .filter((word) => word !== undefined)
      .map((word) => `Did you mean ${word}?`)[0] ?? '',
  );
}

function wordsOf(value: unknown): string[] {
  return typeof value === 'object' && value !== null ? Object.keys(value) : [];
}

function placed(policy: string, base: string): string {
  const isRelative = /^\.{1,2}[/\\]/.test(policy);
  return isRelative ? join(base, policy) : policy;
}

function check<S extends z.ZodType>(schema: S, value: unknown, where: string): z.infer<S> {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  // A misspelt key also causes a missing-key issue. The unknown key is the more useful report.
  const { issues } = result.error;
  const issue = issues.find((each) => each.code === 'unrecognized_keys') ?? issues[0]!;
  const at = issue.path.map((step) =>
    typeof step === 'number' ? `[${step}]` : `.${String(step)}`,
  );
  const place = `${where}${at.join('').replace(/^\./, ': ')}`;
  if (issue.code === 'unrecognized_keys') {
    const key = issue.keys[0]!;
    throw new NbosError(
      'experiment-invalid',
      `${place}: unknown key "${key}"`,
      didYouMeanHint(key, keysAt(schema, issue.path)),
    );
  }
  const found = issue.path.reduce<unknown>((v, step) => (v as never)?.[step as never], value);
  const shown = found === undefined ? 'nothing' : JSON.stringify(found).slice(0, 80);
  const message = issue.message.replace(/^Invalid input: /, '');
  throw new NbosError('experiment-invalid', `${place}: ${message}, found ${shown}`);
}

function keysAt(schema: z.ZodType, path: readonly PropertyKey[]): string[] {
  let at: unknown = schema;
  for (const step of path) {
    const shape = (at as { shape?: Record<PropertyKey, unknown> }).shape;
    at = shape?.[step];
    while (typeof (at as { unwrap?: unknown } | undefined)?.unwrap === 'function')
      at = (at as { unwrap: () => unknown }).unwrap();
  }
  return Object.keys((at as { shape?: object } | undefined)?.shape ?? {});
}

function choices(words: readonly string[]): string {
  return `expected one of ${words.join(', ')}`;
}
