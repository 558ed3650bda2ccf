import type { PartialConfig } from '../core/config/options.ts';

/** Options that give every notebook a model of `gb` gigabytes, and no other large state. */
export function modelSizeOptions(gb: number): PartialConfig {
  const mb = 1000 * gb;
  return {
    modelSizesMb: { model: mb },
    stateMedianMb: mb,
    stateSigma: 0,
    modelSizesFrom: 'options',
  };
}

/** The same as `modelSizeOptions`, but only for notebooks whose size the trace does not give. */
export function assumedModelSizeOptions(gb: number): PartialConfig {
  return { ...modelSizeOptions(gb), modelSizesFrom: 'trace' };
}

/**
 * If a user sets `modelSizesMb` but not `modelSizesFrom`, makes those sizes override the model
 * sizes in the trace.
 */
export function preferGivenModelSizes(layer: PartialConfig): PartialConfig {
  if (layer.modelSizesMb === undefined || layer.modelSizesFrom !== undefined) return layer;
  return { ...layer, modelSizesFrom: 'options' };
}

const FIXED = { fixed: true, gpuSizeMb: 24_000, ...assumedModelSizeOptions(5) } as const;

/** Named sets of the assumptions on which a comparison of policies depends most. */
export const SCENARIOS = {
  /** the options' defaults: hosts boot in 15 s, and models are small */
  paper: {},
  cloud: { hostStartMeanMs: 300_000, hostStartSdMs: 30_000, ...assumedModelSizeOptions(5) },
  /** the earlier name of `fixed` */
  lab: FIXED,
  fixed: FIXED,
} as const satisfies Record<string, PartialConfig>;

export type ScenarioName = keyof typeof SCENARIOS;
