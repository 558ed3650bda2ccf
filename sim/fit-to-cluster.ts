import { hostTypesOf } from '../core/config/config.ts';
import type { Config } from '../core/config/options.ts';
import { minimalGangHostTypes } from '../core/hosts/gang-packing.ts';
import { hostTypeFits } from '../core/hosts/replica-admission.ts';
import type { Policy } from '../core/policies/policy.ts';
import {
  type ImportNoteList,
  percentText,
  totalCellGpuMillisMs,
} from '../traces/native/import-notes.ts';
import { fitToHosts } from '../traces/native/oversized-sessions.ts';
import type { Trace } from '../traces/native/trace.ts';

/**
 * Whether work of a given size and GPU type fits one host, is spread over several, or is rejected.
 */
type Fate = 'fits' | 'spread' | 'rejected';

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
  const spreads = (need: Trace['shapes'][number], gpuType = ''): boolean =>
    container !== 'session' && minimalGangHostTypes(config, need, gpuType) !== undefined;
  const trace = fitToHosts(whole, types, config.oversize, notes, spreads);
  const { sessions, cells, shapes, gpuTypes } = trace;
  const fates = new Map<number, Fate>();
  const fateOf = (shape: number, gpuType: number): Fate => {
    const key = shape * gpuTypes.length + gpuType;
    let fate = fates.get(key);
    if (fate !== undefined) return fate;
    const [need, name] = [shapes[shape]!, gpuTypes[gpuType]!];
    if (types.some((type) => hostTypeFits(type, need, name))) fate = 'fits';
    else fate = spreads(need, name) ? 'spread' : 'rejected';
    fates.set(key, fate);
    return fate;
  };
  const found = {
    spread: { count: 0, work: 0, session: -1 },
    rejected: { count: 0, work: 0, session: -1 },
  };
  for (let s = 0; s < sessions.count; s++) {
    if (fateOf(sessions.shape[s]!, sessions.gpuType[s]!) === 'fits') continue;
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      // A kernel needs room for the largest cell of its session.
      const shape = container === 'session' ? sessions.shape[s]! : cells.shape[c]!;
      const fate = fateOf(shape, sessions.gpuType[s]!);
      if (fate === 'fits') continue;
      if (found[fate].count++ === 0) found[fate].session = s;
      found[fate].work += shapes[cells.shape[c]!]!.gpuMillis * cells.durationMs[c]!;
    }
  }
  const { spread, rejected } = found;
  const place = (session: number): string => `session "${sessions.ids[session]}"`;
  if (spread.count > 0) {
    const share = percentText(spread.work / Math.max(1, totalCellGpuMillisMs(trace)));
    const message = `jobs with more GPUs than a host has, ${share} of the GPU-hours, run on several hosts; only policies with a container for each cell, such as batch-fcfs, can do that`;
    notes.add('spread', message, place(spread.session), spread.count);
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
