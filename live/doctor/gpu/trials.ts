import { setTimeout as pause } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { GpuAccess } from '../../agent/gpu/access.ts';
import type { Gpu } from '../../agent/gpu/discovery.ts';
import { type NvidiaPlaces, nvidiaUsers } from '../../agent/gpu/nvidia.ts';
import { ok, problem, type Told, warning } from '../finding.ts';
import { type Starter, type TrialProcess, withTrialProcess } from './trial-process.ts';

/** The host that `nbos doctor --gpu` tests: its GPUs, and how to lease them and start processes. */
export interface TrialHost {
  /** Pids of small processes, such as a desktop service, that stay on their GPU meanwhile. */
  readonly bystanders?: readonly number[];
  readonly gpus: readonly Gpu[];
  readonly access: GpuAccess;
  readonly start: Starter;
  readonly nvidia: NvidiaPlaces | undefined;
}

/**
 * The result of one GPU test: findings for the operator, and measured values of simulator options.
 */
export interface Outcome {
  readonly told: readonly Told[];
  readonly options: Readonly<Record<string, number | boolean>>;
}

/** Transfer speeds are measured with a quarter of the GPU's memory, clamped to this range in MB. */
const [LEAST_MB, MOST_MB] = [16, 1_024];
/** Timeout for the NVIDIA driver to report a GPU as free after the test process has released it. */
const FREE_MS = 10_000;
const POLL_MS = 20;
const NO_PARKING =
  'Agents with this --data now start with parking=false: idle kernels give way by restarting.';

/** Leases a GPU to a new process as an agent does, and copies memory to it and back. */
export async function tryLease(host: TrialHost, gpu: number): Promise<Outcome> {
  const { access, gpus } = host;
  const [{ uuid }, mb, from] = [gpus[gpu]!, trialMb(gpus[gpu]!), performance.now()];
  return withTrialProcess(host.start, async (process) => {
    const { lacks } = await process.ask('load');
    const { uuids, number } = await startOn(host, process, gpu);
    const where = `GPU ${gpu} is number ${number} ${placeOf(access)}`;
    if (uuids.join() !== uuid) {
      const found = `${where}, but CUDA found ${uuids.join(', ')} there instead of ${uuid}`;
      const cure = `Cells would run on the wrong GPU. Give each agent one GPU: --gpu-device ${uuid}`;
      return { told: [problem(found, cure)], options: {} };
    }
    await process.ask('open');
    const rebuildMs = Math.round(performance.now() - from);
    const [up, down] = [await process.ask('fill', mb), await process.ask('verify')];
    const told = [ok(`${where}, and CUDA finds it there`)];
    if (access.enforced !== 'none') told.push(await afterLease(host, process, gpu));
    const killedAt = performance.now();
    await process.kill();
    await untilFree(host, uuid);
    const options = {
      ...{ hostToDeviceGbPerS: gbPerS(mb, up.ms), deviceToHostGbPerS: gbPerS(mb, down.ms) },
      ...{ rebuildMs, processEndMs: Math.round(performance.now() - killedAt) },
    };
    const imports = lacks === '' ? 'with PyTorch' : `without PyTorch (${lacks})`;
    told.push(ok(`a new process is on the GPU after ${rebuildMs} ms, ${imports}`));
    return { told, options };
  });
}

/**
 * Tests that a process can still use its GPU memory after its lease on the GPU has ended. Saving
 * variables and users' background threads depend on that.
 */
async function afterLease(host: TrialHost, process: TrialProcess, gpu: number): Promise<Told> {
  await host.access.end(userOf(process), [gpu]);
  try {
    await process.ask('fill', LEAST_MB);
    await process.ask('verify');
    return ok('after its lease a process can still use the memory that it has on the GPU');
  } catch (error) {
    return warning(
      `after its lease a process cannot use the GPU: ${(error as Error).message}`,
      'Threads that use the GPU between cells will fail.',
    );
  }
}

/**
 * Tests parking: moving a process's GPU state to host memory and back. Measures without and with
 * data on the GPU, to separate the fixed cost from the throughput.
 */
export async function tryParking(host: TrialHost, gpu: number): Promise<Outcome> {
  const [{ uuid }, mb] = [host.gpus[gpu]!, trialMb(host.gpus[gpu]!)];
  const trial = withTrialProcess(host.start, async (process) => {
    const { canPark, uid } = await startOn(host, process, gpu);
    if (!canPark) throw new NbosError('gpu-unusable', 'it needs driver 575 or later (595 on Arm)');
    await process.ask('open');
    const parkAndRestore = async (): Promise<{ parkMs: number; restoreMs: number }> => {
      const { ms: parkMs } = await process.ask('park');
      await untilFree(host, uuid);
      return { parkMs, restoreMs: (await process.ask('restore')).ms };
    };
    const bare = await parkAndRestore();
    await process.ask('fill', mb);
    const full = await parkAndRestore();
    const { hasWorker } = await process.ask('fork');
    if (hasWorker) await parkAndRestore();
    await process.ask('verify');
    // Check that a process that was checkpointed and restored still frees its GPU when killed.
    await process.kill();
    await untilFree(host, uuid);
    const added = (time: keyof typeof bare): number =>
      full[time] > bare[time] ? full[time] - bare[time] : full[time];
    const times = `parked in ${Math.round(full.parkMs)} ms and restored in ${Math.round(full.restoreMs)} ms`;
    const options = {
      ...{
        parking: true,
        parkMs: Math.round(bare.parkMs),
        parkGbPerS: gbPerS(mb, added('parkMs')),
      },
      ...{ unparkMs: Math.round(bare.restoreMs), unparkGbPerS: gbPerS(mb, added('restoreMs')) },
    };
    const worker = hasWorker ? ", also beside a forked worker of PyTorch's data loader" : '';
    const found = `a process of uid ${uid} with ${mb} MB was ${times}, unchanged${worker}`;
    return { told: [ok(found)], options };
  });
  return trial.catch(({ message }: Error) => ({
    told: [warning(`parking does not work: ${message}`, NO_PARKING)],
    options: { parking: false },
  }));
}

/**
 * Tests whether a process that was checkpointed from GPU `from` can be restored on GPU `to` (option
 * `parkedMoves`). The process sees all GPUs, and the restore swaps these two.
 */
export async function tryMove(host: TrialHost, from: number, to: number): Promise<Outcome> {
  const { gpus, access } = host;
  const [source, target] = [gpus[from]!.uuid, gpus[to]!.uuid];
  const swapped = (uuid: string): string =>
    uuid === source ? target : uuid === target ? source : uuid;
  const trial = withTrialProcess(host.start, async (process) => {
    const own = access.numbers[from]!;
    const others = access.numbers.filter((number) => number !== own);
    const { uuids } = await process.ask('start', [own, ...others].join());
    await process.ask('open');
    await process.ask('fill', LEAST_MB);
    await process.ask('park');
    await process.ask(
      'restore',
      uuids.map((uuid) => [uuid, swapped(uuid)]),
    );
    await process.ask('verify');
    await untilFree(host, source);
    const found = `a parked process moved from GPU ${from} to GPU ${to}: you may use --set parkedMoves=true`;
    return { told: [ok(found)], options: { parkedMoves: true } };
  });
  const cure = 'Agents with this --data keep parkedMoves off: a parked kernel waits, or restarts.';
  return trial.catch(({ message }: Error) => ({
    told: [warning(`a parked process cannot move to another GPU: ${message}`, cure)],
    options: { parkedMoves: false },
  }));
}

/** The GPUs that some process uses, by UUID, apart from the processes in `ignored`. */
export async function gpusInUse(
  nvidia: NvidiaPlaces | undefined,
  ignored: readonly number[] = [],
): Promise<Set<string>> {
  const users = [...(await nvidiaUsers(nvidia))];
  return new Set(users.flatMap(([pid, uuids]) => (ignored.includes(pid) ? [] : uuids)));
}

/**
 * Leases a GPU to the test process and starts CUDA on it. If leases are enforced, CUDA sees only
 * the leased GPU, as device 0.
 */
async function startOn({ access }: TrialHost, process: TrialProcess, gpu: number) {
  await access.lease(userOf(process), [gpu]);
  const number = access.enforced === 'none' ? access.numbers[gpu]! : 0;
  return { number, ...(await process.ask('start', String(number))) };
}

async function untilFree({ nvidia, bystanders }: TrialHost, uuid: string): Promise<void> {
  const until = performance.now() + FREE_MS;
  while ((await gpusInUse(nvidia, bystanders)).has(uuid)) {
    if (performance.now() > until)
      throw new NbosError('gpu-unusable', `${uuid} was not free after ${FREE_MS} ms`);
    await pause(POLL_MS);
  }
}

function placeOf({ enforced, reason }: GpuAccess): string {
  return enforced === 'none' ? `(leases are not enforced: ${reason})` : `behind ${enforced}`;
}

function userOf({ pid }: TrialProcess): { id: string; pid: number } {
  return { id: 'doctor', pid };
}

function trialMb({ memoryMb }: Gpu): number {
  return Math.max(LEAST_MB, Math.min(MOST_MB, Math.floor(memoryMb / 4 / LEAST_MB) * LEAST_MB));
}

/** The speed in GB/s of transferring `mb` MB in `ms` ms. As in the simulator, 1 GB is 1000 MB. */
function gbPerS(mb: number, ms: number): number {
  return Number((mb / ms).toPrecision(3));
}
