import type { UnfitGpu } from '../../protocol/wire/unfit-gpu.ts';
import type { GpuMemoryReading } from './ledger/gpu-meter.ts';

/** A health problem of a GPU. */
export type GpuHealthProblem = Pick<UnfitGpu, 'cause' | 'reason'>;

/** A kernel's container, or its process where there are no containers. */
export interface GpuConsumer {
  /** Names the container or kernel in log and error messages. */
  readonly id: string;
  /** Host pid of the process, or of the container's first process. */
  readonly pid: number;
}

/** What a container needs at its creation so that it can be given devices later. */
export interface ContainerGpuSetup {
  /** Paths of the device files to add. Each has the same path on the host and in the container. */
  readonly devices: string[];
  /** HostConfig.DeviceRequests of the engine's API. */
  readonly deviceRequests: object[];
  readonly env: Record<string, string>;
}

/**
 * Controls and observes kernels' access to a host's GPUs. An engine cannot add a device to a
 * running container, so every container gets all devices, and permission to open them changes with
 * each cell.
 */
export interface GpuAccessControl {
  readonly count: number;
  /** memory of each device, MB; 0 where it is not known */
  readonly memoryMb: readonly number[];
  /** The CUDA number of each device in a process that can open all of them. */
  readonly numbers: readonly number[];
  /** NVIDIA UUID of each device. */
  readonly uuids?: readonly string[];
  /** The model of each GPU. Undefined unless they are NVIDIA's. */
  readonly models?: readonly string[] | undefined;
  /** The full version of NVIDIA's driver, such as 580.65.06. Rejects `gpu-unusable`. */
  driverVersion?(): Promise<string>;
  /** Whether the GPU uses the host's memory, so that parking would free nothing. */
  readonly isUnified?: boolean;
  /** Whether kernels run in containers. */
  readonly isContained?: boolean;
  /** The mechanism that keeps kernels from opening devices without a lease. */
  readonly enforced: 'cgroup-v1' | 'cgroup-v2' | 'none';
  /** Why leases are not enforced; undefined if they are. */
  readonly reason: string | undefined;
  /** Creation options for a new container. `cdi` is the result of `cdiDevices` for its engine. */
  creation(cdi?: ReadonlySet<string>): ContainerGpuSetup;
  /** Denies all devices to a container that has just started and has not run a cell. */
  started(container: GpuConsumer): Promise<void>;
  /** Allows the container to open these devices, before a cell. Rejects `gpu-lease-failed`. */
  lease(container: GpuConsumer, devices: readonly number[]): Promise<void>;
  /** Denies the devices again after the cell. Open file descriptors keep working. */
  end(container: GpuConsumer, devices: readonly number[]): Promise<void>;
  /** The devices that each container is using now, in the order of `containers`. */
  usedBy(containers: readonly GpuConsumer[]): Promise<readonly (readonly number[])[]>;
  /** Used memory of each GPU in MB, or undefined where unknown. */
  usedMb?(): Promise<readonly (number | undefined)[]>;
  /** Free memory of each device in MB. The driver reserves some that is neither used nor free. */
  freeMb?(): Promise<readonly (number | undefined)[]>;
  /** GPU memory of a container's processes in MB, with their contexts; 0 if unknown. */
  heldMb?(container: GpuConsumer): Promise<number>;
  /**
   * MB that these containers, and any process that is exiting, still hold on a device. Undefined if
   * the driver's processes cannot be identified.
   */
  leftMb?(device: number, containers: readonly GpuConsumer[]): Promise<number | undefined>;
  /** Reads the memory of all GPUs. Empty if they are not NVIDIA's. Rejects `gpu-unusable`. */
  read?(containers: readonly GpuConsumer[]): Promise<readonly GpuMemoryReading[]>;
  /** Those of the containers that have computed on a GPU within the last second. */
  working?(containers: readonly GpuConsumer[]): Promise<GpuConsumer[]>;
  /** MB that processes other than kernels held on a device at the last `check`. */
  foreignMb?(device: number): number;
  /** Utilization of each device in percent, or undefined where unknown. */
  busy?(): Promise<readonly (number | undefined)[]>;
  /**
   * Checks the health of each GPU; 'nothing' means healthy. A process that belongs to none of the
   * kernels in `ours` counts as a problem if it holds at least `foreignMb` of GPU memory. Rejects
   * `gpu-unusable` if no GPU can be checked.
   */
  check?(
    ours: readonly GpuConsumer[],
    foreignMb: number,
  ): Promise<readonly (GpuHealthProblem | 'nothing' | 'unknown')[]>;
}
