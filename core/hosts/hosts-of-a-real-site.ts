import { gpuSizesOf } from '../config/config.ts';
import type { HostType } from '../config/options.ts';
import type { LiveSiteInfo } from '../events.ts';
import { newGpu } from '../state/gpu.ts';
import { type Host, newHost } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';

/** The hosts of a live site, which join by themselves and say what they have. */

export function initLiveSite(state: SchedulerState, site: LiveSiteInfo): void {
  const { config, bounds } = state;
  state.site = site;
  const initial = config.fixed ? Math.min(site.knownHosts, bounds.max) : bounds.initial;
  state.bounds = { min: bounds.min, initial, max: config.hosts };
  if (config.hostTypes.length === 0) return;
  state.hostTypes = config.hostTypes.map((type) => ({
    ...type,
    gpuModels: Array<string>(type.gpus).fill(type.gpuType),
    gpuLabel: type.gpuType,
    gpuSizesMb: gpuSizesOf(config, type),
  }));
}

/** Whether asking for a host is in vain, because the site gains hosts only when they join. */
export function cannotProvisionHosts({ site, config }: SchedulerState): boolean {
  return site !== undefined && config.fixed;
}

/** Whether a requested host is booting. */
export function isHostBooting(state: SchedulerState): boolean {
  return state.pending.length > 0 && !cannotProvisionHosts(state);
}

export function rentsHostsForStandbys({ site }: SchedulerState): boolean {
  return site?.rentsForStandbys !== false;
}

/** Whether a kernel with this many replicas may be placed on the host without keeping it rented. */
export function canPlaceWithoutExtraRental(
  state: SchedulerState,
  host: Host,
  replicas: number,
): boolean {
  if (replicas === 1 || rentsHostsForStandbys(state)) return true;
  return host.isOwn === true || state.bounds.min >= replicas;
}

/** Gives a host that is about to come up the resources that it has described. */
export function applyHostDescription(state: SchedulerState, host: Host, described: HostType): void {
  const text = JSON.stringify(described);
  let type = state.hostTypes.findIndex((each) => JSON.stringify(each) === text);
  if (type === -1) {
    type = state.hostTypes.length;
    state.hostTypes = [...state.hostTypes, described];
    state.hostsOfType.push(0);
  }
  if (host.isOwn && described.gpuLabel === undefined) {
    state.hostsOfType[host.type]!--;
    state.hostsOfType[type]!++;
  } else host.requestedType = host.type;
  const { gpuType, spec, idle, freeDevices } = newHost(host.id, type, described, state.now);
  const gpus = state.sharesGpus ? gpuSizesOf(state.config, described).map(newGpu) : [];
  Object.assign(host, { type, gpuType, spec, idle, freeDevices, gpus });
}
