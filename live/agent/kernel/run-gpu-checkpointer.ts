import { withTimeout } from '../../../util/async/with-timeout.ts';
import { readHelperModuleSource } from './helper-injection.ts';
import type { CheckpointerCall } from './kernel-gpu-operations.ts';
import type { StartedProcess } from './launcher.ts';

/**
 * Runs the program that moves GPU state to and from host memory, with a kernel's permissions, and
 * returns its unvalidated answer. The answer's `state` is `refused` if the program did not start,
 * and `failed` if it did not finish.
 */
export async function runGpuCheckpointer(
  kernel: Pick<StartedProcess, 'runBeside' | 'prepareBeside' | 'aroundCheckpoint'>,
  python: string,
  order: CheckpointerCall,
  limitMs: number,
): Promise<Record<string, unknown>> {
  const source = await readHelperModuleSource('gpu.checkpointer');
  const modules = order.action === 'inspect' && {
    cgroups: await readHelperModuleSource('cgroups'),
  };
  const argument = JSON.stringify({ ...order, ...modules, limit_ms: Math.ceil(limitMs) });
  try {
    const run = () => kernel.runBeside([python, '-I', '-S', '-c', source, argument], limitMs);
    const running = kernel.aroundCheckpoint?.(order.action, run) ?? run();
    const output = await withTimeout<string | undefined>(running, limitMs, () => undefined);
    if (output === undefined) return { state: 'failed', reason: `no answer in ${limitMs} ms` };
    if (!output.startsWith('\n'))
      return { state: 'refused', reason: `the checkpointer did not start: ${output || python}` };
    const answer = { ...JSON.parse(output) };
    // If Docker stops during the suspension, the cell must be restored before it can be saved.
    const isSuspended = order['stops'] === true && answer['state'] === 'done';
    if (isSuspended) await kernel.prepareBeside?.(python);
    return answer;
  } catch (error) {
    const cause = error instanceof SyntaxError ? 'it gave no answer' : (error as Error).message;
    return { state: 'failed', reason: `the checkpointer failed: ${cause}` };
  }
}
