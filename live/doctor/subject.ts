import type { DockerSettings } from '../agent/container/docker-settings.ts';
import type { Engine } from '../agent/container/engine.ts';
import type { NvidiaPlaces } from '../agent/gpu/nvidia.ts';
import type { Address } from '../client/running.ts';
import type { GrantSettings } from '../grants/settings.ts';

/** What the doctor examines. Parts that the command line did not name are undefined or ''. */
export interface Subject {
  engine: Engine | undefined;
  /** settings for kernel containers in that engine */
  docker: DockerSettings | undefined;
  /** absolute path */
  workspace: string;
  /** data directory: where the logs of kernels are kept */
  data: string;
  store: string;
  /** tcp://HOST:PORT of a gateway */
  join: string;
  /** file of keys with which this host joins */
  keys: string;
  gateway: Address | undefined;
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
  env: NodeJS.ProcessEnv;
  /** whether to test leases, parking and moves on idle GPUs */
  triesGpus?: boolean;
  /** overrides the locations used to query NVIDIA's driver */
  nvidia?: NvidiaPlaces;
}

/** Whether the workspace is a folder of this machine, and no volume of the engine. */
export function isFolderHere({ docker }: Subject): boolean {
  return docker === undefined || docker.mount === '';
}
