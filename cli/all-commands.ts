import type { CommandParser, FlagTable } from './arguments.ts';
import { addExperimentCommands } from './experiments/commands.ts';
import { addLiveCommands } from './live/commands.ts';
import { addSimulationCommands } from './simulate/commands.ts';
import { addTraceCommands } from './trace/commands.ts';

/** Flags that every command takes. */
export const GLOBAL_FLAGS: FlagTable = {
  json: { type: 'boolean', describe: 'print results as JSON', global: true },
  quiet: { type: 'boolean', describe: 'print errors only', global: true },
};

/**
 * Registers every `nbos` command. The command reference in the docs is generated from this list.
 */
export function addAllCommands(program: CommandParser): void {
  addTraceCommands(program);
  addSimulationCommands(program);
  addExperimentCommands(program);
  addLiveCommands(program, {
    writeRun: async (run) =>
      (await import('../experiments/fidelity/write-run.ts')).writeRecordedRun(run),
    loadPolicy: async (nameOrPath, layers) => {
      const { buildRunConfig, resolvePolicy } = await import('../sim/policy-file.ts');
      const { policy } = await resolvePolicy(nameOrPath);
      const { policyWarnings } = await import('../sim/policy-warnings.ts');
      const config = buildRunConfig(policy, ...layers);
      return { policy, config, warnings: policyWarnings(policy, config) };
    },
  });
}
