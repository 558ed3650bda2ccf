import { hostTypesOf } from '../core/config/config.ts';
import type { Config, HostType } from '../core/config/options.ts';
import type { Trace } from '../traces/native/trace.ts';

type Resource = 'cpuMillis' | 'memoryMb';

/** The limit of an enlarged host type, so that only `hosts` limits the cluster. */
const ANY_NUMBER = 1_000_000;

/**
 * Gives the default hosts enough cores and RAM that only GPUs limit this trace. Logs do not say
 * how large their servers were, but the servers evidently ran the work. Returns `config` itself if
 * the user has described the hosts, or if they are large enough.
 */
export function withAmpleHosts(config: Config, trace: Trace): Config {
  if (config.hostTypes.length > 0) return config;
  const hostTypes = ampleHostTypes(config, trace);
  return hostTypes === undefined ? config : { ...config, hostTypes };
}

/** The configured host types, enlarged for this trace; undefined if none needs that. */
export function ampleHostTypes(config: Config, trace: Trace): HostType[] | undefined {
  const usual = hostTypesOf({ ...config, hosts: ANY_NUMBER });
  const cores = demandOf(trace, 'cpuMillis');
  const ram = demandOf(trace, 'memoryMb');
  const ample = usual.map((type) => ({
    ...type,
    cpuMillis: Math.max(type.cpuMillis, type.gpus * cores.perGpu + cores.withoutGpus),
    memoryMb: Math.max(type.memoryMb, type.gpus * ram.perGpu + ram.withoutGpus),
  }));
  const isLarger = ({ cpuMillis, memoryMb }: HostType, at: number): boolean =>
    cpuMillis > usual[at]!.cpuMillis || memoryMb > usual[at]!.memoryMb;
  return ample.some(isLarger) ? ample : undefined;
}

/** The most that any work needs for each GPU, and that all work without GPUs needs at once. */
function demandOf({ shapes, sessions }: Trace, resource: Resource) {
  let perGpu = 0;
  for (const shape of shapes)
    if (shape.gpuMillis > 0)
      perGpu = Math.max(perGpu, Math.ceil((1000 * shape[resource]) / shape.gpuMillis));
  const changes: (readonly [atMs: number, amount: number])[] = [];
  for (let session = 0; session < sessions.count; session++) {
    const shape = shapes[sessions.shape[session]!]!;
    if (shape.gpuMillis > 0) continue;
    changes.push([sessions.startMs[session]!, shape[resource]]);
    changes.push([sessions.endMs[session]!, -shape[resource]]);
  }
  let withoutGpus = 0;
  let inUse = 0;
  // At equal times, starts come first, so that a session without length counts too.
  for (const [, amount] of changes.sort((a, b) => a[0] - b[0] || b[1] - a[1])) {
    inUse += amount;
    withoutGpus = Math.max(withoutGpus, inUse);
  }
  return { perGpu, withoutGpus };
}
