import { NbosError } from '../../../core/errors.ts';

/**
 * The rights and secrets that a kernel process gets. The agent requests them from the gateway
 * before each process start. So they are never in a log or on a host's disk, and a withdrawn right
 * lasts only until the process ends.
 */
export interface KernelRightsAndSecrets extends KernelRights {
  /** the user's secrets by name, which the kernel process gets as environment variables */
  secrets?: Readonly<Record<string, string>>;
}

/** A kernel process's account, container settings and data sets, which are fixed once it starts. */
export interface KernelRights {
  account?: UnixAccount;
  /** image and resource limits of the kernel's container; if omitted, the host's defaults apply */
  container?: ContainerOverrides;
  datasets?: readonly Dataset[];
  /**
   * The Unix user that owns the files which the gateway creates. Set only if users have no Unix
   * accounts of their own.
   */
  gatewayUser?: { uid: number; gid: number };
}

/** The Unix user that somebody's kernels and files belong to. */
export interface UnixAccount {
  name: string;
  uid: number;
  gid: number;
  groups: readonly number[];
  /** the names of those groups that /etc/group lists on the gateway's machine, by gid */
  groupNames?: Readonly<Record<number, string>>;
  /** the user's directory relative to the workspace, such as `ann` or `physics/eve`; '' for none */
  folder: string;
  /** the account's home directory in the system's user database; '' if unknown */
  home: string;
}

/** The image and resource limits with which a kernel environment overrides the host's defaults. */
export interface ContainerOverrides {
  image?: string;
  cpus?: number;
  memoryMb?: number;
  shmMb?: number;
  pids?: number;
}

/** A directory of shared data that the site makes available to a user's kernels. */
export interface Dataset {
  name: string;
  path: string;
  writable: boolean;
  variable?: string;
}

/**
 * An agent's request to the gateway for the rights and secrets of a kernel process about to start.
 */
export interface GrantRequest {
  user: string;
  spec: string;
  /**
   * True if `spec` was one of the site file's `environments` when the kernel was created. The
   * gateway then refuses the request if that environment has since been removed.
   */
  isEnvironment?: boolean;
  /** id of the kernel; omitted for a prewarmed process, which gets no secrets */
  kernel?: string;
}

/**
 * What a host needs to pull the image of a site's kernel environment and to prewarm its processes.
 */
export interface HostPrewarmEnvironment {
  spec: string;
  argv: readonly string[];
  env: Readonly<Record<string, string>>;
  image?: string;
  prewarm: number;
}

/**
 * The smallest value that a site may set for `accounts.minUid`, the lowest uid that runs kernels.
 */
export const MIN_KERNEL_UID = 100;
/** The highest uid or gid that Docker accepts. */
export const MAX_DOCKER_UID_OR_GID = 2 ** 31 - 1;
export const VARIABLE_NAME_PATTERN = /^[A-Za-z_]\w{0,127}$/;
/** Variables that only NotebookOS sets: they decide what runs, or which GPUs are seen. */
export const RESERVED_VARIABLES =
  /^(NBOS_|LD_PRELOAD$|LD_AUDIT$|DYLD_INSERT|JPY_|CUDA_VISIBLE_DEVICES$|PYTHONHASHSEED$)/;

/**
 * A final check before switching to an account: refuses system uids and root's group.
 * @throws NbosError account-refused
 */
export function assertUnprivilegedAccount(
  { name, uid, gid, groups }: UnixAccount,
  minUid = MIN_KERNEL_UID,
): void {
  const isId = (id: number): boolean =>
    Number.isInteger(id) && id >= 1 && id <= MAX_DOCKER_UID_OR_GID;
  if (uid >= minUid && [uid, gid, ...groups].every(isId)) return;
  throw new NbosError(
    'account-refused',
    `the account ${name} (${uid}:${gid}) is a system account, or is in root's group`,
    'Give this user another account under "accounts".',
  );
}
