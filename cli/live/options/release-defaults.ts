// Applies the table of live/site-defaults.ts to a site. cluster.json holds the values in force,
// which older versions and local agents read, and names those that the operator chose.

import { AUTO, autoPolicy } from '../../../core/auto-policy.ts';
import { NbosError } from '../../../core/errors.ts';
import { notebookos } from '../../../core/policies/notebookos.ts';
import { shared } from '../../../core/policies/shared.ts';
import type { NewerDefaults } from '../../../live/api/admin-types.ts';
import { type GivenLimits, LIVE_OPTIONS } from '../../../live/options.ts';
import {
  DEFAULT_ROWS,
  DEFAULTS_RELEASES,
  type DefaultsRelease,
  NEWEST_RELEASE,
  type SiteDefaults,
  siteDefaults,
} from '../../../live/site-defaults.ts';
import type { ClusterFile } from './cluster-file.ts';

type Hosts = Pick<ClusterFile, 'hosts' | 'joins'> & { elastic?: ClusterFile['elastic'] };
type PolicyInForce = Pick<ClusterFile, 'policy' | 'isPolicyAuto'>;
type InForce = PolicyInForce &
  Pick<ClusterFile, 'defaults' | 'chosen' | 'takeGpus' | 'refusesOpenNetworks' | 'limits'>;

/** What the operator says at this start, in flags or in the site file. */
export interface Choices {
  defaults?: string | undefined;
  policy?: string | undefined;
  takeGpus?: ClusterFile['takeGpus'] | undefined;
  limits?: GivenLimits;
}

/**
 * Lays the operator's choices, present and remembered, over the defaults of the site's release.
 * @throws NbosError config-bad-value
 */
export function withDefaults(now: Choices, before: ClusterFile | undefined, hosts: Hosts): InForce {
  const release = releaseInForce(now.defaults, before);
  const defaults = siteDefaults(release);
  const { limits: givenLimits, ...settings } = now;
  const chosen = new Set(before && chosenIn(before));
  for (const [name, value] of Object.entries({ ...settings, ...givenLimits }))
    if (value !== undefined) chosen.add(name);
  const limits = [
    ...Object.entries(defaults.limits).filter(([name]) => !chosen.has(name)),
    ...Object.entries({ ...before?.limits, ...givenLimits }).filter(([name]) => chosen.has(name)),
  ];
  return {
    defaults: release,
    chosen: [...chosen],
    ...policyOf(now.policy, before, release, hosts),
    takeGpus: now.takeGpus ?? (chosen.has('takeGpus') ? before!.takeGpus : defaults.takeGpus),
    ...(defaults.refusesOpenNetworks && { refusesOpenNetworks: true }),
    limits: Object.fromEntries(limits),
  };
}

/** The release whose default settings the gateway uses from this start on. */
export function releaseInForce(
  given: string | undefined,
  before: ClusterFile | undefined,
): DefaultsRelease {
  return knownRelease(given ?? (before ? releaseOf(before) : NEWEST_RELEASE));
}

function knownRelease(release: string): DefaultsRelease {
  const known = DEFAULTS_RELEASES.find((each) => each === release);
  if (known !== undefined) return known;
  throw new NbosError(
    'config-bad-value',
    `--defaults (gateway.defaults): expected one of ${DEFAULTS_RELEASES.join(', ')}, found "${release}"`,
    `The newest defaults of this version are --defaults ${NEWEST_RELEASE}.`,
  );
}

/** Versions before 0.6.0 stored no release. The defaults that they stored give it away. */
function releaseOf({ defaults, refusesOpenNetworks, limits }: ClusterFile): string {
  if (defaults !== undefined) return defaults;
  const hasLimitsOf = (release: DefaultsRelease): boolean =>
    Object.keys(siteDefaults(release).limits).every((name) => name in limits);
  return (refusesOpenNetworks && (['0.5.0', '0.4.0'] as const).find(hasLimitsOf)) || '0.3.0';
}

/** The defaults of the release that a site follows. */
export function defaultsOfSite(cluster: ClusterFile): ReturnType<typeof siteDefaults> {
  return siteDefaults(knownRelease(releaseOf(cluster)));
}

/**
 * The site's limits that override the built-in defaults: the defaults of the site's release, and
 * the operator's own values.
 */
export function limitsInForce(cluster: ClusterFile): GivenLimits {
  const { limits } = cluster;
  // A default for keepAwakeDays would override the operator's hibernateAfterMin.
  const timer = 'hibernateAfterMin' in limits && { keepAwakeDays: 0 };
  return { ...defaultsOfSite(cluster).overrides, ...timer, ...limits };
}

/** Versions before 0.6.0 stored no choices, so each value that is no default counts as one. */
function chosenIn(cluster: ClusterFile): string[] {
  const { limits, policy, isPolicyAuto, takeGpus } = cluster;
  const defaults = defaultsOfSite(cluster);
  const chosen = Object.keys(limits).filter((name) => limits[name] !== defaults.limits[name]);
  // A default for keepAwakeDays would override the operator's timer.
  if ('hibernateAfterMin' in limits) chosen.push('keepAwakeDays');
  if (takeGpus !== defaults.takeGpus) chosen.push('takeGpus');
  if (!isPolicyAuto && policy !== notebookos.name) chosen.push('policy');
  return [...(cluster.chosen ?? []), ...chosen];
}

function policyOf(
  given: string | undefined,
  before: ClusterFile | undefined,
  release: DefaultsRelease,
  site: Hosts,
): PolicyInForce {
  const defaults = siteDefaults(release);
  const isKept = before !== undefined && releaseOf(before) === release && !defaults.reviewsPolicy;
  const last = before?.isPolicyAuto ? AUTO.name : before?.policy;
  const isRemembered = isKept || (before !== undefined && chosenIn(before).includes('policy'));
  const standard =
    before?.isPolicyAuto || suitsAuto(site, defaults) ? defaults.policy : notebookos.name;
  const policy = given ?? (isRemembered ? last! : standard);
  if (policy !== AUTO.name) return { policy };
  // Under older defaults, a site for which `auto` has once chosen whole GPUs keeps them.
  const shares = isKept
    ? !before.isPolicyAuto || before.policy === shared.name
    : defaults.sharesGpus;
  const hosts = Math.max(site.joins?.most ?? 1, site.hosts.length);
  const sharesAnyway = defaults.sharesWhileRenting && Boolean(site.elastic?.command);
  const minHosts = sharesAnyway ? hosts : (site.elastic?.minHosts ?? hosts);
  const { name } = autoPolicy({ hosts, minHosts, gpuSharing: shares ? 'managed' : 'none' });
  return { policy: name, isPolicyAuto: true };
}

/** `auto` is for real GPUs. Those of hosts that will join from other machines count as real. */
function suitsAuto({ hosts, joins, elastic }: Hosts, { limits }: SiteDefaults): boolean {
  // A site that scales to zero, as on Slurm, does not want the idle hosts that `ahead` keeps.
  if (elastic?.minHosts === 0) return false;
  if (joins !== undefined && limits['usesAllGpus'] === 1) return true;
  return (joins?.gpusPerHost ?? 0) > 0 || hosts.some(({ devices = [] }) => devices.length > 0);
}

/** What adopting the newest defaults would change on this site; undefined if nothing. */
export function newerDefaults(cluster: ClusterFile): NewerDefaults | undefined {
  const adopted = { ...cluster, ...withDefaults({ defaults: NEWEST_RELEASE }, cluster, cluster) };
  const present = comparedValues(cluster);
  const changes = Object.entries(comparedValues(adopted)).flatMap(([name, to]) => {
    const from = present[name] ?? LIVE_OPTIONS[name]?.default;
    const rowName = name === 'policy' && to === shared.name ? 'sharesGpus' : name;
    const row = DEFAULT_ROWS.findLast((each) => each.name === rowName);
    return from === to || row === undefined ? [] : [{ name, from, to, effect: row.effect }];
  });
  if (changes.length === 0) return undefined;
  return { current: releaseOf(cluster), newest: NEWEST_RELEASE, changes };
}

/** The values in force that a default can change, without those that this site cannot notice. */
function comparedValues(cluster: ClusterFile): Record<string, unknown> {
  const { policy, takeGpus, docker, joins } = cluster;
  const { refusesOpenNetworks, sendsOptionsToHosts } = defaultsOfSite(cluster);
  return {
    policy,
    takeGpus,
    ...((docker ?? joins) && { refusesOpenNetworks }),
    ...(joins && { sendsOptionsToHosts }),
    ...limitsInForce(cluster),
  };
}
