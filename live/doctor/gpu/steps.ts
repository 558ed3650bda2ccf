import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import {
  type DiscoveredGpu,
  gpuUuidsByPid,
  loadLibcudaStandIn,
  minParkingDriverVersion,
} from '../../agent/index.ts';
import type { GpuTrialRunner, GpuTrialStep } from './trial.ts';
import type { TrialNotebook } from './trial-notebook.ts';

/** The steps of `nbos doctor --gpu`. Their cells call helper/nbos_helper/gpu/trial.py. */

/** Speeds are measured with this much memory, or with an eighth of a smaller GPU. */
const SAMPLE_MB = 256;

const LEASE: GpuTrialStep = {
  name: 'lease',
  cure: 'Until that is fixed, run this host without GPUs: --gpus-per-host 0.',
  async run(trial) {
    const [{ facts, simulator }, { gpus, nvidia }] = [trial.evidence, trial.host];
    const { gateway, hosts } = await (await trial.system()).client.status();
    const enforced = !hosts[0]?.unguardedGpus;
    Object.assign(facts, { nbos: gateway.version, enforced });
    // Occupy the first GPU, on which a mistake in the numbering would go unnoticed.
    if (gpus.length > 1) await hold(trial, 'holder');
    const notebook = await trial.notebook('lease');
    const { uuids, ...kernel } = (await notebook.run<{ uuids: string[] }>('trial.describe()'))
      .answer;
    Object.assign(facts, kernel);
    const [mb, others] = [sampleMb(trial), await gpuUuidsByPid(nvidia)];
    const up = await notebook.run<{ ms: number }>(`block = trial.fill(${mb})`);
    const down = await notebook.run<{ ms: number }>('trial.answer(ms=trial.verify(block))');
    const { index, uuid } = gpus[await hold(trial, 'lease')]!;
    await release(trial, 'lease');
    if (gpus.length > 1) await release(trial, 'holder');
    check(uuids.join() === uuid, `CUDA found ${uuids.join(', ')} instead of ${uuid}`);
    simulator['hostToDeviceGbPerS'] = speed(mb, up.answer.ms);
    simulator['deviceToHostGbPerS'] = speed(mb, down.answer.ms);
    const isFree = async (): Promise<boolean> =>
      [...(await gpuUuidsByPid(nvidia))].every(
        ([pid, used]) => others.has(pid) || !used.includes(uuid),
      );
    const isSeen = !(await isFree());
    const [endMs] = await Promise.all([trial.until(isFree), trial.close('lease')]);
    if (isSeen) simulator['processEndMs'] = endMs;
    await trial.close('holder');
    const [host] = (await (await trial.system()).client.status()).hosts;
    facts['whyWhole'] = host?.gpuMemory?.find(({ whyWhole }) => whyWhole)?.whyWhole;
    return `a kernel got GPU ${index}${enforced ? ' behind its cgroup' : ''}, and CUDA finds it there`;
  },
};

const PARKING: GpuTrialStep = {
  name: 'parking',
  after: 'lease',
  feature: { option: 'parking', driver: minParkingDriverVersion() },
  cure: 'Agents with this --data now start with parking=false: idle kernels give way by restarting.',
  async run(trial) {
    const parking = await trial.parking();
    if ('reason' in parking) check(false, parking.reason);
    const [notebook, mb] = [await trial.notebook('driver'), sampleMb(trial)];
    await takeAllGpus(trial);
    const emptyCellMs = await takeAllGpus(trial);
    const cycle = async (size: number): Promise<{ park: number; unpark: number }> => {
      await notebook.run(`block = trial.fill(${size}); trial.require_threads()`);
      await untilOnGpu(trial, notebook);
      const park = await takeAllGpus(trial);
      await untilParked(trial, notebook);
      const { ms: unpark } = await notebook.run("trial.call('cuCtxSynchronize')");
      await notebook.run('trial.verify(block);');
      return { park, unpark };
    };
    const [bare, full] = [await cycle(1), await cycle(mb)];
    for (const way of ['park', 'unpark'] as const) {
      // A difference that is lost in the noise is no measurement.
      const { simulator } = trial.evidence;
      if (bare[way] > emptyCellMs) simulator[`${way}Ms`] = bare[way] - emptyCellMs;
      if (full[way] > bare[way]) simulator[`${way}GbPerS`] = speed(mb, full[way] - bare[way]);
    }
    await trial.close('driver');
    return `${mb} MB were parked in ${full.park} ms and restored in ${full.unpark} ms, unchanged`;
  },
};

const SHARING: GpuTrialStep = {
  name: 'sharing',
  after: 'lease',
  cure: 'Until that is fixed, lend whole GPUs: --policy fair.',
  whyNot: ({ evidence }) => String(evidence.facts['whyWhole'] ?? ''),
  async run(trial) {
    const others = trial.host.gpus.length - 1;
    if (others > 0) await hold(trial, 'others', others);
    const long = await trial.notebook('long');
    const short = await trial.notebook('short');
    const mb = sampleMb(trial);
    await long.run('block = trial.fill(1)', 'shared');
    const beside = async (): Promise<void> => {
      await trial.until(() => Boolean(long.output));
      await short.run(`trial.verify(trial.fill(${mb}));`, 'shared');
      await trial.write('shared');
    };
    const code = "trial.repeat_until('shared', lambda: trial.verify(block))";
    await Promise.all([long.run(code, 'shared'), beside()]);
    const kept = async (each: TrialNotebook) => (await each.status()).replicas[0]?.kept;
    await trial.until(async () => ((await kept(short))?.peakMb ?? 0) >= mb);
    const both = [await kept(long), await kept(short)];
    if (others > 0) await release(trial, 'others');
    for (const name of ['long', 'short', 'others']) await trial.close(name);
    check(
      both.every((each) => each && each.state !== 'parked'),
      'a process had to leave the GPU',
    );
    const peaks = both.map((each) => each!.peakMb).join(' and ');
    return `two notebooks used one GPU at once, and the driver counted ${peaks} MB for them`;
  },
};

const PYTORCH: GpuTrialStep = {
  name: 'PyTorch',
  after: 'lease',
  cure: 'Install a build of PyTorch for the CUDA version that nvidia-smi shows, or upgrade the driver.',
  whyNot: ({ evidence }) => !evidence.facts['hasTorch'] && "the kernels' Python or image lacks it",
  async run(trial) {
    const startedAt = performance.now();
    const notebook = await trial.notebook('first');
    const { answer } = await notebook.run<{ torch: string; cuda: string }>(
      'import torch; trial.start_torch()',
    );
    trial.evidence.simulator['rebuildMs'] = Math.round(performance.now() - startedAt);
    trial.evidence.facts['pytorch'] = answer;
    return `version ${answer.torch} for CUDA ${answer.cuda} copies to the GPU and back`;
  },
};

const ROOM: GpuTrialStep = {
  name: 'room',
  after: 'PyTorch',
  cure: 'Users must repeat a cell that runs out of memory. To switch the attempt off: --set askForRoom=0.',
  async whyNot(trial) {
    if (!trial.hasPassed('sharing')) return 'it needs the step "sharing"';
    if (trial.host.gpus[0]!.isUnified) return "it would fill the host's memory";
    const library = await loadLibcudaStandIn();
    return 'failure' in library && `failed allocations cannot ask for room: ${library.failure}`;
  },
  async run(trial) {
    const others = trial.host.gpus.length - 1;
    if (others > 0) await hold(trial, 'other GPUs', others);
    const mb = sampleMb(trial);
    const idle = await trial.notebook('idle');
    await idle.run(`block = trial.fill(${mb})`, 'shared');
    await untilOnGpu(trial, idle);
    await (await trial.notebook('first')).run(`trial.exceed_free_memory(${mb >> 1})`, 'shared');
    if (others > 0) await release(trial, 'other GPUs');
    for (const name of ['idle', 'other GPUs']) await trial.close(name);
    return 'an allocation above the free memory succeeded, because an idle notebook gave way';
  },
};

const LOADER: GpuTrialStep = {
  name: 'loader',
  after: 'PyTorch',
  async run(trial) {
    await (await trial.notebook('first')).run('trial.load_batches()');
    return 'four workers delivered their batches to the GPU';
  },
};

const COMPUTE: GpuTrialStep = {
  name: 'compute',
  after: 'PyTorch',
  async run(trial) {
    const { gpus } = trial.host;
    const notebook = await trial.notebook('second', gpus.length);
    const failures: string[] = [];
    for (const [at, { index }] of gpus.entries())
      await notebook.run(`import torch; trial.compute('cuda:${at}')`).catch((error: Error) => {
        failures.push(`GPU ${index}: ${error.message}`);
      });
    check(failures.length === 0, failures.join('; '));
    return `a forward and a backward pass on ${pluralize(gpus.length, 'GPU')} agree with the CPU`;
  },
};

const TURNS: GpuTrialStep = {
  name: 'turns',
  after: 'PyTorch',
  async run(trial) {
    const both = [
      await trial.notebook('second', trial.host.gpus.length),
      await trial.notebook('first'),
    ];
    for (const [seed, each] of both.entries()) await each.run(`x = trial.sample(${seed}).cuda()`);
    for (const [seed, each] of both.entries()) await each.run(`trial.compare(x, ${seed})`);
    await trial.close('second');
    return 'two notebooks took turns on a GPU, and kept their tensors';
  },
};

const SUSPENSION: GpuTrialStep = {
  name: 'suspension',
  after: 'parking',
  async run(trial) {
    const notebook = await trial.notebook('first');
    const [make, compare] = trial.hasPassed('PyTorch')
      ? ['trial.sample(3).cuda()', 'trial.compare(x, 3)']
      : ['trial.fill(1)', 'trial.verify(x)'];
    await notebook.run(`x = ${make}`);
    const displace = async (): Promise<void> => {
      await trial.until(() => Boolean(notebook.output));
      // The first cell runs until the file exists, so only a suspension can free its GPU.
      await takeAllGpus(trial);
      await trial.write('resumed');
    };
    const code = `# nbos: background\ntrial.repeat_until('resumed', lambda: ${compare})`;
    await Promise.all([notebook.run(code), displace()]);
    return 'a running cell gave its GPU to a neighbour, and went on with the same values';
  },
};

const HIBERNATION: GpuTrialStep = {
  name: 'hibernation',
  after: 'PyTorch',
  async run(trial) {
    const [notebook, mb] = [await trial.notebook('first'), sampleMb(trial)];
    const made = await notebook.run<{ ms: number }>(`x = trial.timed_sample(4, ${mb})`);
    const laterMs = await trial.until(
      async () => (await notebook.status()).stateBytes >= mb * 2 ** 20,
    );
    const saveMbPerS = speed(mb, (made.ms - made.answer.ms + laterMs) / 1000);
    trial.evidence.simulator['storeWriteMbPerS'] = saveMbPerS;
    await notebook.hibernate();
    await trial.until(async () => (await notebook.status()).replicas.every(({ pid }) => pid === 0));
    const { ms } = await notebook.run(`trial.compare(x, 4, ${mb}); del x`);
    return `${mb} MB were saved at ${saveMbPerS} MB/s, and came back unchanged in ${ms} ms`;
  },
};

const TWO_GPUS: GpuTrialStep = {
  name: 'two GPUs',
  after: 'PyTorch',
  whyNot: ({ host }) => host.gpus.length < 2 && 'there is no second idle GPU',
  async run(trial) {
    const notebook = await trial.notebook('first');
    await notebook.run('x = trial.sample(5).cuda()');
    await notebook.run("# nbos: gpus=2\ntrial.compare(x, 5); trial.compare(x.to('cuda:1'), 5)");
    return 'a notebook went from one GPU to two, and copied its tensor between them';
  },
};

const TORCHRUN: GpuTrialStep = {
  name: 'torchrun',
  after: 'PyTorch',
  async run(trial) {
    const ranks = Math.min(2, trial.host.gpus.length);
    await trial.close('first');
    await (await trial.notebook('torchrun', ranks)).run(`trial.torchrun(${ranks})`);
    return `an all-reduce with NCCL on ${pluralize(ranks, 'GPU')} gave the right sum`;
  },
};

const MOVE: GpuTrialStep = {
  name: 'move',
  after: 'parking',
  feature: { option: 'parkedMoves', driver: 580 },
  cure: 'Agents with this --data keep parkedMoves off: a parked kernel waits, or restarts.',
  whyNot: (trial) =>
    trial.evidence.facts['enforced']
      ? 'enforced leases rule it out'
      : twins(trial).length < 2 && 'no two idle GPUs are of the same model',
  async run(trial) {
    const gpus = twins(trial);
    await trial.stop();
    await trial.system(gpus, true);
    const notebook = await trial.notebook('driver');
    await notebook.run('block = trial.fill(16)');
    await untilOnGpu(trial, notebook);
    const held = [await hold(trial, 'holder 0'), await hold(trial, 'holder 1')];
    const from = await untilParked(trial, notebook);
    await release(trial, `holder ${held.indexOf(1 - from)}`);
    await notebook.run('trial.verify(block);');
    await release(trial, `holder ${held.indexOf(from)}`);
    return `a parked process moved from GPU ${gpus[from]!.index} to GPU ${gpus[1 - from]!.index}: you may use --set parkedMoves=true`;
  },
};

export const GPU_TRIAL_STEPS: readonly GpuTrialStep[] = [
  LEASE,
  PARKING,
  SHARING,
  PYTORCH,
  ROOM,
  LOADER,
  COMPUTE,
  TURNS,
  SUSPENSION,
  HIBERNATION,
  TWO_GPUS,
  TORCHRUN,
  MOVE,
];

/** Runs an empty cell that needs every GPU, and returns its ms. */
async function takeAllGpus(trial: GpuTrialRunner): Promise<number> {
  const neighbour = await trial.notebook('neighbour', 0);
  return (await neighbour.run(`# nbos: gpus=${trial.host.gpus.length}\npass`)).ms;
}

/** Occupies GPUs until `release`, and returns the first one's device number. */
async function hold(trial: GpuTrialRunner, name: string, gpus = 1): Promise<number> {
  const notebook = await trial.notebook(name);
  await Promise.race([
    notebook.run(`# nbos: gpus=${gpus}\ntrial.repeat_until('${name}.done', lambda: None)`),
    trial.until(() => Boolean(notebook.output)),
  ]);
  return (await notebook.status()).devices[0]!;
}

async function release(trial: GpuTrialRunner, name: string): Promise<void> {
  const notebook = await trial.notebook(name);
  await trial.write(`${name}.done`);
  await trial.until(() => notebook.output === undefined);
}

/** The status lags behind a cell's reply, and `untilParked` must not read an older one. */
async function untilOnGpu(trial: GpuTrialRunner, notebook: TrialNotebook): Promise<void> {
  await trial.until(async () => {
    const kept = (await notebook.status()).replicas[0]?.kept;
    return kept !== undefined && kept.state !== 'parked';
  });
}

/** Checks that a notebook gave way by parking, and returns the device number that it had. */
async function untilParked(trial: GpuTrialRunner, notebook: TrialNotebook): Promise<number> {
  const kept = async () => (await notebook.status()).replicas[0]?.kept;
  await trial.until(async () => (await kept())?.state !== 'resident');
  const now = await kept();
  check(now?.state === 'parked', "the process was not parked; the report's log has the reason");
  return now.cards[0]!;
}

/** Two GPUs of the same model, or none. */
function twins({ host: { gpus } }: GpuTrialRunner): DiscoveredGpu[] {
  const models = gpus.map(({ name }) => gpus.filter((gpu) => gpu.name === name));
  return models.find(({ length }) => length > 1)?.slice(-2) ?? [];
}

function sampleMb({ host }: GpuTrialRunner): number {
  return Math.min(
    SAMPLE_MB,
    ...host.gpus.map(({ memoryMb }) => Math.floor(memoryMb / 8) || SAMPLE_MB),
  );
}

/** MB per ms are GB/s: as in the simulator, 1 GB is 1000 MB. */
function speed(mb: number, time: number): number {
  return Number((mb / time).toPrecision(3));
}

function check(condition: boolean, failure: string): asserts condition {
  if (!condition) throw new NbosError('gpu-unusable', failure);
}
