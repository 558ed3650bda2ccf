import { unbracketed } from '../../../live/wire/addresses.ts';
import type { ClusterFile } from '../options/cluster-file.ts';
import { readSite } from '../settings/site-file.ts';
import type { AgentPlace } from './run-agent.ts';

/** The hosts that `nbos up` runs: all hosts, or only the first if other machines may join. */
export function ownHosts({
  hosts,
  joins,
  site,
  access,
}: ClusterFile): Pick<AgentPlace, 'host' | 'joinable'>[] {
  if (joins === undefined || site === undefined) return hosts.map((host) => ({ host }));
  const advertise = access?.url ? unbracketed(new URL(access.url).hostname) : joins.host;
  const reach = { listen: joins.host, port: 0, advertise, advertisePort: 0 };
  // A gateway that other machines join does not detect GPUs, so its stored list may be out of date.
  const devices = readSite(site.path).gateway['gpu-device'] ?? [];
  return [{ host: hosts[0]!, joinable: { reach, devices } }];
}
