import { join } from 'node:path';
import type { Logger } from 'pino';
import {
  type Agent,
  accountPlace,
  checkedPlace,
  findPython,
  type GpuAccess,
  KernelFactory,
  localPlace,
  openUserGroups,
  prepareLaunch,
  type Reach,
  type RuntimeFactory,
  replicaOpener,
  Setup,
  startAgent,
  withoutFailed,
} from '../../../live/agent/index.ts';
import { AllowList, allow, keyPair, publicKeyOf } from '../../../live/keys/keys.ts';
import { endpointOf, isWildcard } from '../../../live/wire/addresses.ts';
import type { Nearby } from '../../../live/wire/nearby.ts';
import type { ClusterFile } from '../options/cluster-file.ts';
import { containersOf } from '../options/docker-options.ts';
import { gpusOf } from '../options/gpu-options.ts';
import { checkKernelEnv, ownKernelEnv } from '../options/kernel-env.ts';
import { ownFolders } from '../options/own-folders.ts';
import { runtimeFolder } from '../options/runtime-folder.ts';
import { kernelStoreOf } from '../options/system-options.ts';
import { workspaceFolder } from '../options/workspace-folder.ts';

/** The inputs for starting the agent of a host that shares the gateway's data directory. */
export interface AgentPlace {
  data: string;
  cluster: ClusterFile;
  host: ClusterFile['hosts'][number];
  log: Logger;
  /** on a site that other machines join: this host's address for them, and its `gpuDevice` */
  joinable?: { reach: Reach; devices?: readonly string[] } | undefined;
  /** in-memory transport to a gateway and other agents that run in this same process */
  nearby?: Nearby | undefined;
  /** creates the kernels' processes or containers; by default, chosen from `cluster.docker` */
  runtimes?: RuntimeFactory;
}

/**
 * Starts the agent of one host of the system in a data directory.
 * @throws NbosError python-missing, file-not-found, key-invalid, data-locked, log-corrupt,
 *   file-unwritable, gpu-device-invalid, gpu-unusable
 */
export async function runAgent(place: AgentPlace): Promise<Agent> {
  const { data, cluster, host, log, joinable } = place;
  const keysFolder = join(data, 'keys');
  const keys = await keyPair(keysFolder, host.id);
  await allow(keysFolder, host.id, keys.publicKey);
  const listen = joinable?.reach.listen ?? '0.0.0.0';
  const endpoint = endpointOf({
    host: isWildcard(listen) ? '127.0.0.1' : listen,
    port: cluster.linkPort,
  });
  const gateway = { endpoint, key: await publicKeyOf(keysFolder, 'gateway') };
  const { devices = [], gpus: count } = joinable?.devices ? { ...joinable, gpus: undefined } : host;
  const folder = join(data, 'hosts', host.id);
  const gpus = await gpusOf({ devices, count }, cluster.docker, log, cluster.limits, folder);
  const runtimes = place.runtimes ?? (await runtimesOf(place, gateway.key, gpus.gpuAccess));
  return startAgent({
    host: host.id,
    folder,
    runtimeDir: runtimeFolder(data),
    gateway,
    keys,
    ...(joinable && { reach: joinable.reach }),
    nearby: place.nearby,
    allowed: new AllowList(keysFolder),
    ...gpus,
    workspace: cluster.workspace,
    asksGrants: true,
    runtimes,
    setup: joinable && runtimes.python ? new Setup(runtimes.python) : undefined,
    limits: await withoutFailed(cluster.limits, data, log),
    openReplica: replicaOpener(cluster.limits),
    store: await kernelStoreOf(data, cluster),
    log,
  });
}

function runtimesOf(
  place: AgentPlace,
  gateway: string,
  gpus: GpuAccess | undefined,
): Promise<RuntimeFactory> {
  const { cluster, data, host, log } = place;
  const { docker, workspace, limits, kernelEnv } = cluster;
  const own = ownKernelEnv(cluster);
  checkKernelEnv(kernelEnv, log, own);
  const folder = join(data, 'hosts', host.id);
  if (docker === undefined) return processesOf(cluster, folder, log, own);
  const hidden = ownFolders(data, cluster.store);
  return containersOf({
    docker,
    workspace,
    host: host.id,
    gateway,
    gpus,
    folder,
    hidden,
    kernelEnv,
    own,
    limits,
    log,
  });
}

/**
 * Creates the factory that runs kernels as plain processes. `folder` is the host's data folder.
 * `own` is the result of `ownKernelEnv`.
 * @throws NbosError python-missing, file-not-found
 */
export async function processesOf(
  cluster: Pick<ClusterFile, 'workspace' | 'python' | 'kernelEnv' | 'limits' | 'grants'>,
  folder: string,
  log: Logger,
  own: readonly string[] = [],
): Promise<KernelFactory> {
  const { workspace } = cluster;
  workspaceFolder(workspace);
  // Root must not run a Python that a user has put in the workspace.
  const cwd = cluster.grants?.accounts === undefined ? workspace : '/';
  const python = await findPython({ python: cluster.python, outer: process.env, cwd });
  const host = {
    outer: process.env,
    named: cluster.kernelEnv,
    own,
    workspace,
    userSite: python.userSite,
    python: python.path,
    quotaBytes: 0,
    limits: cluster.limits,
    log,
  };
  const isRoot = process.getuid?.() === 0;
  if (!isRoot) prepareLaunch(host);
  const groups = isRoot && cluster.grants?.accounts ? openUserGroups(process.env, log) : undefined;
  const unchecked = isRoot ? accountPlace(host, folder, groups) : localPlace(host);
  const place = checkedPlace(unchecked, workspace, cluster.limits['mountCheckMs']);
  return new KernelFactory({ ...host, place });
}
