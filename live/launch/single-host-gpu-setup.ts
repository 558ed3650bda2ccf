import { NbosError } from '../../core/errors.ts';
import { findGpus, unusableGpuText } from '../agent/index.ts';
import {
  checkGpuAllocationRetry,
  checkLeaseEnforcement,
  checkParking,
} from '../doctor/gpu-features.ts';
import type { HostStatus } from '../protocol/api/admin-types.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';
import { resolveDockerSettings } from '../site/docker-options.ts';
import { isDockerRemote } from '../site/gpu-options.ts';
import { readGivenOptions, SIMULATED_GPU_HOST_SETTINGS } from '../site/resolve-cluster-settings.ts';
import type { Settings } from '../site/settings.ts';

/** Settings that make sense only with several hosts or simulated GPUs. */
const SIMULATING = ['hosts', 'gpus-per-host', 'min-hosts', 'move-every-cell'] as const;
/** On a machine without GPUs, each of these settings also selects four simulated hosts. */
const STUDYING = ['policy', 'enable-faults', 'provision-command', 'listen-after-invite'] as const;

/**
 * The settings that make a new system a single host, with this machine's GPUs or else with
 * simulated GPUs. Empty if the operator asks for a cluster of simulated hosts.
 */
export async function settingsFromDetectedGpus(
  given: Settings,
  warn: (text: string) => void,
): Promise<Settings> {
  if (SIMULATING.some((name) => given[name] !== undefined)) return {};
  if ((readGivenOptions(given).config.replicas ?? 1) > 1) return {};
  if (isDockerRemote(resolveDockerSettings(given, undefined))) return {};
  const devices = given['gpu-device'] ?? ['nvidia'];
  try {
    const { kind, leftOut = [] } = await findGpus({ devices, count: undefined });
    for (const gpu of leftOut) warn(`${unusableGpuText(gpu)}; it is left out`);
    if (kind !== 'nvidia') return withoutGpus(given);
    // Leave `hosts` unset on a site that can grow, where it would keep further machines from
    // joining.
    if (given['listen-after-invite']) return given['gpu-device'] ? {} : { 'gpu-device': devices };
    return { hosts: 1, 'gpu-device': devices };
  } catch (error) {
    if (!(error instanceof NbosError) || given['gpu-device'] !== undefined) throw error;
    warn(`this machine's GPUs cannot be used: ${error.message}`);
    return withoutGpus(given);
  }
}

function withoutGpus(given: Settings): Settings {
  const { replicas, hostTypes } = readGivenOptions(given).config;
  const asked = [given['gpu-device'], replicas, hostTypes, ...STUDYING.map((name) => given[name])];
  return asked.some(Boolean) ? {} : SIMULATED_GPU_HOST_SETTINGS;
}

/** Lines for the start-up text: what the real GPUs of this machine cannot do, and the cure. */
export async function disabledGpuFeatureLines(
  hosts: readonly HostStatus[],
  { limits, docker }: StoredClusterSettings,
  data: string,
): Promise<string[]> {
  const real = hosts.find(({ gpus, hasSimulatedGpus }) => gpus > 0 && !hasSimulatedGpus);
  if (real === undefined) return [];
  return [
    await checkParking(data, {
      isWanted: limits['parking'] !== 0,
      hasContainers: docker !== undefined,
    }),
    ...(limits['askForRoom'] !== 0 ? [await checkGpuAllocationRetry(data)] : []),
    checkLeaseEnforcement(real.unguardedGpus || undefined, docker !== undefined),
  ].flatMap(({ level, found, todo }) =>
    level === 'ok' ? [] : [`warning: ${found}.`, `  ${todo}`],
  );
}
