import { isDeepStrictEqual } from 'node:util';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { counted } from '../../core/text.ts';
import { serverOptions } from '../../experiments/capacity/site-plan.ts';
import { mergeOptions } from '../../sim/run-config.ts';
import type { Site } from '../../traces/formats/site.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { medianModels, namedGpuGb } from './model-size.ts';
import type { SourcedTrace } from './source.ts';

/**
 * The options with which every command simulates a trace: the cluster on which it was recorded, as
 * far as its files tell, overridden by the user's `layers`.
 */
export function clusterOptions(
  { trace, site, recordedOn }: SourcedTrace,
  layers: readonly PartialConfig[],
): PartialConfig {
  const chosen = mergeOptions(recordedOn, ...layers);
  const options = siteConfig(site, chosen);
  if (site === undefined || chosen.hostTypes !== undefined) return options;
  return { ...options, ...ampleHosts(options, trace) };
}

function siteConfig(site: Site | undefined, chosen: PartialConfig): PartialConfig {
  const { servers = [] } = site ?? {};
  const hasServers = servers.length > 0 && chosen.hostTypes === undefined;
  const sizesGb = namedGpuGb(site);
  return {
    ...(sizesGb.length > 0 && { gpuSizeMb: 1000 * Math.min(...sizesGb) }),
    ...(servers.length > 0 && { hosts: servers.length }),
    ...(hasServers && chosen.gpusPerHost === undefined && serverOptions(servers, chosen)),
    ...medianModels(site),
    ...chosen,
  };
}

/**
 * Enlarges the cores and memory of the host types until only GPUs limit this trace. Returns {} if
 * the hosts are large enough already. A site's logs do not give its servers' cores and memory, but
 * the servers were evidently large enough to run the work.
 */
export function ampleHosts(config: PartialConfig, { shapes }: Trace): PartialConfig {
  const perGpu = (key: 'cpuMillis' | 'memoryMb'): number =>
    shapes.reduce(
      (max, each) =>
        Math.max(max, each.gpuMillis && Math.ceil((1000 * each[key]) / each.gpuMillis)),
      0,
    );
  const usual = hostTypesOf(resolveConfig(config, { hosts: 1_000_000 }));
  const hostTypes = usual.map((type) => ({
    ...type,
    cpuMillis: Math.max(type.cpuMillis, type.gpus * perGpu('cpuMillis')),
    memoryMb: Math.max(type.memoryMb, type.gpus * perGpu('memoryMb')),
  }));
  return isDeepStrictEqual(hostTypes, usual) ? {} : { hostTypes };
}

/** Describes servers by their GPUs: "3 servers of 4 GPUs and 1 server of 2 GPUs". */
export function serversText(servers: readonly number[]): string {
  return Array.from(new Set(servers), (gpus) => {
    const count = servers.filter((each) => each === gpus).length;
    return `${counted(count, 'server')} of ${counted(gpus, 'GPU')}`;
  }).join(' and ');
}

/** A note for the user on the servers found in the site's GPU metrics. */
export function siteNote({ servers }: Site): string {
  return `the metrics show ${serversText(servers) || 'no server names'} (--hosts and --gpus-per-host set them)`;
}
