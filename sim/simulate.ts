import { type OutputOptions, SimulationReportWriter } from './record/report-writer.ts';
import { type RunResult, runSimulation, type SimulationOptions } from './simulation.ts';

export type { RunResult, RunTimings } from './simulation.ts';

/** The arguments of `simulateToFolder`: those of the simulation, and the folder for its reports. */
export interface SimulateOptions extends SimulationOptions, OutputOptions {}

/**
 * Replays a trace against a simulated cluster under a policy, and writes the reports to `out`. The
 * same trace, policy, configuration and seed give the same reports, byte for byte.
 * @throws NbosError as `runSimulation`; file-exists, file-unwritable
 */
export function simulateToFolder(options: SimulateOptions): Promise<RunResult> {
  return runSimulation(options, () => new SimulationReportWriter(options));
}
