import { AUTO_POLICY_DESCRIPTION, chooseAutoPolicy } from '../../core/auto-policy.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import type { StoredClusterSettings } from './cluster-file.ts';

type SiteHosts = Pick<StoredClusterSettings, 'hosts' | 'joins'> & {
  elastic?: StoredClusterSettings['elastic'];
};
type SitePolicy = Pick<StoredClusterSettings, 'policy' | 'isPolicyAuto' | 'isPolicyChosen'>;

/**
 * The policy for this start of the gateway: the one that the operator names now or has named
 * before, or else the one that suits the site's hosts.
 */
export function resolveSitePolicy(
  given: string | undefined,
  before: StoredClusterSettings | undefined,
  site: SiteHosts,
): SitePolicy {
  const last = before?.isPolicyAuto ? AUTO_POLICY_DESCRIPTION.name : before?.policy;
  const chosen = given ?? (before?.isPolicyChosen ? last : undefined);
  const standard =
    before?.isPolicyAuto || suitsAuto(site) ? AUTO_POLICY_DESCRIPTION.name : notebookosPolicy.name;
  const policy = chosen ?? standard;
  const choice = chosen !== undefined && { isPolicyChosen: true as const };
  if (policy !== AUTO_POLICY_DESCRIPTION.name) return { policy, ...choice };
  const hosts = Math.max(site.joins?.most ?? 1, site.hosts.length);
  // A site that rents machines shares its GPUs, like one whose hosts are all fixed.
  const minHosts = site.elastic?.command ? hosts : (site.elastic?.minHosts ?? hosts);
  const { name } = chooseAutoPolicy({ hosts, minHosts, gpuSharing: 'managed' });
  return { policy: name, isPolicyAuto: true, ...choice };
}

/** `auto` is for real GPUs. Those of hosts that will join from other machines count as real. */
function suitsAuto({ hosts, joins, elastic }: SiteHosts): boolean {
  // A site that scales to zero, as on Slurm, does not want the idle hosts that `ahead` keeps.
  if (elastic?.minHosts === 0) return false;
  return joins !== undefined || hosts.some(({ devices = [] }) => devices.length > 0);
}
