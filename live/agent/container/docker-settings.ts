import { UNNAMED_IMAGE } from './container-constants.ts';

export { DEFAULT_IMAGE } from './container-constants.ts';

/**
 * How hosts run kernels in containers. 0 and '' select the agent's defaults; for CPUs and memory,
 * those are a share of the machine, and shared memory follows the memory. `pids` is -1 to follow
 * the CPUs, and 0 for no limit.
 */
export interface DockerSettings {
  /**
   * Address of the container engine (unix:// or tcp://). '' means DOCKER_HOST, or the default
   * Docker socket if that is unset.
   */
  engine: string;
  image: string;
  network: string;
  /** uid:gid of kernels. '' means the agent's user, or 1000:1000 if that is root. */
  user: string;
  cpus: number;
  memoryMb: number;
  pids: number;
  shmMb: number;
  /** Source of the workspace: '' for a local directory, nfs:HOST:/PATH or volume:NAME. */
  mount: string;
}

export const DEFAULT_DOCKER_SETTINGS: DockerSettings = {
  engine: '',
  image: UNNAMED_IMAGE,
  network: 'none',
  user: '',
  cpus: 0,
  memoryMb: 0,
  pids: -1,
  shmMb: 0,
  mount: '',
};
