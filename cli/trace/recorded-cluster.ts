import { resolveConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { pluralize } from '../../core/number-text.ts';
import { serverOptions } from '../../experiments/capacity/site-plan.ts';
import { ampleHostTypes } from '../../sim/ample-cores-and-ram.ts';
import { listedHostCount, withListedHosts } from '../../sim/partition-sizes.ts';
import { mergeOptions } from '../../sim/run-config.ts';
import type { RecordedSite } from '../../traces/formats/dcgm-hardware.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { gpuGbFromModelNames, medianModelSizeOptions } from './model-size.ts';
import type { TraceWithOrigin } from './trace-spec.ts';

/**
 * The options with which every command simulates a trace: the cluster on which it was recorded, as
 * far as its files tell, overridden by the user's `layers`.
 */
export function clusterOptionsForTrace(
  { trace, site, recordedOn }: TraceWithOrigin,
  layers: readonly PartialConfig[],
): PartialConfig {
  const chosen = mergeOptions(recordedOn, ...layers);
  const options = siteConfig(site, chosen);
  if (chosen.hostTypes === undefined) return { ...options, ...ampleHosts(options, trace) };
  const listed = listedHostCount(chosen.hostTypes) ?? Number.POSITIVE_INFINITY;
  // The recorded number of servers is only a default, which the user's host types may lower.
  if (mergeOptions(...layers).hosts === undefined && (options.hosts ?? 0) > listed)
    return { ...options, hosts: listed };
  return withListedHosts(options, trace);
}

function siteConfig(site: RecordedSite | undefined, chosen: PartialConfig): PartialConfig {
  const { servers = [] } = site ?? {};
  const hasServers = servers.length > 0 && chosen.hostTypes === undefined;
  const sizesGb = gpuGbFromModelNames(site);
  return {
    ...(sizesGb.length > 0 && { gpuSizeMb: 1000 * Math.min(...sizesGb) }),
    ...(servers.length > 0 && { hosts: servers.length }),
    ...(hasServers && chosen.gpusPerHost === undefined && serverOptions(servers, chosen)),
    ...medianModelSizeOptions(site),
    ...chosen,
  };
}

/** The host types of `config`, enlarged until only GPUs limit this trace; {} if they suffice. */
function ampleHosts(config: PartialConfig, trace: Trace): PartialConfig {
  const hostTypes = ampleHostTypes(resolveConfig(config), trace);
  return hostTypes === undefined ? {} : { hostTypes };
}

/** Describes servers by their GPUs: "3 servers of 4 GPUs and 1 server of 2 GPUs". */
export function serversByGpuCountText(servers: readonly number[]): string {
  return Array.from(new Set(servers), (gpus) => {
    const count = servers.filter((each) => each === gpus).length;
    return `${pluralize(count, 'server')} of ${pluralize(gpus, 'GPU')}`;
  }).join(' and ');
}

/** A note for the user on the servers found in the site's GPU metrics. */
export function recordedServersNote({ servers }: RecordedSite): string {
  return `the metrics show ${serversByGpuCountText(servers) || 'no server names'} (--hosts and --gpus-per-host set them)`;
}
