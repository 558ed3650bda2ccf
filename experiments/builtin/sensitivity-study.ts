import { OPTIONS } from '../../core/config/options.ts';
import { unitOf } from '../../core/record/columns.ts';
import { type Measure, measureNamed } from '../../sim/record/measures.ts';
import { type Figure, type TornadoRow, tornadoFigure } from '../figures/index.ts';
import { type Matrix, SINGLE_EMPTY_OPTION_SET } from '../matrix/matrix.ts';
import {
  comparisonsOf,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
} from '../report/comparison.ts';
import { unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import { measureDisplayFormat } from '../report/default-analysis.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import { type ConfidenceInterval, tInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  type OptionVariation,
  optionLabel,
  sensitivityVariations,
} from './sensitivity-variations.ts';
import { savingsFigure, savingsTable, sessionSplitMatrix } from './session-split-savings.ts';
import {
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';
import { SWEEPS, sweepFigures, sweepMatrices, sweepTable } from './sweeps.ts';

const OPTIONS_PART = 'options';
const SEEDS = 5;
const CUT_SEEDS = 2;
const POLICY = 'notebookos';
const MEASURES: readonly Measure[] = [
  'saved_share',
  'delay_p50_ms',
  'delay_p95_ms',
  'immediate_share',
  'margin',
].map(measureNamed);

/**
 * The `sensitivity` study: measures how results change with the way sessions are split, with the
 * main parameters, and with every option whose default is uncertain.
 */
export function sensitivityStudy(options: StudyOptions = {}): Study {
  const seeds = options.seeds ?? SEEDS;
  const doubtful: Matrix = {
    name: OPTIONS_PART,
    traces: [paperLengthTraceEntry(options)],
    policies: policyEntries('reservation', POLICY),
    clusters: [PAPER_CLUSTER],
    options: [
      ...SINGLE_EMPTY_OPTION_SET,
      ...sensitivityVariations().map(({ label, config }) => ({ label, config })),
    ],
    seeds: seedsUpTo(seeds),
    resample: true,
    cells: 'none',
  };
  return {
    name: 'sensitivity',
    title: 'What the results depend on',
    matrices: [
      doubtful,
      ...sweepMatrices(options, seeds),
      sessionSplitMatrix(options, Math.min(CUT_SEEDS, seeds)),
    ],
    command: studyCommandOf('sensitivity', options),
    conclude,
  };
}

interface MeasuredEffect {
  readonly variation: OptionVariation;
  readonly measure: Measure;
  readonly base: number;
  readonly change: ConfidenceInterval;
}

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const effects = measureEffects(rows.filter((row) => row.matrix === OPTIONS_PART));
  const figures = MEASURES.map((measure) => tornado(measure, effects));
  return {
    tables: [effectTable(effects), sweepTable(rows), savingsTable(rows)],
    figures: [...figures, ...sweepFigures(rows), savingsFigure(rows)],
    remarks: [
      `Every option whose default comes from a summary or is a guess was halved and doubled under ${POLICY}; ${SWEEPS.map(({ title }) => title.toLowerCase()).join(', ')} were varied over wider ranges.`,
      ...unfinishedWorkRemarks(comparisonsOf(rows, [])),
    ],
  };
}

/**
 * How much each varied option changes each measure. Every run is compared with the default run of
 * the same seed, so that differences between workloads cancel.
 */
function measureEffects(rows: readonly ResultRow[]): MeasuredEffect[] {
  const partner = createBaselineLookup(rows);
  const groups = groupAcrossSeeds(rows).filter((group) => group.policy === POLICY);
  const base = groups.find((group) => group.options === '');
  if (!base) return [];
  return sensitivityVariations().flatMap((variation) => {
    const group = groups.find((each) => each.options === variation.label);
    if (!group) return [];
    return MEASURES.map((measure) => {
      const changes = group.rows
        .map((row, i) => {
          const before = base.rows[i]!;
          const baseline = partner(before);
          return measure.of(row.summary, partner(row)) - measure.of(before.summary, baseline);
        })
        .filter(Number.isFinite);
      const mean = measureGroup(base, measure, partner).value.mean;
      return { variation, measure, base: mean, change: tInterval(changes) };
    });
  });
}

/** Builds effects.csv: for each measure, the varied options ranked by how much they change it. */
function effectTable(effects: readonly MeasuredEffect[]): ResultTable {
  const rows = MEASURES.flatMap((measure) => {
    const mine = effects.filter((effect) => effect.measure === measure);
    const size = (effect: MeasuredEffect) => Math.abs(effect.change.mean) || 0;
    return [...mine]
      .sort((a, b) => size(b) - size(a) || (a.variation.label < b.variation.label ? -1 : 1))
      .map(({ variation, base, change }, i) => {
        const { option, setting } = variation;
        const { source, unit } = OPTIONS[option];
        const numbers = [base, change.mean, change.low, change.high];
        return [
          measure.name,
          unitOf(measure.name),
          i + 1,
          option,
          unit,
          source,
          setting,
          ...numbers,
        ];
      });
  });
  return {
    name: 'effects',
    title: `Effect of every doubtful default under ${POLICY}, ranked (change against the defaults, 95 % confidence interval)`,
    columns: [
      'measure',
      'unit',
      'rank',
      'option',
      'option_unit',
      'source',
      'setting',
      'with_defaults',
      'change',
      'low',
      'high',
    ],
    rows,
  };
}

function tornado(measure: Measure, effects: readonly MeasuredEffect[]): Figure {
  const { unit, scale } = measureDisplayFormat(measure);
  const options = [...new Set(effects.map(({ variation }) => variation.option))];
  const margin = (effect: MeasuredEffect | undefined): number =>
    effect ? scale(effect.change).high - scale(effect.change).mean : Number.NaN;
  const bars = options.map((option): TornadoRow => {
    const side = (which: 'low' | 'high') =>
      effects.find(
        ({ variation, measure: of }) =>
          of === measure && variation.option === option && variation.side === which,
      );
    const [low, high] = [side('low'), side('high')];
    return {
      label: optionLabel(option),
      lowSetting: low?.variation.setting ?? '',
      highSetting: high?.variation.setting ?? '',
      low: low === undefined ? Number.NaN : scale(low.change).mean,
      high: high === undefined ? Number.NaN : scale(high.change).mean,
      margins: [margin(low), margin(high)],
    };
  });
  return tornadoFigure(
    `tornado-${measure.name}`,
    `Sensitivity: ${measure.label} (${POLICY})`,
    measure.label,
    unit === '%' ? 'percentage points' : unit,
    bars,
  );
}
