import { hostTypesOf } from '../core/config/config.ts';
import type { Config } from '../core/config/options.ts';
import {
  type GangRequest,
  keptHostCount,
  minimalGangHostTypes,
} from '../core/hosts/gang-packing.ts';
import { hostTypeFits } from '../core/hosts/replica-admission.ts';
import type { Policy } from '../core/policies/policy.ts';
import {
  type ImportNoteList,
  percentText,
  totalCellGpuMillisMs,
} from '../traces/native/import-notes.ts';
import { fitToHosts, type HostRequest } from '../traces/native/oversized-sessions.ts';
import { partitionOf, type Trace } from '../traces/native/trace.ts';
import { checkPartitionSizes } from './partition-sizes.ts';

/**
 * Whether work fits one host, is spread over several, runs on one although its log had several, or
 * is rejected.
 */
type Fate = 'fits' | 'spread' | 'joined' | 'rejected';

/**
 * Adapts a trace to the cluster of this policy and configuration. Adds notes on cells that were
 * dropped, clipped or spread over several hosts, or that ask for a GPU type no host has.
 * @throws NbosError trace-oversize
 */
export function fitToCluster(
  whole: Trace,
  { container }: Pick<Policy, 'container'>,
  config: Config,
  notes: ImportNoteList,
): Trace {
  const types = hostTypesOf(config);
  const keepsKernels = container === 'session';
  checkPartitionSizes(whole, config, keepsKernels ? config.replicas : 1);
  const gangOf = (request: HostRequest, gpuType: string): GangRequest => {
    const job = { ...request, gpuType };
    const recorded = keepsKernels ? undefined : request.hostCount;
    return { ...job, hostCount: keptHostCount(types, job, recorded) };
  };
  const spreads = (job: GangRequest): boolean =>
    !keepsKernels && minimalGangHostTypes(config, job) !== undefined;
  const trace = fitToHosts(whole, types, config.oversize, notes, (request) => {
    const job = gangOf(request, '');
    if (spreads(job)) return 'possible';
    if (keepsKernels) return 'impossible';
    return job.hostCount === undefined ? 'cluster-too-small' : 'too-few-hosts';
  });
  const { sessions, cells, shapes, gpuTypes } = trace;
  const fates = new Map<number | string, Fate>();
  const fateOf = (session: number, shape: number, hostCount = 1): Fate => {
    const gpuType = sessions.gpuType[session]!;
    const partition = partitionOf(trace, session);
    const kind = shape * gpuTypes.length + gpuType;
    const key =
      partition === undefined && hostCount === 1 ? kind : `${kind} ${hostCount} ${partition}`;
    let fate = fates.get(key);
    if (fate !== undefined) return fate;
    const job = gangOf({ need: shapes[shape]!, partition, hostCount }, gpuTypes[gpuType]!);
    if (job.hostCount === undefined && types.some((type) => hostTypeFits(type, job.need, job)))
      fate = hostCount > 1 ? 'joined' : 'fits';
    else fate = spreads(job) ? 'spread' : 'rejected';
    fates.set(key, fate);
    return fate;
  };
  const found = {
    spread: { count: 0, work: 0, session: -1 },
    joined: { count: 0, work: 0, session: -1 },
    rejected: { count: 0, work: 0, session: -1 },
  };
  for (let s = 0; s < sessions.count; s++) {
    if (cells.hostCount === undefined && fateOf(s, sessions.shape[s]!) === 'fits') continue;
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      // A kernel needs room for the largest cell of its session.
      const shape = keepsKernels ? sessions.shape[s]! : cells.shape[c]!;
      const fate = fateOf(s, shape, cells.hostCount?.[c]);
      if (fate === 'fits') continue;
      if (found[fate].count++ === 0) found[fate].session = s;
      found[fate].work += shapes[cells.shape[c]!]!.gpuMillis * cells.durationMs[c]!;
    }
  }
  const { spread, joined, rejected } = found;
  const place = (session: number): string => `session "${sessions.ids[session]}"`;
  if (spread.count > 0) {
    const share = percentText(spread.work / Math.max(1, totalCellGpuMillisMs(trace)));
    const several = cells.hostCount === undefined ? '' : 'several nodes or ';
    const message = `jobs with ${several}more GPUs than a host has, ${share} of the GPU-hours, run on several hosts; only policies with a container for each cell, such as batch-fcfs, can do that`;
    notes.add('spread', message, place(spread.session), spread.count);
  }
  if (joined.count > 0) {
    const message =
      'jobs that had several nodes get all their GPUs on one host, because a kernel stays on one';
    notes.add('nodes-joined', message, place(joined.session), joined.count);
  }
  if (rejected.count > 0) {
    const name = gpuTypes[sessions.gpuType[rejected.session]!];
    const message = `cells that ask for GPUs of a type, such as "${name}", that no host large enough has (set hostTypes)`;
    notes.add('gpu-type-missing', message, place(rejected.session), rejected.count);
    notes.concerns('gpu-type-missing', 'rejected', rejected.work);
    notes.weigh(trace);
  }
  return trace;
}
