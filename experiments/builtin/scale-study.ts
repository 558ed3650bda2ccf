import { measureNamed } from '../../sim/record/measures.ts';
import { curvesFigure } from '../figures/index.ts';
import { type Matrix, SINGLE_EMPTY_OPTION_SET } from '../matrix/matrix.ts';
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
  GPUS_PER_HOST,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';

const SIZES = [15, 30, 60, 120, 240, 480] as const;
const SEEDS = 3;

/** The `scale` study: what a larger cluster gains at the same load per host. */
export function scaleStudy(options: StudyOptions = {}): Study {
  const matrices = SIZES.map(
    (hosts): Matrix => ({
      name: `hosts-${hosts}`,
      traces: [
        { label: `${hosts} hosts`, spec: { demo: { capacityGpus: hosts * GPUS_PER_HOST } } },
      ],
      policies: policyEntries('reservation', 'batch-fcfs', 'notebookos', 'lcp'),
      clusters: [{ label: `${hosts}x${GPUS_PER_HOST}`, config: { hosts } }],
      options: SINGLE_EMPTY_OPTION_SET,
      seeds: seedsUpTo(options.seeds ?? SEEDS),
      resample: true,
      cells: 'none',
    }),
  );
  return {
    name: 'scale',
    title: 'Cluster size at constant load per host',
    matrices,
    command: studyCommandOf('scale', options),
    conclude,
  };
}

const SHOWN = ['saved_share', 'utilization', 'immediate_share', 'delay_p99_ms'];

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const comparisons = comparisonsOf(rows);
  const partner = createBaselineLookup(rows);
  const groups = groupAcrossSeeds(rows);
  const measures = SHOWN.map(measureNamed).map((measure) => {
    const { title, unit, scale } = measureDisplayFormat(measure);
    const values = groups
      .filter((group) => measure.name !== 'saved_share' || group.policy !== 'reservation')
      .map((group) => ({
        policy: group.policy,
        x: group.rows[0]!.cluster.config.hosts!,
        value: scale(measureGroup(group, measure, partner).value),
      }));
    return { title, unit, values };
  });
  return {
    verdicts: verdictsOf(comparisons),
    tables: [intervalTable(comparisons)],
    figures: [
      curvesFigure(
        'scale',
        'By number of hosts',
        'Sessions grow with the number of hosts. Vertical lines are 95 % confidence intervals over seeds.',
        { label: 'Most hosts of 8 GPUs (logarithmic)', log: true },
        measures,
      ),
    ],
    remarks: unfinishedWorkRemarks(comparisons),
  };
}
