// Tiresias-L (Gu et al., NSDI 2019): least attained service, in two queues. It leaves out the
// paper's promotion of starved jobs, and its placement by the skew of a model.
import { POLICIES } from 'notebookos/policies';
import type { ExecutionView, Policy, PolicyAction, PolicyState } from 'notebookos/policy';

function order(a: ExecutionView, b: ExecutionView, state: PolicyState): number {
  const queueOf = ({ gpuMillis, servedMs }: ExecutionView): number =>
    Number((gpuMillis / 1000) * (servedMs / 3_600_000) >= Number(state['queueGpuHours']));
  return queueOf(a) - queueOf(b) || a.id - b.id;
}

export default {
  ...POLICIES['batch-fcfs']!,
  name: 'tiresias',
  summary: 'jobs that have had much GPU time give way to the others',
  defaults: { placement: 'most-loaded', queueOrder: 'policy' },
  options: { queueGpuHours: { default: 1, meaning: 'service after which a job is demoted' } },
  state: (options) => ({ ...options }),
  order,
  suspends: true,
  everyMs: 60_000,
  onTimer({ running, waiting, idleGpuMillis }, state) {
    const actions: PolicyAction[] = [];
    let left = running.reduce((sum, job) => sum + job.gpuMillis, idleGpuMillis);
    for (const job of [...running, ...waiting].sort((a, b) => order(a, b, state))) {
      if (job.gpuMillis <= left) left -= job.gpuMillis;
      else if (job.host !== -1) actions.push({ kind: 'suspend', execution: job.id });
    }
    return actions;
  },
} satisfies Policy;
