import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import {
  bracketIpv6,
  endpointOf,
  parseAddress,
  unbracketIpv6,
} from '../protocol/wire/addresses.ts';
import type { DeferredEndpoint } from '../protocol/wire/link-server.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';
import { readSiteFile, type SiteFile } from '../site/site-file.ts';
import type { LocalAgentOptions } from './run-agent.ts';

/** The hosts that `nbos up` runs: all hosts, or only the first if other machines may join. */
export function localHosts(
  data: string,
  cluster: StoredClusterSettings,
): Pick<LocalAgentOptions, 'host' | 'joinable'>[] {
  const { hosts, joins, site, access, invitePort } = cluster;
  if (joins === undefined || site === undefined) return hosts.map((host) => ({ host }));
  const advertise = access?.url ? unbracketIpv6(new URL(access.url).hostname) : joins.host;
  const settings = readSiteFile(site.path);
  if (invitePort !== undefined) {
    const advertisePort =
      parseAddress(settings.hosts.listen ?? '')?.port || defaultPeerPort(invitePort);
    const reach = {
      listen: '127.0.0.1',
      port: 0,
      advertise: parseAddress(settings.hosts.join?.[0] ?? '')?.host ?? advertise,
      advertisePort,
      deferred: endpointAfterInvitation(data, cluster, advertisePort),
    };
    return [{ host: hosts[0]!, joinable: { reach } }];
  }
  const reach = { listen: joins.host, port: 0, advertise, advertisePort: 0 };
  // A gateway with `listen` does not detect GPUs, so its stored list may be out of date.
  return [{ host: hosts[0]!, joinable: { reach, devices: settings.gateway['gpu-device'] ?? [] } }];
}

/** The port on which the hosts of a site with `listenAfterInvite` reach each other by default. */
export function defaultPeerPort(invitePort: number): number {
  return invitePort + 1;
}

/** An endpoint that opens once the site has an invitation, or the key of another machine. */
export function endpointAfterInvitation(
  data: string,
  { joins, hosts }: StoredClusterSettings,
  port: number,
): DeferredEndpoint {
  const namesIn = (name: string): string[] => {
    const folder = join(data, 'keys', name);
    // Files that are still being written have a dot in their names.
    return existsSync(folder) ? readdirSync(folder).filter((each) => !each.includes('.')) : [];
  };
  return {
    endpoint: endpointOf({ host: joins!.host, port }),
    isDue: () =>
      namesIn('invitations').length > 0 || namesIn('allowed').some((id) => id !== hosts[0]?.id),
  };
}

/** Whether the gateway's own machine runs kernels as plain processes, which reach its files. */
export function runsPlainKernelsLocally({
  docker,
  joins,
  invitePort,
  hosts,
  site,
  grants,
}: StoredClusterSettings): boolean {
  if (docker !== undefined) return false;
  if (joins === undefined || invitePort !== undefined) return true;
  // An installed server that was opened to other machines with `listen`.
  return Boolean(grants?.accounts && hosts[0]?.devices && site?.said.includes('gpu-device'));
}

/** The site file for hosts that join, with what they must share with the gateway's own host. */
export function siteFileForHosts(
  data: string,
  cluster: StoredClusterSettings,
  { portable, gateway }: SiteFile,
): SiteFile['portable'] {
  const { joins, invitePort, store, docker, grants } = cluster;
  if (gateway['listen-after-invite'] === undefined) return portable;
  const agents = {
    ...(invitePort && {
      listen: `${bracketIpv6(joins!.host.includes(':') ? '::' : '0.0.0.0')}:${defaultPeerPort(invitePort)}`,
    }),
    // Without containers, the Unix accounts keep users apart on each host.
    ...(docker === undefined && grants?.accounts && { trustNetwork: true }),
    ...Object(portable['agents']),
  };
  return { store: store || `file:${join(data, 'store')}`, ...portable, agents };
}

/** Removes a host from the stored list of hosts, unless the host is on the gateway's machine. */
export function withoutJoinedHost(
  cluster: StoredClusterSettings,
  id: string,
): StoredClusterSettings {
  const { joins, invitePort, hosts } = cluster;
  const isLocal = hosts[0]?.id === id && Boolean(invitePort || hosts[0].devices);
  if (joins === undefined || isLocal) return cluster;
  return { ...cluster, hosts: hosts.filter((host) => host.id !== id) };
}
