import { MEASURES, type Measure, measureNamed, summaryValue } from '../../sim/record/measures.ts';
import { barsFigure } from '../figures/index.ts';
import type { Matrix, OptionSet } from '../matrix/matrix.ts';
import {
  comparisonsOf,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
} from '../report/comparison.ts';
import { unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import { verdictsOf } from '../report/comparison-verdicts.ts';
import { intervalTable, measureDisplayFormat } from '../report/default-analysis.ts';
import type { Findings } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';

const SEEDS = 5;

/**
 * One configuration for each kind of fault. The rates are far above those of a healthy cluster, so
 * that their effect shows in a trace of only 17.5 hours.
 */
const KINDS: readonly OptionSet[] = [
  { label: 'none', config: {} },
  { label: 'host loss', config: { hostLossPerDay: 0.5 } },
  { label: 'device excluded', config: { deviceExcludedPerDay: 1 } },
  { label: 'container crash', config: { containerCrashPerDay: 2 } },
  { label: 'slow start', config: { slowStartShare: 0.2 } },
  { label: 'store failure', config: { storeFailureShare: 0.2 } },
  { label: 'no host comes up', config: { scaleOutFailureShare: 0.3 } },
  { label: 'start fails', config: { containerFailureShare: 0.1 } },
  { label: 'replica yields', config: { yieldShare: 0.2 } },
];

/** The `faults` study: every kind of fault under each of four policies. */
export function faultStudy(options: StudyOptions = {}): Study {
  const matrix: Matrix = {
    name: 'faults',
    traces: [paperLengthTraceEntry(options)],
    policies: policyEntries('reservation', 'batch-fcfs', 'notebookos', 'lcp'),
    clusters: [PAPER_CLUSTER],
    options: KINDS,
    seeds: seedsUpTo(options.seeds ?? SEEDS),
    resample: true,
    cells: 'none',
  };
  return {
    name: 'faults',
    title: 'Faults',
    matrices: [matrix],
    command: studyCommandOf('faults', options),
    conclude,
  };
}

const NOT_COMPLETED: Measure = {
  name: 'not_completed_share',
  label: 'cells aborted, rejected or unfinished',
  of: (run) => 1 - summaryValue(run, 'completed') / summaryValue(run, 'cells'),
};

const LOST: Measure = {
  name: 'lost_gpu_hours',
  label: 'run time lost to faults',
  of: (run) => summaryValue(run, 'lost_gpu_hours'),
};

const SHOWN = ['delay_p95_ms', 'paid_gpu_hours'];

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const comparisons = comparisonsOf(rows, [NOT_COMPLETED, LOST, ...MEASURES]);
  const partner = createBaselineLookup(rows);
  const groups = groupAcrossSeeds(rows);
  const measures = [NOT_COMPLETED, LOST, ...SHOWN.map(measureNamed)];
  const settings = KINDS.slice(1).map(({ label, config }) => `${label}: ${words(config)}`);
  return {
    verdicts: verdictsOf(comparisons),
    tables: [intervalTable(comparisons)],
    figures: [
      barsFigure(
        'faults',
        'What each kind of fault costs',
        'Each group is one kind of fault at a rate far above that of a healthy cluster. Bars are means over seeds, lines their 95 % confidence intervals.',
        measures.map((measure) => {
          const { title, unit, scale } = measureDisplayFormat(measure);
          const values = groups.map((group) => ({
            group: group.options,
            policy: group.policy,
            value: scale(measureGroup(group, measure, partner).value),
          }));
          return { title, unit, values };
        }),
      ),
    ],
    remarks: [`Rates: ${settings.join('; ')}.`, ...unfinishedWorkRemarks(comparisons)],
  };
}

function words(config: object): string {
  return Object.entries(config)
    .map(([name, value]) => `${name} ${value}`)
    .join(', ');
}
