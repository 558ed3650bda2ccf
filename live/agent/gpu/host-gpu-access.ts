import { existsSync, readlinkSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { freemem } from 'node:os';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import { processTreePids } from '../kernel/process-tree/start-tree.ts';
import type {
  ContainerGpuSetup,
  GpuAccessControl,
  GpuConsumer,
  GpuHealthProblem,
} from './access-control-types.ts';
import { cdiNames } from './cdi.ts';
import type { DeviceNode } from './device-node.ts';
import {
  cgroupVersion,
  findDevicesCgroup,
  LINUX_MOUNT_POINTS,
  type LinuxMountPoints,
  listContainerPids,
  prepareDeviceDenial,
  setDeviceAccess,
} from './devices-cgroup.ts';
import type { DiscoveredGpu, GpuInventory } from './discovery.ts';
import { findOpenDevices, processTreesOf } from './find-open-gpu-devices.ts';
import { describeExternalProcess } from './ledger/external-processes.ts';
import type { ForeignGpuProcess, GpuMemoryReading } from './ledger/gpu-meter.ts';
import { listGpuProcesses, type NvidiaGpuProcess, NvidiaHealthChecker } from './nvidia-health.ts';
import { driverUsesLocalPids } from './nvidia-pids.ts';
import {
  DEFAULT_NVIDIA_QUERY_OPTIONS,
  gpuUuidsByPid,
  type NvidiaQueryOptions,
  nvidiaDriverVersion,
  queryNumericGpuField,
  queryNvidiaSmi,
  sampleComputingPids,
  splitSmiFields,
  splitSmiLines,
} from './nvidia-smi.ts';

/** Device files that CUDA opens beside those of its GPUs. */
const COMMON_NODES = ['/dev/nvidiactl', '/dev/nvidia-uvm', '/dev/nvidia-uvm-tools'];

const NO_NODES = 'its GPUs have no device files of their own, as on WSL2';

const UNSEEN = "processes of containers are not seen: the agent needs the host's pid namespace";

/** Linux's id for the root pid namespace, whose pids the driver reports. */
const FIRST_PID_NAMESPACE = 'pid:[4026531836]';

/** Share of a GPU's memory that small foreign processes may hold together. */
const FOREIGN_SHARE = 1 / 4;

export interface HostGpuAccessOptions {
  /**
   * Whether kernels run in containers, and so see only the GPUs in the inventory. Default: true.
   */
  contained?: boolean;
  files?: LinuxMountPoints;
  nvidia?: NvidiaQueryOptions;
}

/**
 * GpuAccessControl for this machine. A container's cgroup blocks opening a device without a lease,
 * if the agent can see and modify the host's cgroups. Otherwise such use is only detected
 * afterwards.
 */
export class HostGpuAccess implements GpuAccessControl {
  readonly count: number;
  readonly memoryMb: readonly number[];
  readonly isContained: boolean;
  readonly isUnified: boolean;
  readonly #inventory: GpuInventory;
  readonly #nodes: readonly DeviceNode[];
  readonly #log: Logger;
  readonly #files: LinuxMountPoints;
  readonly #nvidia: NvidiaQueryOptions;
  #health: NvidiaHealthChecker | undefined;
  /**
   * Each container's cgroup directory, by the pid of its first process. It is cached because the
   * pid may belong to another process by the time a lease ends.
   */
  readonly #cgroups = new Map<number, string>();
  /** Serializes the changes of each cgroup. */
  readonly #changes = new KeyedQueue<string>();
  #foreignPrograms: readonly NvidiaGpuProcess[] = [];
  /** The UUIDs of the GPUs whose memory by process was unknown when they last had a process. */
  readonly #hidingMemory = new Set<string>();
  #listsOwnPids: Promise<boolean> | undefined;
  #hasSeenEngine = false;
  #reason: string | undefined;
  /** Whether changing a container's cgroup has ever succeeded on this host. */
  #proven = false;

  constructor(inventory: GpuInventory, log: Logger, setting: HostGpuAccessOptions = {}) {
    const {
      contained = true,
      files = LINUX_MOUNT_POINTS,
      nvidia = DEFAULT_NVIDIA_QUERY_OPTIONS,
    } = setting;
    this.#inventory = inventory;
    this.#nodes = inventory.gpus.flatMap(({ node }) => node ?? []);
    this.count = inventory.gpus.length;
    this.memoryMb = inventory.gpus.map(({ memoryMb }) => memoryMb);
    this.isContained = contained;
    this.isUnified = inventory.gpus.some(({ isUnified }) => isUnified);
    this.#log = log;
    this.#files = files;
    this.#nvidia = nvidia;
    if (this.#nodes.length === 0)
      this.#reason = inventory.kind === 'nvidia' ? NO_NODES : 'no device is behind its GPUs';
    else
      this.#reason = contained
        ? prepareDeviceDenial(this.#nodes, files) || undefined
        : 'kernels are plain processes';
  }

  get enforced(): GpuAccessControl['enforced'] {
    return this.#reason === undefined ? `cgroup-v${cgroupVersion(this.#files)}` : 'none';
  }

  get reason(): string | undefined {
    return this.#reason;
  }

  /**
   * The CUDA device number of each GPU as kernels see it. Containers are not given GPUs that the
   * driver has lost, so those are skipped in the numbering.
   */
  get numbers(): readonly number[] {
    const { kind, gpus } = this.#inventory;
    if (!this.isContained && kind === 'nvidia') return gpus.map(({ index }) => index);
    return gpus.map((_, place) => gpus.slice(0, place).filter((gpu) => !this.#isLost(gpu)).length);
  }

  creation(cdi: ReadonlySet<string> = new Set()): ContainerGpuSetup {
    const { kind, gpus: all } = this.#inventory;
    if (kind !== 'nvidia')
      return { devices: this.#nodes.map(({ path }) => path), deviceRequests: [], env: {} };
    // Number the devices as the host does, and hide all of them until a cell has a lease.
    const env = { CUDA_DEVICE_ORDER: 'PCI_BUS_ID', CUDA_VISIBLE_DEVICES: '' };
    // A container that asks for a lost GPU does not start.
    const gpus = all.filter((gpu) => !this.#isLost(gpu));
    if (gpus.length === 0) return { devices: [], deviceRequests: [], env };
    const names = cdiNames(gpus, cdi);
    if (names !== undefined)
      return { devices: [], deviceRequests: [{ Driver: 'cdi', DeviceIDs: names }], env };
    const request = {
      Driver: 'nvidia',
      DeviceIDs: gpus.map(({ uuid }) => uuid),
      Capabilities: [['gpu', 'compute', 'utility']],
    };
    // NVIDIA's hook adds devices without telling the engine. A container update or a systemd reload
    // removes them again, unless they are listed here too.
    const devices = gpus.flatMap(({ node }) => node?.path ?? []);
    return {
      devices: [...devices, ...COMMON_NODES.filter(existsSync)],
      deviceRequests: [request],
      env,
    };
  }

  #isLost({ uuid }: DiscoveredGpu): boolean {
    return this.#health?.isLost(uuid) ?? false;
  }

  async started(container: GpuConsumer): Promise<void> {
    this.#forgetGone();
    // Deny the new container all GPUs. If its pid is missing from /proc (ended, or in another pid
    // namespace) and no cgroup change has worked yet, skip this: the first lease checks again.
    if (this.#isSeen(container) || this.#proven) await this.#change(container, 'deny', this.#nodes);
  }

  async lease(container: GpuConsumer, devices: readonly number[]): Promise<void> {
    if (devices.length > 0) await this.#change(container, 'allow', this.#nodesOf(devices));
  }

  async end({ pid }: GpuConsumer, devices: readonly number[]): Promise<void> {
    const folder = this.#cgroups.get(pid);
    if (folder === undefined || !existsSync(folder)) return;
    try {
      await this.#queueChange(folder, 'deny', this.#nodesOf(devices));
    } catch (error) {
      if (existsSync(folder)) throw refused(folder, error);
    }
  }

  async usedBy(containers: readonly GpuConsumer[]): Promise<readonly (readonly number[])[]> {
    if (this.#inventory.kind !== 'nvidia') {
      const processes = await this.#processesOf(containers);
      return Promise.all(processes.map((pids) => findOpenDevices(pids, this.#nodes, this.#files)));
    }
    if (await this.#hasForeignPids()) return containers.map(() => []);
    const users = await gpuUuidsByPid(this.#nvidia);
    if (users.size === 0) return containers.map(() => []);
    const processes = await this.#processesOf(containers);
    const uuids = this.#inventory.gpus.map(({ uuid }) => uuid);
    return processes.map((pids) => {
      const used = new Set(pids.flatMap((pid) => users.get(pid) ?? []));
      return uuids.flatMap((uuid, index) => (used.has(uuid) ? [index] : []));
    });
  }

  get uuids(): readonly string[] {
    return this.#inventory.gpus.map(({ uuid }) => uuid);
  }

  get models(): readonly string[] | undefined {
    const { kind, gpus } = this.#inventory;
    return kind === 'nvidia' ? gpus.map(({ name }) => name) : undefined;
  }

  driverVersion(): Promise<string> {
    return nvidiaDriverVersion(this.#nvidia);
  }

  usedMb(): Promise<readonly (number | undefined)[]> {
    return this.#query('memory.used');
  }

  freeMb(): Promise<readonly (number | undefined)[]> {
    return this.#query('memory.free');
  }

  busy(): Promise<readonly (number | undefined)[]> {
    return this.#query('utilization.gpu');
  }

  async #query(field: string): Promise<readonly (number | undefined)[]> {
    if (this.#inventory.kind !== 'nvidia') return [];
    const numbers = await queryNumericGpuField(field, this.#nvidia);
    return this.uuids.map((uuid) => numbers.get(uuid));
  }

  async heldMb(container: GpuConsumer): Promise<number> {
    if (this.#inventory.kind !== 'nvidia' || (await this.#hasForeignPids())) return 0;
    const programs = await listGpuProcesses(this.#nvidia);
    const [pids = []] = await this.#processesOf([container]);
    return programs.reduce((sum, each) => sum + (pids.includes(each.pid) ? each.memoryMb : 0), 0);
  }

  async read(containers: readonly GpuConsumer[]): Promise<GpuMemoryReading[]> {
    if (this.#inventory.kind !== 'nvidia') return [];
    const ask = async (query: string): Promise<string[][]> =>
      splitSmiLines((await queryNvidiaSmi(this.#nvidia, query)) ?? '').map(splitSmiFields);
    const [gpus, programs] = await Promise.all([
      ask('--query-gpu=uuid,memory.free,compute_mode'),
      ask('--query-compute-apps=gpu_uuid,pid,used_gpu_memory,process_name'),
    ]);
    const canDetect = this.#nodes.length > 0 && !(await this.#hasForeignPids());
    const seesKernels = await this.#seesKernels();
    const trees = canDetect && programs.length > 0 ? await this.#processesOf(containers) : [];
    return this.uuids.map((uuid) => {
      const [, listedFree, mode = ''] = gpus.find(([each]) => each === uuid) ?? [];
      const free = this.isUnified ? Math.floor(freemem() / 2 ** 20) : listedFree;
      const heldMb = new Map<string, number>();
      const outsiders: ForeignGpuProcess[] = [];
      const listed = programs.filter(([each]) => canDetect && each === uuid);
      for (const [, pid, text, path = ''] of listed) {
        const mb = Number(text) || 0;
        const owner = containers[trees.findIndex((pids) => pids.includes(Number(pid)))];
        if (owner === undefined) outsiders.push(describeExternalProcess(Number(pid), path, mb));
        else heldMb.set(owner.id, (heldMb.get(owner.id) ?? 0) + mb);
      }
      // nvidia-smi may give no size for a process without a CUDA context. Its memory then counts as
      // that of a process outside NotebookOS.
      const unsized = listed.filter(([, , mb]) => mb?.includes('N/A')).length;
      const hasUnsizedKernel = [...heldMb.values()].includes(0);
      if (unsized > 0 && (unsized === listed.length || hasUnsizedKernel))
        this.#hidingMemory.add(uuid);
      else if (listed.length > 0) this.#hidingMemory.delete(uuid);
      const isMetered = canDetect && !this.#hidingMemory.has(uuid) && Number(free) >= 0;
      return {
        heldMb: isMetered ? heldMb : undefined,
        ...(!seesKernels && { whyUnmetered: UNSEEN }),
        foreignMb: outsiders.reduce((sum, { mb }) => sum + mb, 0),
        outsiders: outsiders.sort((a, b) => b.mb - a.mb),
        freeMb: Number(free) || 0,
        isExclusive: /Exclusive|Prohibited/i.test(mode),
      };
    });
  }

  async working(containers: readonly GpuConsumer[]): Promise<GpuConsumer[]> {
    const workers = await sampleComputingPids(this.#nvidia);
    const trees = workers.length === 0 ? [] : await this.#processesOf(containers);
    return containers.filter((_, at) => trees[at]?.some((pid) => workers.includes(pid)));
  }

  async leftMb(device: number, containers: readonly GpuConsumer[]): Promise<number | undefined> {
    if (this.#inventory.kind !== 'nvidia' || (await this.#hasForeignPids())) return undefined;
    const programs = await listGpuProcesses(this.#nvidia);
    const pids = programs.length === 0 ? [] : (await this.#processesOf(containers)).flat();
    let mb = 0;
    for (const { pid, memoryMb } of programs.filter(({ uuid }) => uuid === this.uuids[device]))
      if (pids.includes(pid) || (await isExiting(pid, this.#files))) mb += memoryMb;
    return mb;
  }

  foreignMb(device: number): number {
    return this.#foreignOn(device).reduce((sum, { memoryMb }) => sum + memoryMb, 0);
  }

  #foreignOn(device: number): NvidiaGpuProcess[] {
    return this.#foreignPrograms.filter(({ uuid }) => uuid === this.uuids[device]);
  }

  /** False inside a pid namespace, as in a container or pod without the host's. */
  get seesForeignProcesses(): boolean {
    return seesAllProcesses(this.#files);
  }

  /**
   * False if the container engine runs outside the agent's pid namespace, as in a Swarm. Only a
   * positive answer is remembered, because an engine in the agent's pod may start later.
   */
  async #seesKernels(): Promise<boolean> {
    if (!this.isContained || this.seesForeignProcesses) return true;
    this.#hasSeenEngine ||= await seesEngine(this.#files);
    return this.#hasSeenEngine;
  }

  /**
   * Whether the driver or the engine reports pids from another namespace than the agent's. Such
   * pids are unusable, because two different processes could have the same pid by chance.
   */
  async #hasForeignPids(): Promise<boolean> {
    if (this.seesForeignProcesses) return false;
    if (!(await this.#seesKernels())) return true;
    this.#listsOwnPids ??= driverUsesLocalPids(this.#inventory.gpus, this.#nvidia);
    return !(await this.#listsOwnPids);
  }

  async check(
    ours: readonly GpuConsumer[],
    foreignMb: number,
  ): Promise<(GpuHealthProblem | 'nothing' | 'unknown')[]> {
    const { kind, gpus } = this.#inventory;
    if (kind !== 'nvidia') return gpus.map(() => 'nothing');
    const uuids = gpus.map(({ uuid }) => uuid);
    this.#health ??= new NvidiaHealthChecker(gpus, this.#nvidia);
    const health = await this.#health.poll();
    this.#foreignPrograms = await this.#foreign(ours).catch(() => []);
    return uuids.map((uuid, id) =>
      health.has(uuid)
        ? (health.get(uuid) ?? this.#occupied(id, foreignMb) ?? 'nothing')
        : 'unknown',
    );
  }

  /**
   * Finds processes that hold GPU memory but belong to no kernel, largest first. Empty if the agent
   * is outside the root pid namespace, where its pids may not match the driver's.
   */
  async #foreign(ours: readonly GpuConsumer[]): Promise<NvidiaGpuProcess[]> {
    if (!this.seesForeignProcesses) return [];
    const programs = await listGpuProcesses(this.#nvidia);
    const own = new Set(programs.length === 0 ? [] : (await this.#processesOf(ours)).flat());
    return programs.filter(({ pid }) => !own.has(pid)).sort((a, b) => b.memoryMb - a.memoryMb);
  }

  /** The finding for a GPU that has a large foreign process, or too many small ones. */
  #occupied(device: number, maxMb: number): GpuHealthProblem | undefined {
    const [largest] = this.#foreignOn(device);
    if (largest === undefined) return undefined;
    const { pid, name, memoryMb } = largest;
    const reason = `process ${pid} (${name}) holds ${memoryMb} MB of its memory`;
    if (memoryMb >= maxMb) return { cause: 'foreign', reason };
    const allMb = this.foreignMb(device);
    if (allMb < Math.max(maxMb, this.memoryMb[device]! * FOREIGN_SHARE)) return undefined;
    return { cause: 'foreign', reason: `${reason}, and other programs ${allMb - memoryMb} MB` };
  }

  async #processesOf(containers: readonly GpuConsumer[]): Promise<number[][]> {
    const all = containers.map(
      ({ pid }) => processTreePids(pid) ?? listContainerPids(pid, this.#files),
    );
    const found = await Promise.all(all);
    const bare = containers.filter((_, index) => found[index] === undefined).map(({ pid }) => pid);
    const trees = bare.length === 0 ? undefined : await processTreesOf(bare, this.#files);
    return containers.map(({ pid }, index) => found[index] ?? trees?.get(pid) ?? []);
  }

  async #change(
    container: GpuConsumer,
    change: 'allow' | 'deny',
    nodes: readonly DeviceNode[],
  ): Promise<void> {
    if (this.#reason !== undefined) return;
    const cgroup = findDevicesCgroup(container.pid, this.#files);
    if ('reason' in cgroup) {
      // Cgroup changes have worked on this host, so a missing cgroup means the process is exiting.
      if (this.#proven) throw gone(container);
      this.#giveUp(this.#isSeen(container) ? cgroup.reason : UNSEEN);
      return;
    }
    this.#cgroups.set(container.pid, cgroup.folder);
    try {
      await this.#queueChange(cgroup.folder, change, nodes);
      this.#proven = true;
    } catch (error) {
      if (!existsSync(cgroup.folder)) throw gone(container);
      const refusal = refused(cgroup.folder, error);
      if (this.#proven) throw refusal;
      this.#giveUp(refusal.message);
    }
  }

  /**
   * Changes a cgroup's GPU access in the order of the calls, so that denying GPUs after one cell
   * cannot undo allowing them for the next.
   */
  #queueChange(
    folder: string,
    change: 'allow' | 'deny',
    nodes: readonly DeviceNode[],
  ): Promise<void> {
    return this.#changes.run(folder, () => setDeviceAccess(folder, change, nodes, this.#files));
  }

  #isSeen({ pid }: GpuConsumer): boolean {
    return existsSync(join(this.#files.proc, String(pid)));
  }

  #giveUp(reason: string): void {
    this.#reason = reason;
    this.#log.warn({ reason }, 'GPU leases are not enforced on this host');
  }

  #nodesOf(devices: readonly number[]): DeviceNode[] {
    return devices.flatMap((id) => this.#inventory.gpus[id]?.node ?? []);
  }

  #forgetGone(): void {
    for (const [pid, folder] of this.#cgroups) if (!existsSync(folder)) this.#cgroups.delete(pid);
  }
}

/** Linux drops a process's command line before the driver frees its GPU memory. */
async function isExiting(pid: number, { proc }: LinuxMountPoints): Promise<boolean> {
  const command = await readFile(join(proc, String(pid), 'cmdline')).catch(() => undefined);
  if (command !== undefined) return command.length === 0;
  try {
    // The mount option `hidepid` hides the living processes of other users.
    return !process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

function seesAllProcesses({ proc }: LinuxMountPoints): boolean {
  try {
    return readlinkSync(join(proc, 'self/ns/pid')) === FIRST_PID_NAMESPACE;
  } catch {
    return false;
  }
}

async function seesEngine({ proc }: LinuxMountPoints): Promise<boolean> {
  const pids = (await readdir(proc).catch(() => [])).filter((name) => /^\d+$/.test(name));
  for (const pid of pids) {
    const name = await readFile(join(proc, pid, 'comm'), 'utf8').catch(() => '');
    if (name.startsWith('dockerd')) return true;
  }
  return false;
}

function gone({ id }: GpuConsumer): NbosError {
  return new NbosError('gpu-lease-failed', `kernel ${id}: its container has ended`);
}

function refused(folder: string, error: unknown): NbosError {
  return new NbosError(
    'gpu-lease-failed',
    `${folder}: device access cannot be changed: ${(error as Error).message.replace(/\s+/g, ' ')}`,
    'The agent must be able to write to the devices cgroup of the containers of its engine.',
  );
}
