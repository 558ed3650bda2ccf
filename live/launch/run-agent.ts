import { join } from 'node:path';
import type { Logger } from 'pino';
import {
  type Agent,
  createAccountLauncher,
  createLocalLauncher,
  createReplicaOpener,
  disableFailedOptions,
  findPython,
  type GpuAccessControl,
  HostSetupService,
  KernelFactory,
  openUserCgroups,
  type PeerListenAddress,
  precreateDefaultPackageEnv,
  type RuntimeFactory,
  startAgent,
  withFolderCheck,
} from '../agent/index.ts';
import { AllowList, allowKey, loadOrCreateKeyPair, readPublicKey } from '../protocol/keys/keys.ts';
import { endpointOf, isWildcard } from '../protocol/wire/addresses.ts';
import type { InProcessTransport } from '../protocol/wire/in-process-transport.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';
import { createContainerFactory } from '../site/docker-options.ts';
import { detectHostGpus } from '../site/gpu-options.ts';
import { logMissingKernelEnv, ownerKernelEnvNames } from '../site/kernel-env.ts';
import { privateFolders } from '../site/private-folders.ts';
import { openSystemKernelStore } from '../site/resolve-cluster-settings.ts';
import { createSocketFolder } from '../site/socket-folder.ts';
import { statWorkspaceFolder } from '../site/workspace-folder.ts';

/** The inputs for starting the agent of a host that shares the gateway's data directory. */
export interface LocalAgentOptions {
  data: string;
  cluster: StoredClusterSettings;
  host: StoredClusterSettings['hosts'][number];
  log: Logger;
  /** on a site that other machines join: this host's address for them, and its `gpuDevice` */
  joinable?: { reach: PeerListenAddress; devices?: readonly string[] } | undefined;
  /** in-memory transport to a gateway and other agents that run in this same process */
  nearby?: InProcessTransport | undefined;
  /** creates the kernels' processes or containers; by default, chosen from `cluster.docker` */
  runtimes?: RuntimeFactory;
}

/**
 * Starts the agent of one host of the system in a data directory.
 * @throws NbosError python-missing, file-not-found, key-invalid, data-locked, log-corrupt,
 *   file-unwritable, gpu-device-invalid, gpu-unusable
 */
export async function startLocalAgent(place: LocalAgentOptions): Promise<Agent> {
  const { data, cluster, host, log, joinable } = place;
  const keysFolder = join(data, 'keys');
  const keys = await loadOrCreateKeyPair(keysFolder, host.id);
  await allowKey(keysFolder, host.id, keys.publicKey);
  const listen = joinable?.reach.listen ?? '0.0.0.0';
  const endpoint = endpointOf({
    host: isWildcard(listen) ? '127.0.0.1' : listen,
    port: cluster.linkPort,
  });
  const gateway = { endpoint, key: await readPublicKey(keysFolder, 'gateway') };
  const { devices = [], gpus: count } = joinable?.devices ? { ...joinable, gpus: undefined } : host;
  const folder = join(data, 'hosts', host.id);
  const gpus = await detectHostGpus(
    { devices, count },
    cluster.docker,
    log,
    cluster.limits,
    folder,
  );
  const runtimes = place.runtimes ?? (await runtimesOf(place, gateway.key, gpus.gpuAccess));
  return startAgent({
    host: host.id,
    folder,
    runtimeDir: createSocketFolder(data),
    gateway,
    keys,
    ...(joinable && { reach: joinable.reach }),
    nearby: place.nearby,
    allowed: new AllowList(keysFolder),
    ...gpus,
    workspace: cluster.workspace,
    asksGrants: true,
    runtimes,
    setup: joinable && runtimes.python ? new HostSetupService(runtimes.python) : undefined,
    limits: await disableFailedOptions(cluster.limits, data, log),
    openReplica: createReplicaOpener(cluster.limits),
    store: await openSystemKernelStore(data, cluster),
    log,
  });
}

function runtimesOf(
  place: LocalAgentOptions,
  gateway: string,
  gpus: GpuAccessControl | undefined,
): Promise<RuntimeFactory> {
  const { cluster, data, host, log } = place;
  const { docker, workspace, limits, kernelEnv } = cluster;
  const own = ownerKernelEnvNames(cluster);
  logMissingKernelEnv(kernelEnv, log, own);
  const folder = join(data, 'hosts', host.id);
  if (docker === undefined) return createProcessFactory(cluster, folder, log, own);
  const hidden = privateFolders(data, cluster.store);
  return createContainerFactory({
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
 * `own` is the result of `ownerKernelEnvNames`.
 * @throws NbosError python-missing, file-not-found
 */
export async function createProcessFactory(
  cluster: Pick<StoredClusterSettings, 'workspace' | 'python' | 'kernelEnv' | 'limits' | 'grants'>,
  folder: string,
  log: Logger,
  own: readonly string[] = [],
): Promise<KernelFactory> {
  const { workspace } = cluster;
  statWorkspaceFolder(workspace);
  // Root must not run a Python that a user has put in the workspace.
  const cwd = cluster.grants?.accounts === undefined ? workspace : '/';
  const python = await findPython({ python: cluster.python, outer: process.env, cwd });
  const host = {
    outer: process.env,
    named: cluster.kernelEnv,
    own,
    workspace,
    userSite: python.userSite || undefined,
    python: python.path,
    quotaBytes: 0,
    limits: cluster.limits,
    log,
  };
  const isRoot = process.getuid?.() === 0;
  if (!isRoot) precreateDefaultPackageEnv(host);
  const groups = isRoot && cluster.grants?.accounts ? openUserCgroups(process.env, log) : undefined;
  const unchecked = isRoot
    ? createAccountLauncher(host, folder, groups)
    : createLocalLauncher(host);
  const place = withFolderCheck(unchecked, workspace, cluster.limits['mountCheckMs']);
  return new KernelFactory({ ...host, place });
}
