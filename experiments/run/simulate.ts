import type { Policy } from '../../core/policies/policy.ts';
import { resolvePolicy, validateAndGuardPolicy } from '../../sim/policy-file.ts';
import { buildRequestedRunConfig } from '../../sim/run-config.ts';
import {
  type RunResult,
  type SimulateOptions,
  simulateToFolder as simulateRun,
} from '../../sim/simulate.ts';
import { refuseUnknownKeys } from '../../util/config/library-call-options.ts';
import { configOfScript, type ScriptRunOptions } from './script-config.ts';

/** Options of `simulate`: the trace, the scheduling policy, and any options to override. */
export interface SimulateRequest
  extends Omit<SimulateOptions, 'policy' | 'config'>,
    ScriptRunOptions {
  /** name of a built-in policy, path of a policy file, or a policy */
  readonly policy: string | Policy;
}

const KEYS =
  'trace policy scenario ideal config out reports replace provenance check explain counts onProgress importNotes onWarning signal';

/**
 * Replays a trace under a policy in this process. Throws what the simulator throws, and
 * `policy-unknown`, `policy-invalid`, `config-bad-value`.
 */
export async function simulate(request: SimulateRequest): Promise<RunResult> {
  refuseUnknownKeys('simulate()', request, KEYS.split(' '));
  const { policy: given, scenario, ideal, config, ...rest } = request;
  const chosen = configOfScript('simulate()', { scenario, ideal, config });
  const policy =
    typeof given === 'string'
      ? (await resolvePolicy(given, chosen)).policy
      : validateAndGuardPolicy(given);
  return simulateRun({
    ...rest,
    policy,
    config: buildRequestedRunConfig(policy, chosen),
  });
}
