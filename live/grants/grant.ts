import { NbosError } from '../../core/errors.ts';

/**
 * What a kernel's process gets from its site. An agent asks the gateway before each start, so no
 * grant is in a log or on a host's disk, and a right that was withdrawn ends with the process.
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
}

/** The Unix user that somebody's kernels and files belong to. */
export interface Account {
  name: string;
  uid: number;
  gid: number;
  groups: readonly number[];
  /** name of its folder at the top of the workspace, '' for none */
  folder: string;
  /** its home directory in the system's directory, '' where that is not known */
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

/** For whom an agent wants a grant. */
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

/** No setting admits a lower uid. */
export const LOWEST_UID = 100;
/** Docker takes no higher id. */
export const HIGHEST_ID = 2 ** 31 - 1;
export const VARIABLE_NAME = /^[A-Za-z_]\w{0,127}$/;
/** Variables that only NotebookOS sets: they decide what runs, or which GPUs are seen. */
export const RESERVED_VARIABLES =
  /^(NBOS_|LD_PRELOAD$|LD_AUDIT$|DYLD_INSERT|JPY_|CUDA_VISIBLE_DEVICES$|PYTHONHASHSEED$)/;

/** The last check of whoever is about to become this account. @throws NbosError account-refused */
export function refuseRoot({ name, uid, gid, groups }: Account, minUid = LOWEST_UID): void {
  const isId = (id: number): boolean => Number.isInteger(id) && id >= 1 && id <= HIGHEST_ID;
  if (uid >= minUid && [uid, gid, ...groups].every(isId)) return;
  throw new NbosError(
    'account-refused',
    `the account ${name} (${uid}:${gid}) is a system account, or is in root's group`,
    'Give this user another account under "accounts".',
  );
}
