import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { type ParsedArguments, requireString } from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { printImportNotes } from '../trace/actions.ts';
import { clusterOptionsForTrace } from '../trace/recorded-cluster.ts';
import { loadTraceFromSpec, traceSpecFromFlags } from '../trace/trace-spec.ts';
import type { Decision } from './step/answers.ts';
import { inputLines } from './step/pipe.ts';
import { DecisionsChosen, ProgramPolicy } from './step/program-policy.ts';

/** `nbos step`: a simulation in which another program makes the decisions, through JSON lines. */
export async function runStepCommand(given: ParsedArguments): Promise<void> {
  // Let Ctrl-C and SIGTERM kill the process at once. Our handlers could not run during the blocking
  // reads of stdin, and this command has no files to clean up.
  for (const signal of ['SIGINT', 'SIGTERM']) process.removeAllListeners(signal);
  const layers = await configLayersFromFlags(given);
  const source = traceSpecFromFlags(given, requireString(given, 'trace'));
  const loaded = await loadTraceFromSpec(given, source);
  const { trace, notes } = loaded;
  const options = clusterOptionsForTrace(loaded, layers);
  printImportNotes(given, notes);
  const { policy: base } = await resolvePolicy(requireString(given, 'policy'), options);
  const sharesGpus = base.container === 'session';
  if (sharesGpus && buildRunConfig(base, options).gpuSharing !== 'managed')
    throw new NbosError(
      'usage',
      `--policy: ${base.name} places kernels, not cells`,
      'Choose a policy such as shared, batch-fcfs or lcp.',
    );
  const input = inputLines();
  const simulate = async (chosen?: readonly Decision[]): Promise<void> => {
    const program = new ProgramPolicy(input, chosen !== undefined);
    const policy = program.extend(base, chosen ?? [sharesGpus ? 'gpu' : 'place']);
    const config = buildRunConfig(policy, options);
    if (chosen !== undefined) checkDecisions(chosen, base, config.queueOrder);
    const result = await simulateToFolder({ trace, policy, config });
    printImportNotes(given, result.notes);
    program.finish(result.summary, result.warnings);
  };
  await simulate().catch((error: unknown) => {
    if (error instanceof DecisionsChosen) return simulate(error.decisions);
    throw error;
  });
}

/** @throws NbosError policy-failed */
function checkDecisions(chosen: readonly Decision[], base: Policy, queueOrder: string): void {
  const possible = base.container === 'session' ? ['gpu', 'next'] : ['place', 'next', 'preempt'];
  const wrong = chosen.find((each) => !possible.includes(each));
  if (wrong !== undefined)
    throw new NbosError(
      'policy-failed',
      `step 1: the policy ${base.name} has no decision "${wrong}"`,
      `Choose among ${JSON.stringify(possible)}, or give another --policy.`,
    );
  if (chosen.includes('next') && queueOrder !== 'policy')
    throw new NbosError(
      'policy-failed',
      `step 1: the program wants to decide "next", but queueOrder is set to ${queueOrder}`,
      'Leave that option out.',
    );
}
