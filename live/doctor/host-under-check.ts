import type { ContainerEngineClient, DockerSettings, NvidiaQueryOptions } from '../agent/index.ts';
import type { GatewayAddress } from '../client/running-systems.ts';
import type { GrantSettings } from '../protocol/grants/account-and-dataset-settings.ts';
import type { GpuTrialOptions } from './gpu/trial.ts';

/**
 * The host configuration that `nbos doctor` checks. Parts that are not configured are undefined or
 * ''.
 */
export interface HostUnderCheck {
  engine: ContainerEngineClient | undefined;
  /**
   * Image, user and resource limits of kernel containers; undefined if kernels are plain processes.
   */
  docker: DockerSettings | undefined;
  /** absolute path of the directory that holds users' notebooks */
  workspace: string;
  /** the agent's data directory, which holds the kernels' Raft logs */
  data: string;
  store: string;
  /** Comma-separated addresses (tcp://HOST:PORT) of the gateways that this host joins, if any. */
  join: string | undefined;
  /** path of the key file with which this host authenticates to the gateway, if any */
  keys: string | undefined;
  gateway: GatewayAddress | undefined;
  /**
   * Paths of the gateway's TLS certificate and key, if they are on this machine. `name` is the host
   * name that the certificate must match, or '' to skip that test.
   */
  certificate?: { cert: string; key: string; name: string } | undefined;
  /** TCP ports that must be free on this machine */
  ports: readonly number[];
  python: string;
  /** the site's accounts, environments and data sets */
  grants?: GrantSettings;
  /** for each option in the site file that no live site reads, its name and why */
  unusedOptions?: readonly string[];
  /** on a server of `nbos install`, the missing changes to the machine and their consequences */
  installationLacks?: readonly string[] | undefined;
  /** where the gateway looks for JupyterLab and extensions, if it runs on this machine */
  labPlaces?: Record<'lab' | 'extensions', readonly string[]> | undefined;
  env: NodeJS.ProcessEnv;
  /** present with --gpu, which runs kernels on the idle GPUs */
  gpuTrial?: GpuTrialOptions;
  /** replaces the program and paths through which the NVIDIA driver is queried, for tests */
  nvidia?: NvidiaQueryOptions;
}

/** True if the workspace is a directory on this machine, false if Docker mounts it as a volume. */
export function isWorkspaceLocal({ docker }: HostUnderCheck): boolean {
  return docker === undefined || docker.mount === '';
}
