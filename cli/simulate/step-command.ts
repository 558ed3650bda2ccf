import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { buildRequestedRunConfig } from '../../sim/run-config.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { RUN_FILE } from '../../traces/runs/run-folder.ts';
import { getString, type ParsedArguments, requireString } from '../arguments.ts';
import { configLayersFromFlags } from '../simulation-flags.ts';
import { printImportNotes } from '../trace/actions.ts';
import { clusterOptionsForTrace } from '../trace/recorded-cluster.ts';
import { loadTraceFromSpec, traceSpecFromFlags } from '../trace/trace-spec.ts';
import { type RunSource, runSourceOf } from './repeat-run.ts';
import type { Decision } from './step/answers.ts';
import { pipedProgram, sendLine } from './step/pipe.ts';
import { DecisionsChosen, ProgramPolicy, programPolicyName } from './step/program-policy.ts';
import { AnswerRecorder } from './step/stored-answers.ts';

/** `nbos step`: a simulation in which another program makes the decisions, through JSON lines. */
export async function runStepCommand(given: ParsedArguments): Promise<void> {
  // Let Ctrl-C and SIGTERM kill the process at once. Our handlers could not run during the blocking
  // reads of stdin, and the next run clears the unfinished folder that a killed run leaves.
  for (const signal of ['SIGINT', 'SIGTERM']) process.removeAllListeners(signal);
  const out = getString(given, 'out');
  if (out !== undefined && existsSync(join(out, RUN_FILE)))
    throw new NbosError(
      'file-exists',
      `${out} holds a finished run`,
      'Name another folder, or delete this one.',
    );
  const layers = await configLayersFromFlags(given);
  const spec = traceSpecFromFlags(given, requireString(given, 'trace'));
  const loaded = await loadTraceFromSpec(given, spec);
  const { trace, notes } = loaded;
  const options = clusterOptionsForTrace(loaded, layers);
  printImportNotes(given, notes);
  const resolved = await resolvePolicy(requireString(given, 'policy'), options);
  const base = resolved.policy;
  const sharesGpus = base.container === 'session';
  if (sharesGpus && buildRunConfig(base, options).gpuSharing !== 'managed')
    throw new NbosError(
      'usage',
      `--policy: ${base.name} places kernels, not cells`,
      'Choose a policy such as shared, batch-fcfs or lcp.',
    );
  const piped = pipedProgram();
  const simulate = async (chosen?: readonly Decision[]): Promise<void> => {
    const recorder = new AnswerRecorder(piped);
    const program = new ProgramPolicy(recorder, chosen);
    // Programs that use neither `decide` nor --out may rely on the base policy's name.
    const name = (chosen ?? out) === undefined ? base.name : programPolicyName(base);
    const policy = program.extend(base, name);
    const config = buildRequestedRunConfig(policy, options);
    if (chosen !== undefined) checkDecisions(chosen, base, config.queueOrder);
    const source: RunSource = {
      ...runSourceOf(spec, resolved, config, options),
      program: { decide: chosen },
    };
    const result = await simulateToFolder({
      trace,
      policy,
      config,
      out,
      provenance: { source },
      importNotes: notes,
      openExtraFile: (folder) => recorder.open(folder),
    });
    printImportNotes(given, result.notes);
    sendLine(program.doneLine(result.summary, result.warnings));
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
