import type { PartialConfig } from '../../core/config/options.ts';
import { counted } from '../../experiments/capacity/site-page.ts';
import { serverOptions } from '../../experiments/capacity/site-plan.ts';
import { modelsOf } from '../../sim/scenarios.ts';
import type { Site } from '../../traces/formats/site.ts';

/** The options that a site's metrics imply, under those that the user has chosen. */
export function siteConfig(site: Site | undefined, chosen: PartialConfig): PartialConfig {
  const { servers = [], modelMb } = site ?? {};
  const hasServers = servers.length > 0 && chosen.hostTypes === undefined;
  return {
    ...(hasServers && { hosts: servers.length }),
    ...(hasServers && chosen.gpusPerHost === undefined && serverOptions(servers, chosen)),
    ...(modelMb !== undefined && modelsOf(modelMb / 1000)),
    ...chosen,
  };
}

/** Describes servers by their GPUs: "3 servers of 4 GPUs and 1 server of 2 GPUs". */
export function serversText(servers: readonly number[]): string {
  return Array.from(new Set(servers), (gpus) => {
    const count = servers.filter((each) => each === gpus).length;
    return `${counted(count, 'server')} of ${counted(gpus, 'GPU')}`;
  }).join(' and ');
}

/** Says which facts the metrics gave, and which flags supply the others. */
export function siteNote({ servers, modelMb }: Site): string {
  const hosts = serversText(servers) || 'no server names';
  const models = modelMb === undefined ? 'no model sizes' : `models of ${modelMb} MB`;
  return `the metrics show ${hosts}, and ${models} (--hosts, --gpus-per-host and --model-gb set them)`;
}
