import { formatMeasure, measureNamed } from '../../sim/record/measures.ts';
import { modelSizeOptions } from '../../sim/scenarios.ts';
import { textTable } from '../../util/text/text-table.ts';
import type { Matrix } from '../matrix/matrix.ts';
import {
  comparisonsOf,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
} from '../report/comparison.ts';
import { unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import type { Findings } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { ConfidenceInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';

const SIZES_GB = [0.5, 5, 30] as const;
const SEEDS = 5;

/** The `models` study: savings and delays of each policy, by the size of users' models. */
export function modelSizeStudy(options: StudyOptions = {}): Study {
  const matrix: Matrix = {
    name: 'models',
    traces: [paperLengthTraceEntry(options)],
    policies: [
      ...policyEntries('reservation', 'culling', 'culling-saved', 'notebookos'),
      { label: 'notebookos, no parking', policy: 'notebookos', config: { parking: false } },
      ...policyEntries('ahead', 'lcp'),
    ],
    clusters: [PAPER_CLUSTER],
    options: SIZES_GB.map((gb) => ({ label: `${gb} GB`, config: modelSizeOptions(gb) })),
    seeds: seedsUpTo(options.seeds ?? SEEDS),
    resample: true,
    cells: 'none',
  };
  const command = studyCommandOf('models', options);
  return { name: 'models', title: 'By the size of models', matrices: [matrix], command, conclude };
}

const SHOWN = {
  saved_share: 'saved',
  delay_p50_ms: 'delay p50',
  delay_p95_ms: 'p95',
  delay_p99_ms: 'p99',
  waited_hours: 'hours waited',
  parkings: 'parkings',
  rebuilt_cells: 'rebuilt',
  own_card_waits: 'waited for own GPU',
};

/**
 * The measures printed with a confidence interval. The terminal has no room for more; models.csv
 * has the intervals of all measures.
 */
const WITH_INTERVAL = ['saved_share', 'delay_p99_ms', 'waited_hours'];

function textOf({ mean, low, high, count }: ConfidenceInterval, name: string): string {
  const [middle, ...bounds] = [mean, low, high].map((value) => formatMeasure(value, name));
  return count > 1 && WITH_INTERVAL.includes(name) ? `${middle} [${bounds.join(', ')}]` : middle!;
}

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const partner = createBaselineLookup(rows);
  const names = Object.keys(SHOWN);
  const means = groupAcrossSeeds(rows)
    .map((group) => ({
      words: [group.options, group.policy],
      values: names.map((name) => measureGroup(group, measureNamed(name), partner).value),
    }))
    .sort((a, b) => Number.parseFloat(a.words[0]!) - Number.parseFloat(b.words[0]!));
  const shown = means.map(({ words, values }) => [
    ...words,
    ...values.map((value, at) => textOf(value, names[at]!)),
  ]);
  const heads = ['model', 'policy', ...Object.values(SHOWN)];
  const table = {
    name: 'models',
    title: 'Means over the workloads; GPU-hours are saved against reservation',
    columns: [
      'model',
      'policy',
      ...names,
      ...names.flatMap((name) => [`low_${name}`, `high_${name}`]),
    ],
    rows: means.map(({ words, values }) => [
      ...words,
      ...values.map(({ mean }) => mean),
      ...values.flatMap(({ low, high }) => [low, high]),
    ]),
  };
  return {
    tables: [table],
    figures: [],
    lines: textTable(heads, shown, { right: names.map((_, at) => at + 2) })
      .trimEnd()
      .split('\n'),
    remarks: [
      'Means over the workloads, with 95 % intervals. Percentiles are averaged, not pooled.',
      'The times to park, restore and restart a process are guesses; nbos doctor --gpu measures those of a host. Under culling, users lose their variables, and the time to make them again is not counted.',
      ...unfinishedWorkRemarks(comparisonsOf(rows, [])),
    ],
  };
}
