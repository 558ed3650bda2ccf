import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import type { ContainerCreateOptions, HostConfig } from 'dockerode';
import { MAX_STOP_MS } from '../../protocol/shutdown-timeouts.ts';
import type { ContainerGpuSetup } from '../gpu/access-control-types.ts';
import { STOP_SIGNAL } from './agent-liveness-socket.ts';
import { CONTAINER_LABELS, type ContainerKind } from './container-constants.ts';
import { seccompProfile } from './seccomp.ts';

/**
 * Resource limits of a container. `withDefaultLimits` replaces a CPU or memory limit of 0 by the
 * machine's default. `shmMb` of 0 follows the memory. `pids` of -1 follows the CPUs, and 0 is no
 * limit.
 */
export interface ContainerLimits {
  cpus: number;
  memoryMb: number;
  pids: number;
  shmMb: number;
}

/** Settings shared by all containers of a host. */
export interface SharedContainerSettings {
  image: string;
  system: string;
  host: string;
  /** The user and group that the container's processes run as, in the form uid:gid. */
  user: string;
  /** Supplementary group ids of the container's processes. */
  groups?: readonly number[];
  network: string;
  limits: ContainerLimits;
  /** Whether the container engine supports seccomp filters for system calls. */
  seccomp: boolean;
  gpus: ContainerGpuSetup;
}

/** The settings that are specific to one container: its name, command and mounts. */
export interface ContainerSpec {
  name: string;
  kind: ContainerKind;
  argv: readonly string[];
  env: Readonly<Record<string, string>>;
  cwd: string;
  /** The process's directory on the host, recorded in a label. */
  directory: string;
  mounts: NonNullable<HostConfig['Mounts']>;
  niced: boolean;
  /** Whether the process has the Python helper, which lets the agent save it when Docker stops. */
  hasHelper?: boolean;
}

/** CPU shares of a container that runs cells, and of a standby. */
export const CONTAINER_CPU_SHARES = { normal: 1024, niced: 128 };

/** Home directory of users who have none: a tmpfs that disappears with the container. */
export const TMPFS_HOME = '/tmp';

const MB = 1024 * 1024;
/** Each worker of a data loader can start several pools with a thread per CPU. */
const PIDS_PER_CPU = 512;
const MIN_PIDS = 4_096;
/** The default size of /dev/shm, as on Linux itself. Its content counts against the memory limit. */
const SHM_SHARE = 1 / 2;
/** The limit of open files lies between these. The larger is what systemd lets a service have. */
const MIN_OPEN_FILES = 8_192;
const MAX_OPEN_FILES = 524_288;
const OWN_LIMITS = '/proc/self/limits';

/** A bind mount of a host path at the same path in the container. */
export function bindMountOf(path: string): ContainerSpec['mounts'][number] {
  return { Type: 'bind', Source: path, Target: path, ReadOnly: false };
}

/**
 * Creation options for a least-privilege container: no root, no capabilities or way to gain them,
 * no access to the engine, and nothing writable but its own mounts and tmpfs.
 */
export function containerCreateOptions(
  settings: SharedContainerSettings,
  request: ContainerSpec,
): ContainerCreateOptions {
  const { image, system, host, user, gpus } = settings;
  const { name, kind, argv, env, cwd, directory } = request;
  return {
    name,
    ...(settings.network === 'none' && { Hostname: hostnameOf(request) }),
    Image: image,
    User: user,
    WorkingDir: cwd,
    // Override the image's entry point, which would run its own program before the kernel.
    Entrypoint: [argv[0]!],
    Cmd: argv.slice(1),
    Env: Object.entries({ ...env, ...gpus.env }).map(([key, value]) => `${key}=${value}`),
    Healthcheck: { Test: ['NONE'] },
    ...(request.hasHelper
      ? { StopSignal: STOP_SIGNAL, StopTimeout: MAX_STOP_MS / 1000 }
      : { StopSignal: 'SIGTERM' }),
    Labels: {
      [CONTAINER_LABELS.system]: system,
      [CONTAINER_LABELS.host]: host,
      [CONTAINER_LABELS.kind]: kind,
      [CONTAINER_LABELS.directory]: directory,
    },
    HostConfig: hostConfigOf(settings, request),
  };
}

/** The random end of the container's name. Libraries use the host name to keep files apart. */
function hostnameOf({ name }: ContainerSpec): string {
  return `nbos-${name.split('-').at(-1)}`;
}

/**
 * From version 29, Docker allows 1,024 open files, which a data loader's workers use up. Containers
 * get this process's limit, because a nested engine fails to start them with a higher one.
 */
function openFilesLimit(): NonNullable<HostConfig['Ulimits']> {
  const limits = existsSync(OWN_LIMITS) ? readFileSync(OWN_LIMITS, 'utf8') : '';
  const own = Number(/^Max open files\s+\S+\s+(\d+)/m.exec(limits)?.[1] ?? MAX_OPEN_FILES);
  const max = Math.min(own, MAX_OPEN_FILES);
  return max < MIN_OPEN_FILES ? [] : [{ Name: 'nofile', Soft: max, Hard: max }];
}

function hostConfigOf(settings: SharedContainerSettings, request: ContainerSpec): HostConfig {
  const { network, limits, seccomp, gpus } = settings;
  const { mounts, niced } = request;
  const memory = limits.memoryMb * MB;
  const size = limits.memoryMb > 0 ? `,size=${limits.memoryMb}m` : '';
  const pids = Math.ceil((limits.cpus || availableParallelism()) * PIDS_PER_CPU);
  const shmBytes = limits.shmMb * MB || memory * SHM_SHARE;
  return {
    Init: true,
    NetworkMode: network,
    // Without a network, Docker does not make the container's name resolve, and torchrun hangs.
    ...(network === 'none' && { ExtraHosts: [`${hostnameOf(request)}:127.0.0.1`] }),
    // NFS servers trust the uid in a request from a low port, and Docker lets anybody bind those.
    ...(!/^(none$|host$|container:)/.test(network) && {
      Sysctls: { 'net.ipv4.ip_unprivileged_port_start': '1024' },
    }),
    ...(settings.groups && { GroupAdd: settings.groups.map(String) }),
    Mounts: mounts as NonNullable<HostConfig['Mounts']>,
    // Mount the home directory with `exec`: libraries compile code at run time and load it there.
    Tmpfs: { [TMPFS_HOME]: `rw,exec,nosuid,nodev,mode=1777${size}` },
    ReadonlyRootfs: true,
    CapDrop: ['ALL'],
    SecurityOpt: ['no-new-privileges', ...(seccomp ? [`seccomp=${seccompProfile()}`] : [])],
    Privileged: false,
    CpuShares: niced ? CONTAINER_CPU_SHARES.niced : CONTAINER_CPU_SHARES.normal,
    NanoCpus: Math.round(limits.cpus * 1e9),
    Memory: memory,
    // Equal to the memory limit, which disables swap.
    MemorySwap: memory,
    PidsLimit: limits.pids < 0 ? Math.max(MIN_PIDS, pids) : limits.pids || null,
    ...(shmBytes > 0 && { ShmSize: shmBytes }),
    Ulimits: [{ Name: 'core', Soft: 0, Hard: 0 }, ...openFilesLimit()],
    LogConfig: { Type: 'json-file', Config: { 'max-size': '1m', 'max-file': '1' } },
    RestartPolicy: { Name: 'no' },
    Devices: gpus.devices.map((path) => ({
      PathOnHost: path,
      PathInContainer: path,
      CgroupPermissions: 'rw',
    })),
    DeviceRequests: gpus.deviceRequests as NonNullable<HostConfig['DeviceRequests']>,
  } as HostConfig;
}
