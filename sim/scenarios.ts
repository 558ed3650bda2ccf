import type { PartialConfig } from '../core/config/options.ts';

/** Options that give every notebook a model of `gb` gigabytes, and no other large state. */
export function modelsOf(gb: number): PartialConfig {
  const mb = 1000 * gb;
  return { modelSizesMb: { model: mb }, stateMedianMb: mb, stateSigma: 0 };
}

/** Named sets of the assumptions on which a comparison of policies depends most. */
export const SCENARIOS = {
  /** the options' defaults: hosts boot in 15 s, and models are small */
  paper: {},
  cloud: { hostStartMeanMs: 300_000, hostStartSdMs: 30_000, ...modelsOf(5) },
  lab: { fixed: true, ...modelsOf(5) },
} as const satisfies Record<string, PartialConfig>;

export type ScenarioName = keyof typeof SCENARIOS;
