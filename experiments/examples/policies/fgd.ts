// Fragmentation gradient descent (Weng et al., USENIX ATC 2023). The paper takes the popularity of
// requests from the whole trace; this policy counts the requests that it has placed so far.
// It needs `deviceIds=true`, the default.
import { POLICIES } from 'notebookos/policies';
import type { ExecutionView, HostView, Place, Policy } from 'notebookos/policy';

interface Request {
  readonly gpuMillis: number;
  readonly cpuMillis: number;
  count: number;
}

interface Offer {
  readonly gpus: number[];
  readonly points: number;
}

/**
 * The most distinct (GPU, CPU) requests to keep counts of. Beyond it, a new one replaces the
 * rarest.
 */
const MAX_REQUESTS = 128;
const TYPICAL_SHARE = 0.95;
const GOLDEN_RATIO = 1.618_033_988_75;

/**
 * A host's idle milli-GPUs that a request could not use, averaged over the `past` requests by
 * frequency. `shares` holds the idle thousandths of each of the host's GPUs.
 */
function fragmentation(shares: readonly number[], cpuMillis: number, past: Request[]): number {
  let idle = 0;
  let whole = 0;
  const parts: number[] = [];
  for (const share of shares) {
    idle += share;
    if (share === 1000) whole += share;
    else if (share > 0) parts.push(share);
  }
  if (idle === 0) return 0;
  let total = 0;
  let requests = 0;
  for (const { gpuMillis: asked, cpuMillis: cores, count } of past) {
    let usable = whole;
    for (let at = 0; at < parts.length; at++) if (parts[at]! >= asked) usable += parts[at]!;
    const fits = asked > 0 && asked <= usable && cores <= cpuMillis;
    total += count * (fits ? idle - usable : idle);
    requests += count;
  }
  return total / requests;
}

/**
 * The sets of a host's GPUs that could serve a request. Of GPUs with equal free capacity, only the
 * first are offered, because the others would score the same.
 */
function choices({ freeGpuMillis: shares }: HostView, gpuMillis: number): number[][] {
  const fitting = shares
    .map((_, gpu) => gpu)
    .filter((gpu) => shares[gpu]! >= Math.min(1000, gpuMillis));
  if (gpuMillis % 1000 === 0) return [fitting.slice(0, gpuMillis / 1000)];
  return fitting.filter((gpu) => shares.indexOf(shares[gpu]!) === gpu).map((gpu) => [gpu]);
}

/**
 * Chooses the GPUs of a host on which the cell adds the least fragmentation. The score is an
 * integer from 0 to 100, higher is better, as in the scheduler of the FGD paper's authors.
 */
function offerOf(host: HostView, cell: ExecutionView, typical: Request[]): Offer {
  const { freeGpuMillis: shares, idleCpuMillis } = host;
  const before = fragmentation(shares, idleCpuMillis, typical);
  let best: Offer = { gpus: [], points: -1 };
  for (const gpus of choices(host, cell.gpuMillis)) {
    const left = shares.slice();
    for (const gpu of gpus) left[gpu]! -= Math.min(1000, cell.gpuMillis);
    const added = fragmentation(left, idleCpuMillis - cell.cpuMillis, typical) - before;
    const points = Math.floor(100 / (1 + Math.exp(added / 1000)));
    if (points > best.points) best = { gpus, points };
  }
  return best;
}

/** The most frequent kinds of request, which together make up 95 % of the past requests. */
function typicalOf(past: Request[]): Request[] {
  let left = TYPICAL_SHARE * past.reduce((sum, { count }) => sum + count, 0);
  let kinds = 0;
  while (left > 0) left -= past[kinds++]!.count;
  return past.slice(0, kinds);
}

function remember(past: Request[], gpuMillis: number, cpuMillis: number): void {
  const known = past.find((each) => each.gpuMillis === gpuMillis && each.cpuMillis === cpuMillis);
  if (known !== undefined) known.count++;
  else past.splice(MAX_REQUESTS - 1, 1, { gpuMillis, cpuMillis, count: 1 });
  past.sort((a, b) => b.count - a.count);
}

export default {
  ...POLICIES['batch-fcfs']!,
  name: 'fgd',
  summary: 'each job goes to the host and GPU where it adds the least fragmentation',
  state: () => ({ past: [] }),
  place(hosts, cell, _view, state) {
    const past = state['past'] as Request[];
    remember(past, cell.gpuMillis, cell.cpuMillis);
    const typical = typicalOf(past);
    // Empty hosts of one type are all alike, so they are scored once.
    const empty = new Map<string, Offer>();
    let best: Place | undefined;
    let max = -1;
    for (const host of hosts) {
      const { id, type, idleGpuMillis, idleCpuMillis } = host;
      const isEmpty = idleGpuMillis === host.gpuMillis && idleCpuMillis === type.cpuMillis;
      const offer = (isEmpty && empty.get(type.name)) || offerOf(host, cell, typical);
      if (isEmpty) empty.set(type.name, offer);
      // Break ties between hosts with a pseudo-random fraction. Ties are frequent, and always
      // taking the lowest host id would fill one type of host after the other.
      const score = offer.points + ((id * GOLDEN_RATIO) % 1);
      if (score > max) [best, max] = [{ host: id, gpus: offer.gpus }, score];
    }
    return best;
  },
} satisfies Policy;
