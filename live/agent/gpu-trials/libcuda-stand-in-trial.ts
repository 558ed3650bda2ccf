import { type TrialKernel, trialFailedError } from './trial-kernel.ts';

/** Timeout of the trial's child process. Importing PyTorch from a slow disk can take minutes. */
const MAX_CHILD_MS = 180_000;

/**
 * Checks that a failed allocation reaches the agent through the libcuda.so.1 stand-in, and that
 * CUDA works with the stand-in. Returns why the stand-in must not be used, or ''.
 * @throws NbosError if the trial was inconclusive
 */
export async function testLibcudaStandIn(attempt: TrialKernel): Promise<string> {
  await attempt.start();
  const inDriver = await compare(attempt, 'fail_in_driver');
  if (inDriver.kind === 'unusable') throw trialFailedError(inDriver.error);
  if (inDriver.kind === 'broken') return inDriver.error;
  // Accept `unusable` here: PyTorch may be absent, built for the CPU, or too new for the driver.
  const inTorch = await compare(attempt, 'fail_in_torch');
  return inTorch.kind === 'broken' ? `with PyTorch, ${inTorch.error}` : '';
}

/**
 * Runs the function `name` of gpu/trial.py with the stand-in. After a failure, the result is
 * `unusable` if the function also fails without the stand-in, and `broken` if it fails only with
 * it.
 */
async function compare(
  attempt: TrialKernel,
  name: string,
): Promise<{ kind: 'working' } | { kind: 'broken' | 'unusable'; error: string }> {
  const run = (hasStandIn: boolean): Promise<string> =>
    attempt.cell(`in_child(source, '${name}', ${hasStandIn ? 'True' : 'False'})`, MAX_CHILD_MS);
  const runWithStandIn = async (): Promise<string> => {
    const before = attempt.requests;
    const error = await run(true);
    return (
      error || (attempt.requests > before ? '' : 'a failed allocation did not reach the agent')
    );
  };
  if ((await runWithStandIn()) === '') return { kind: 'working' };
  const without = await run(false);
  if (without !== '') return { kind: 'unusable', error: without };
  // Try once more, because another program may have filled the GPU during the first run.
  const error = await runWithStandIn();
  return error === '' ? { kind: 'working' } : { kind: 'broken', error };
}
