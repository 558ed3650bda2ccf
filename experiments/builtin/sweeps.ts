import type { PartialConfig } from '../../core/config/options.ts';
import { unitOf } from '../../core/record/columns.ts';
import { measureNamed } from '../../sim/record/measures.ts';
import { curvesFigure, type Figure } from '../figures/index.ts';
import { type Matrix, SINGLE_EMPTY_OPTION_SET } from '../matrix/matrix.ts';
import {
  type BaselineLookup,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
  type SeedGroup,
} from '../report/comparison.ts';
import { measureDisplayFormat } from '../report/default-analysis.ts';
import type { ResultTable } from '../report/findings.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  monthWindowTraceSpec,
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
} from './study-workloads.ts';

/** A parameter sweep of the sensitivity study: the values to try, and the policies to simulate. */
export interface Sweep {
  readonly name: string;
  readonly title: string;
  readonly axis: string;
  readonly values: readonly number[];
  readonly policies: readonly string[];
  /**
   * Returns the simulator options for one value of the sweep; absent if the sweep varies the trace.
   */
  readonly config?: (value: number) => PartialConfig;
}

export const SWEEPS: readonly Sweep[] = [
  {
    name: 'scale-out-factor',
    title: 'Scale-out factor f',
    axis: 'f: hosts wanted = ceil(f x load / GPUs of a host) + buffer',
    values: [1, 1.05, 1.1, 1.25, 1.5, 2],
    policies: ['notebookos', 'lcp'],
    // Keep the autoscaler's scale-in factor above its scale-out factor `f`, or a host would be
    // released as soon as it is added.
    config: (f) => ({ scaleOutFactor: f, scaleInFactor: f + 0.05 }),
  },
  {
    name: 'subscription-cap',
    title: 'Cap of the subscription limit',
    axis: 'maxSubscriptionRatio',
    values: [1, 2, 3, 5, 7],
    policies: ['notebookos'],
    config: (maxSubscriptionRatio) => ({ maxSubscriptionRatio }),
  },
  {
    name: 'replicas',
    title: 'Replicas of a kernel',
    axis: 'replicas',
    values: [1, 3, 5],
    policies: ['notebookos'],
    config: (replicas) => ({ replicas }),
  },
  {
    name: 'prewarm',
    title: 'Prewarmed containers a host',
    axis: 'prewarmPerHost (pool: minimum a host)',
    values: [0, 1, 2, 4, 8],
    policies: ['notebookos', 'lcp'],
    config: (prewarmPerHost) => ({ prewarmPerHost }),
  },
  {
    name: 'gap-scale',
    title: 'Think time',
    axis: 'think times of the trace, multiplied by',
    values: [0.5, 0.75, 1, 1.5, 2],
    policies: ['notebookos', 'lcp'],
  },
];

/**
 * The experiment matrices of all parameter sweeps. When an option is swept, the `reservation`
 * baseline gets its own matrix with default options, because it ignores most options and rejects
 * some.
 */
export function sweepMatrices(options: StudyOptions, seeds: number): Matrix[] {
  const shared = { clusters: [PAPER_CLUSTER], seeds: seedsUpTo(seeds), resample: true } as const;
  return SWEEPS.flatMap((sweep): Matrix[] => {
    const { name, values, config } = sweep;
    if (config === undefined) {
      const traces = values.map((value) => ({
        label: String(value),
        spec: monthWindowTraceSpec(options, { gapScale: value }),
      }));
      const names = policyEntries('reservation', ...sweep.policies);
      return [
        {
          ...shared,
          name,
          traces,
          policies: names,
          options: SINGLE_EMPTY_OPTION_SET,
          cells: 'none',
        },
      ];
    }
    const traces = [paperLengthTraceEntry(options)];
    const settings = values.map((value) => ({ label: String(value), config: config(value) }));
    const base = policyEntries('reservation');
    return [
      { ...shared, name, traces, policies: base, options: SINGLE_EMPTY_OPTION_SET, cells: 'none' },
      {
        ...shared,
        name,
        traces,
        policies: policyEntries(...sweep.policies),
        options: settings,
        cells: 'none',
      },
    ];
  });
}

const MEASURES = ['saved_share', 'immediate_share', 'delay_p50_ms', 'delay_p95_ms'].map(
  measureNamed,
);

interface Measured {
  readonly sweep: Sweep;
  readonly groups: readonly SeedGroup[];
  readonly partner: BaselineLookup;
}

function measured(rows: readonly ResultRow[]): Measured[] {
  return SWEEPS.map((sweep) => {
    const mine = rows.filter((row) => row.matrix === sweep.name);
    return {
      sweep,
      groups: groupAcrossSeeds(mine).filter((group) => group.policy !== 'reservation'),
      partner: createBaselineLookup(mine, sweep.config === undefined),
    };
  });
}

function settingOf({ sweep }: Measured, group: SeedGroup): number {
  return Number(sweep.config === undefined ? group.trace : group.options);
}

/** sweeps.csv: one row for each parameter, value, policy and measure. */
export function sweepTable(rows: readonly ResultRow[]): ResultTable {
  const lines = measured(rows).flatMap((part) =>
    part.groups.flatMap((group) =>
      MEASURES.map((measure) => {
        const { mean, low, high, count } = measureGroup(group, measure, part.partner).value;
        const what = [part.sweep.name, settingOf(part, group), group.policy];
        return [...what, measure.name, unitOf(measure.name), count, mean, low, high];
      }),
    ),
  );
  return {
    name: 'sweeps',
    title: 'Main parameters (means over seeds, 95 % confidence intervals)',
    columns: ['parameter', 'value', 'policy', 'measure', 'unit', 'seeds', 'mean', 'low', 'high'],
    rows: lines,
  };
}

export function sweepFigures(rows: readonly ResultRow[]): Figure[] {
  return measured(rows)
    .filter(({ groups }) => groups.length > 0)
    .map((part) =>
      curvesFigure(
        `sweep-${part.sweep.name}`,
        part.sweep.title,
        'All other options at their defaults. Vertical lines are 95 % confidence intervals over seeds.',
        { label: part.sweep.axis },
        MEASURES.map((measure) => {
          const { title, unit, scale } = measureDisplayFormat(measure);
          const values = part.groups.map((group) => ({
            policy: group.policy,
            x: settingOf(part, group),
            value: scale(measureGroup(group, measure, part.partner).value),
          }));
          return { title, unit, values };
        }),
      ),
    );
}
