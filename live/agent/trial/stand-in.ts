import { type Attempt, failure } from './attempt.ts';

/** A first import of PyTorch from a slow disk can take minutes. */
const MAX_CHILD_MS = 180_000;

/**
 * Checks that a failed allocation reaches the agent through the stand-in for the driver's library,
 * and that CUDA works with it. Returns why the stand-in must not be used, or ''.
 * @throws NbosError if the trial has shown nothing
 */
export async function tryStandIn(attempt: Attempt): Promise<string> {
  await attempt.start();
  const inDriver = await compare(attempt, 'fail_in_driver');
  if (inDriver.is === 'unusable') throw failure(inDriver.error);
  if (inDriver.is === 'broken') return inDriver.error;
  // PyTorch may be absent, built for the CPU, or too new for the driver.
  const inTorch = await compare(attempt, 'fail_in_torch');
  return inTorch.is === 'broken' ? `with PyTorch, ${inTorch.error}` : '';
}

/** `unusable`: the function fails without the stand-in too. */
async function compare(
  attempt: Attempt,
  name: string,
): Promise<{ is: 'working' } | { is: 'broken' | 'unusable'; error: string }> {
  const run = (hasStandIn: boolean): Promise<string> =>
    attempt.cell(`in_child(source, '${name}', ${hasStandIn ? 'True' : 'False'})`, MAX_CHILD_MS);
  const runWithStandIn = async (): Promise<string> => {
    const before = attempt.requests;
    const error = await run(true);
    return (
      error || (attempt.requests > before ? '' : 'a failed allocation did not reach the agent')
    );
  };
  if ((await runWithStandIn()) === '') return { is: 'working' };
  const without = await run(false);
  if (without !== '') return { is: 'unusable', error: without };
  // Another program may have filled the GPU during the first run.
  const error = await runWithStandIn();
  return error === '' ? { is: 'working' } : { is: 'broken', error };
}
