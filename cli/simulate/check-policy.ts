import { type ErrorCode, NbosError } from '../../core/errors.ts';
import { causeOf, type SerializedError } from '../../experiments/run/worker-loop.ts';
import { runPool } from '../../experiments/run/worker-pool.ts';
import { type ConformanceResult, policyCheckNames } from '../../sim/policy-conformance.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import {
  getNumber,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../arguments.ts';

/** A request to the worker process to run one named check on a policy file. */
export interface PolicyCheckRequest {
  readonly file: string;
  readonly check: string;
}

/** The worker process's result for one check of a policy. */
export interface PolicyCheckResult {
  /** name of the policy, which the worker reports because only the worker loads the policy file */
  readonly policy: string;
  readonly outcome: ConformanceResult;
  readonly warnings: readonly string[];
}

/** Stop after this many checks have hung or crashed: further ones would add nothing. */
const MAX_ENDLESS = 2;

/**
 * `nbos policy check`: runs the standard policy test suite on a policy file, and prints each
 * result. The checks run in a worker process, so that a policy that hangs can be stopped.
 */
export async function checkPolicyFile(given: ParsedArguments): Promise<void> {
  const file = requireString(given, 'file');
  const outcomes: ConformanceResult[] = [];
  const isShown = !isFlagSet(given, 'json') && !isFlagSet(given, 'quiet');
  const notify = (outcome: ConformanceResult): void => {
    outcomes.push(outcome);
    const { check, fault } = outcome;
    const line = fault === '' ? `ok    ${check}` : `FAIL  ${check}: ${fault}`;
    if (isShown) process.stdout.write(`${line}\n`);
  };
  let policy: string | undefined;
  let warnings: readonly string[] = [];
  let endless = 0;
  let unusable: NbosError | undefined;
  const orders = policyCheckNames().map((check): PolicyCheckRequest => ({ file, check }));
  await runPool<PolicyCheckRequest, PolicyCheckResult>(orders, {
    jobs: 1,
    timeoutMs: getNumber(given, 'timeout')!,
    countsCpuTime: true,
    worker: new URL(
      `./check-worker.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`,
      import.meta.url,
    ),
    signal: interruptController.signal,
    orderOf: (order) => order,
    onDone: (_, answer) => {
      ({ policy, warnings } = answer);
      notify(answer.outcome);
    },
    onFailure: ({ check }, error) => {
      unusable = loadingError(error);
      if (unusable !== undefined) return false;
      notify({ check, fault: error.message });
      return ++endless < MAX_ENDLESS;
    },
  });
  if (unusable !== undefined) throw unusable;
  for (const warning of warnings) printNote(given, `warning: ${warning}`);
  report(given, file, policy, outcomes, orders.length);
}

/**
 * Returns the error to throw if the worker could not load the policy. Returns undefined if the
 * worker crashed or timed out, which counts as a failed check instead.
 */
function loadingError(error: SerializedError): NbosError | undefined {
  const { code, message, hint } = error;
  const isOfProcess = code === '' || code === 'experiment-failed';
  return isOfProcess ? undefined : new NbosError(code as ErrorCode, message, hint, causeOf(error));
}

function report(
  given: ParsedArguments,
  file: string,
  policy: string | undefined,
  outcomes: readonly ConformanceResult[],
  checks: number,
): void {
  const failed = outcomes.filter(({ fault }) => fault !== '');
  const passed = outcomes.length - failed.length;
  const left = checks - outcomes.length;
  const rest = left > 0 ? `; ${left} were left out, because the policy does not return` : '';
  printResult(given, `${file}: ${passed} of ${checks} checks passed${rest}`, {
    file,
    policy,
    outcomes,
  });
  if (failed.length > 0)
    throw new NbosError(
      'policy-invalid',
      `${file}: ${failed.length} of ${checks} checks failed, first: ${failed[0]!.check}`,
    );
}
