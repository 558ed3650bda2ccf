import type { UnfitGpu } from '../../wire/unfit-gpu.ts';

/** What speaks against a device. */
export type GpuFinding = Pick<UnfitGpu, 'cause' | 'reason'>;

/** A kernel's container, or its process where there are no containers. */
export interface GpuUser {
  /** for messages only */
  readonly id: string;
  /** on the host: of the container's first process */
  readonly pid: number;
}

/** What a container needs at its creation so that it can be given devices later. */
export interface GpuCreation {
  /** host paths of device nodes, the same inside */
  readonly devices: string[];
  /** as the engine's API has them: HostConfig.DeviceRequests */
  readonly deviceRequests: object[];
  readonly env: Record<string, string>;
}

/**
 * The GPUs of a host as its kernels reach them. Engines cannot add a device to a container
 * that runs, so all containers get all devices, and what a kernel may open of them changes with
 * each cell.
 */
export interface GpuAccess {
  readonly count: number;
  /** memory of each device, MB; 0 where it is not known */
  readonly memoryMb: readonly number[];
  /** what a process that can open all devices calls each */
  readonly numbers: readonly number[];
  /** NVIDIA's name of each device */
  readonly uuids?: readonly string[];
  /** whether a device without a lease cannot be opened */
  readonly enforced: 'cgroup-v1' | 'cgroup-v2' | 'none';
  /** why not, '' when it is */
  readonly reason: string;
  /** What a container needs if it is created now; `cdi` is what `cdiDevices` says of its engine. */
  creation(cdi?: ReadonlySet<string>): GpuCreation;
  /** Takes all devices from a container that has just started: no cell has run in it yet. */
  started(container: GpuUser): Promise<void>;
  /** Before a cell runs: these devices can be opened. Rejects `gpu-lease-failed`. */
  lease(container: GpuUser, devices: readonly number[]): Promise<void>;
  /** After it: they cannot be opened any more. What is open stays so. */
  end(container: GpuUser, devices: readonly number[]): Promise<void>;
  /** Which devices each of these uses at the moment, in the order given. */
  usedBy(containers: readonly GpuUser[]): Promise<readonly (readonly number[])[]>;
  /** The memory in use on each device, MB; undefined where it does not tell. */
  usedMb?(): Promise<readonly (number | undefined)[]>;
  /** How busy each device is, in percent; undefined where it does not tell. */
  busy?(): Promise<readonly (number | undefined)[]>;
  /**
   * What speaks against each device, 'nothing' or 'unknown'. Programs of `ours` may use them, and
   * others too as long as they hold less than `foreignMb` of memory. Rejects `gpu-unusable` when
   * nothing can be told of any device.
   */
  check?(
    ours: readonly GpuUser[],
    foreignMb: number,
  ): Promise<readonly (GpuFinding | 'nothing' | 'unknown')[]>;
}
