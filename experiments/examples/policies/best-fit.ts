// Best fit over GPUs and cores, the baseline of Weng et al., USENIX ATC 2023.
import { POLICIES } from 'notebookos/policies';
import type { HostView, Policy } from 'notebookos/policy';

/**
 * A host's free capacity: its idle GPUs as a share of 8 GPUs, plus its idle cores as a share of
 * 128.
 */
function room(host: HostView): number {
  return host.idleGpuMillis / 8_000 + host.idleCpuMillis / 128_000;
}

export default {
  ...POLICIES['batch-fcfs']!,
  name: 'best-fit',
  summary: 'each job goes to the host with the least room that still holds it',
  place: (hosts) => ({ host: hosts.reduce((a, b) => (room(b) < room(a) ? b : a)).id }),
} satisfies Policy;
