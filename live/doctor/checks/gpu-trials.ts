import { pino } from 'pino';
import { findGpus } from '../../agent/gpu/discovery.ts';
import { HostGpuAccess } from '../../agent/gpu/host-access.ts';
import { NVIDIA_PLACES } from '../../agent/gpu/nvidia.ts';
import { nvidiaPrograms } from '../../agent/gpu/nvidia-health.ts';
import { recordTrial } from '../../agent/gpu/switched-off.ts';
import { AGENT_LIMITS } from '../../agent/limits.ts';
import { type Check, ok, problem } from '../finding.ts';
import { starterOf } from '../gpu/starters.ts';
import {
  gpusInUse,
  type Outcome,
  type TrialHost,
  tryLease,
  tryMove,
  tryParking,
} from '../gpu/trials.ts';

/**
 * Uses idle GPUs to test leasing a GPU, parking a process (moving its GPU state to host memory) and
 * moving a process between GPUs. Also measures timings for the simulator.
 */
export const GPU_TRIALS: Check = {
  name: 'gpu trials',
  after: ['engine', 'python', 'gpus', 'image'],
  // A generous timeout for the whole check, because each GPU operation has its own shorter one.
  limitMs: 600_000,
  applies: ({ triesGpus }) => triesGpus === true,
  async run(subject) {
    const { nvidia, docker } = subject;
    const inventory = await findGpus({ devices: [], count: undefined }, nvidia);
    const { gpus } = inventory;
    if (gpus.length === 0) return [problem('there is no GPU to try', 'Leave --gpu out.')];
    const hasEmpty = (await gpusInUse(nvidia)).size < gpus.length;
    const programs = hasEmpty ? [] : await nvidiaPrograms(nvidia ?? NVIDIA_PLACES);
    const isSmall = (pid: number): boolean =>
      programs.every((each) => each.pid !== pid || each.memoryMb < AGENT_LIMITS.gpuForeignMb);
    const bystanders = programs.map(({ pid }) => pid).filter(isSmall);
    const inUse = await gpusInUse(nvidia, bystanders);
    // Try the last GPU first: a numbering bug would go unnoticed on GPU 0.
    const idle = [...gpus.keys()].filter((gpu) => !inUse.has(gpus[gpu]!.uuid)).reverse();
    if (idle.length === 0)
      return [problem('every GPU is in use', 'Drain this host, or end what runs on one GPU.')];
    const setting = { contained: docker !== undefined, ...(nvidia && { nvidia }) };
    const access = new HostGpuAccess(inventory, pino({ level: 'silent' }), setting);
    const host = { gpus, access, nvidia, bystanders, start: await starterOf(subject, access) };
    const outcomes = await tryAll(host, idle);
    for (const { options, told } of outcomes)
      await recordTrial(subject.data, options, told[0]?.found ?? '');
    const options = outcomes.flatMap((outcome) => Object.entries(outcome.options));
    const words = options.map(([name, value]) => `--set ${name}=${value}`).join(' ');
    const told = outcomes.flatMap((outcome) => outcome.told);
    return words === '' ? told : [...told, ok(`to simulate this host: ${words}`)];
  },
};

async function tryAll(host: TrialHost, idle: readonly number[]): Promise<Outcome[]> {
  const { gpus, access } = host;
  const gpu = idle[0]!;
  const lease = await tryLease(host, gpu).catch(({ message }: Error) => ({
    told: [problem(`a process cannot use GPU ${gpu}: ${message}`, CANNOT_USE)],
    options: {},
  }));
  if (lease.told.some(({ level }) => level === 'problem')) return [lease];
  const parking = await tryParking(host, gpu);
  if (parking.options['parking'] === false) return [lease, parking];
  const other = idle.find((each) => each !== gpu && gpus[each]!.name === gpus[gpu]!.name);
  if (access.enforced === 'none' && other !== undefined)
    return [lease, parking, await tryMove(host, gpu, other)];
  const why =
    other === undefined ? 'no second idle GPU is of the same model' : 'enforced leases rule it out';
  return [lease, parking, { told: [ok(`a move between GPUs was not tried: ${why}`)], options: {} }];
}

const CANNOT_USE = 'Until that is fixed, run this host without GPUs: --gpus-per-host 0.';
