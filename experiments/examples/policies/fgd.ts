// Fragmentation gradient descent (Weng et al., USENIX ATC 2023). The paper takes the popularity of
// requests from the whole trace; this policy counts the requests that it has placed so far.
// It needs `deviceIds=true`, the default.
import { POLICIES } from 'notebookos/policies';
import type { HostView, Place, Policy } from 'notebookos/policy';

interface Request {
  readonly gpuMillis: number;
  readonly cpuMillis: number;
  count: number;
}

/** Beyond this many kinds of request, a new kind replaces the rarest. */
const MOST_REQUESTS = 64;

/** The idle GPU shares of a host that a request could not use, summed over all past requests. */
function fragmentation(shares: readonly number[], cpuMillis: number, past: Request[]): number {
  let [idle, whole, total] = [0, 0, 0];
  const parts: number[] = [];
  for (const share of shares) {
    idle += share;
    if (share === 1000) whole += share;
    else if (share > 0) parts.push(share);
  }
  if (idle === 0) return 0;
  for (const { gpuMillis: asked, cpuMillis: cores, count } of past) {
    let usable = whole;
    for (let at = 0; at < parts.length; at++) if (parts[at]! >= asked) usable += parts[at]!;
    const fits = asked > 0 && asked <= usable && cores <= cpuMillis;
    total += count * (fits ? idle - usable : idle);
  }
  return total;
}

/** The sets of GPUs that could serve a request, without those that are equivalent. */
function choices({ freeGpuMillis: shares }: HostView, gpuMillis: number): number[][] {
  const fitting = shares
    .map((_, gpu) => gpu)
    .filter((gpu) => shares[gpu]! >= Math.min(1000, gpuMillis));
  if (gpuMillis % 1000 === 0) return [fitting.slice(0, gpuMillis / 1000)];
  return fitting.filter((gpu) => shares.indexOf(shares[gpu]!) === gpu).map((gpu) => [gpu]);
}

function remember(past: Request[], gpuMillis: number, cpuMillis: number): void {
  const known = past.find((each) => each.gpuMillis === gpuMillis && each.cpuMillis === cpuMillis);
  if (known !== undefined) known.count++;
  else past.splice(MOST_REQUESTS - 1, 1, { gpuMillis, cpuMillis, count: 1 });
  past.sort((a, b) => b.count - a.count);
}

export default {
  ...POLICIES['batch-fcfs']!,
  name: 'fgd',
  summary: 'each job goes to the host and GPU where it adds the least fragmentation',
  state: () => ({ past: [] }),
  place(hosts, { gpuMillis, cpuMillis }, _view, state) {
    const past = state['past'] as Request[];
    remember(past, gpuMillis, cpuMillis);
    const taken = Math.min(1000, gpuMillis);
    const tried = new Set<string>();
    let best: Place | undefined;
    let least = Number.POSITIVE_INFINITY;
    for (const host of hosts) {
      const { freeGpuMillis: shares, idleCpuMillis } = host;
      // Empty hosts of one type are all alike.
      if (host.idleGpuMillis === host.gpuMillis && idleCpuMillis === host.type.cpuMillis) {
        if (tried.has(host.type.name)) continue;
        tried.add(host.type.name);
      }
      const before = fragmentation(shares, idleCpuMillis, past);
      for (const gpus of choices(host, gpuMillis)) {
        const left = shares.map((share, gpu) => (gpus.includes(gpu) ? share - taken : share));
        const added = fragmentation(left, idleCpuMillis - cpuMillis, past) - before;
        if (added < least) [best, least] = [{ host: host.id, gpus }, added];
      }
    }
    return best;
  },
} satisfies Policy;
