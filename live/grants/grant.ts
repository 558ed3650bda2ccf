import { NbosError } from '../../core/errors.ts';

/**
 * The rights and secrets that the site gives a kernel's process. An agent requests the grant before
 * each start, so it is never in a log or on a host's disk, and a withdrawn right ends with the
 * process.
 */
export interface Grant extends Rights {
  /** environment variables of the user, by name */
  secrets?: Readonly<Record<string, string>>;
}

/** The part of a grant that cannot change once a process has started. */
export interface Rights {
  account?: Account;
  /** left out: the host's own image and limits */
  container?: ContainerChoice;
  datasets?: readonly Dataset[];
  /** Without accounts: the Unix user that owns the folders and files which the gateway creates. */
  gatewayUser?: { uid: number; gid: number };
}

/** The Unix user that somebody's kernels and files belong to. */
export interface Account {
  name: string;
  uid: number;
  gid: number;
  groups: readonly number[];
  /** path of its directory in the workspace, such as `ann` or `physics/eve`; '' for none */
  folder: string;
  /** its home directory according to the system; '' if unknown */
  home: string;
}

export interface ContainerChoice {
  image?: string;
  cpus?: number;
  memoryMb?: number;
  shmMb?: number;
  pids?: number;
}

export interface Dataset {
  name: string;
  path: string;
  writable: boolean;
  variable?: string;
}

/** An agent's request for a grant. */
export interface GrantWish {
  user: string;
  spec: string;
  /** `spec` was an environment when the kernel was made, and must still be one */
  isEnvironment?: boolean;
  /** left out for a prewarmed process, which gets no secrets */
  kernel?: string;
}

/** An environment as hosts prepare it. */
export interface HostEnvironment {
  spec: string;
  argv: readonly string[];
  env: Readonly<Record<string, string>>;
  image?: string;
  prewarm: number;
}

/** The lower bound of `accounts.minUid`. */
export const LOWEST_UID = 100;
/** The highest id that Docker accepts. */
export const HIGHEST_ID = 2 ** 31 - 1;
export const VARIABLE_NAME = /^[A-Za-z_]\w{0,127}$/;
/** Variables that only NotebookOS sets: they decide what runs, or which GPUs are seen. */
export const RESERVED_VARIABLES =
  /^(NBOS_|LD_PRELOAD$|LD_AUDIT$|DYLD_INSERT|JPY_|CUDA_VISIBLE_DEVICES$|PYTHONHASHSEED$)/;

/**
 * A final check before switching to an account: refuses system uids and root's group.
 * @throws NbosError account-refused
 */
export function refuseRoot({ name, uid, gid, groups }: Account, minUid = LOWEST_UID): void {
  const isId = (id: number): boolean => Number.isInteger(id) && id >= 1 && id <= HIGHEST_ID;
  if (uid >= minUid && [uid, gid, ...groups].every(isId)) return;
  throw new NbosError(
    'account-refused',
    `the account ${name} (${uid}:${gid}) is a system account, or is in root's group`,
    'Give this user another account under "accounts".',
  );
}
