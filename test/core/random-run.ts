import { chooseAutoPolicy } from '../../core/auto-policy.ts';
import { hostTypesOf } from '../../core/config/config.ts';
import type { Config, HostType, PartialConfig, ScheduledFault } from '../../core/config/options.ts';
import { hashFourIntegers } from '../../core/hash.ts';
import { PLACEMENTS } from '../../core/placements/index.ts';
import { fairPolicy } from '../../core/policies/fair.ts';
import { POLICIES } from '../../core/policies/index.ts';
import type { Policy, PolicyAction } from '../../core/policies/policy.ts';
import {
  defaultResourcesForGpus,
  type ResourceVector,
  resourceVector,
} from '../../core/state/resources.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import { fitToHosts } from '../../traces/native/oversized-sessions.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;

export interface RandomRun {
  readonly trace: Trace;
  readonly policy: Policy;
  readonly config: Config;
}

/** A stream of numbers that depends on the seed alone. */
export class Dice {
  private readonly seed: number;
  private drawn = 0;

  constructor(seed: number) {
    this.seed = seed;
  }

  /** An integer from `min` to `max`. */
  between(min: number, max: number): number {
    return min + (hashFourIntegers(this.seed, this.drawn++, 77, 0) % (max - min + 1));
  }

  chance(percent: number): boolean {
    return this.between(1, 100) <= percent;
  }

  of<T>(items: readonly T[]): T {
    return items[this.between(0, items.length - 1)]!;
  }
}

/**
 * A whole simulation drawn from a seed: a small cluster, a policy with its options, faults, and a
 * trace of a few sessions that the cluster can carry.
 */
export function randomRun(seed: number): RandomRun {
  const dice = new Dice(seed);
  // Reservation with the drawn options of reclamation covers culling-saved.
  const drawn = Object.values(POLICIES).filter(
    (each) =>
      each !== fairPolicy &&
      each.name !== 'culling-saved' &&
      !each.backfills &&
      !each.defaults.gpuSharing,
  );
  const policy = dice.of([...drawn, RESTLESS]);
  const replicas = policy.replicated ? dice.of([1, 3, 3, 5]) : 1;
  const hostTypes = randomHostTypes(dice, replicas);
  const faulty = dice.chance(60);
  const config = buildRunConfig(policy, {
    ...randomCluster(dice, hostTypes, replicas),
    ...randomScheduling(dice, policy),
    ...randomLatencies(dice),
    ...(faulty ? randomFaults(dice) : {}),
    ...randomGpus(new Dice(seed ^ 0x5eed)),
    seed,
  });
  const trace = randomTrace(dice, hostTypes, config);
  return { trace: fitToHosts(trace, hostTypes, 'clip', new ImportNoteList()), policy, config };
}

/**
 * Kernels that crowd the GPUs of a few hosts without faults; many are pinned or cannot be parked.
 */
export function randomGpuRun(seed: number): RandomRun {
  const dice = new Dice(seed);
  const policy = POLICIES['notebookos']!;
  const replicas = dice.of([1, 3]);
  const gpusPerHost = dice.of([2, 4, 8]);
  const config = buildRunConfig(policy, {
    ...randomGpus(dice),
    gpuMemory: 'kept',
    // Where memory suffices for some only, scheduler and agent may end different processes.
    parkedMb: dice.of([0, 100_000, 100_000]),
    hosts: replicas + dice.between(0, 1),
    fixed: true,
    replicas,
    gpusPerHost,
    seed,
  });
  const builder = new TraceBuilder();
  for (let count = dice.between(2, 12); count > 0; count--) {
    const gpus = dice.between(1, gpusPerHost / 2);
    const times = Array.from({ length: dice.between(1, 8) }, () => dice.between(0, 10 * MINUTE_MS));
    const session = builder.addSession({ id: `s${count}`, startMs: 0, endMs: 20 * MINUTE_MS });
    for (const submitMs of times.sort((a, b) => a - b)) {
      // The first cell is the largest: a pinned process cannot get more GPUs.
      const shape = defaultResourcesForGpus(
        1000 * (submitMs === times[0] ? gpus : dice.between(0, gpus)),
      );
      builder.addCell({ session, submitMs, durationMs: dice.between(1, MINUTE_MS), shape });
    }
  }
  return { trace: builder.build({ name: 'random', source: 'drawn from a seed' }), policy, config };
}

/** Users who crowd a few hosts and take turns, with short slices and all faults. */
export function randomFairShareRun(seed: number): RandomRun {
  const dice = new Dice(seed);
  const policy = dice.of([fairPolicy, fairPolicy, fairPolicy, RESTLESS]);
  const replicas = dice.of([1, 3]);
  const gpusPerHost = dice.of([1, 2, 4, 8]);
  const users = ['ann', 'bob', 'cy'];
  const numbers = (values: number[]) => Object.fromEntries(users.map((u) => [u, dice.of(values)]));
  const config = buildRunConfig(policy, {
    ...randomScheduling(dice, policy),
    ...randomLatencies(dice),
    ...(dice.chance(50) ? randomFaults(dice) : {}),
    ...(dice.chance(50) ? randomGpus(dice) : {}),
    hosts: replicas + dice.between(0, 1),
    fixed: dice.chance(80),
    replicas,
    gpusPerHost,
    queueOrder: 'fair',
    strictOrder: false,
    timeSliceMs: dice.of([0, 5_000, 20_000, MINUTE_MS]),
    suspendShare: dice.of([0.1, 1]),
    usageMemoryMs: dice.of([MINUTE_MS, HOUR_MS]),
    userWeights: numbers([1, 1, 3]),
    userPriorities: numbers([0, 0, 0, 1]),
    seed,
  });
  const builder = new TraceBuilder();
  for (let count = dice.between(3, 10); count > 0; count--) {
    const user = count <= 3 ? users[count - 1]! : dice.of([...users, '']);
    const session = builder.addSession({ id: `s${count}`, user, startMs: 0, endMs: HOUR_MS });
    const usual = gpuMillis(dice, gpusPerHost);
    const times = Array.from({ length: dice.between(1, 5) }, () => dice.between(0, 20 * MINUTE_MS));
    for (const submitMs of times.sort((a, b) => a - b)) {
      const durationMs = dice.between(0, dice.of([10_000, 15 * MINUTE_MS]));
      const shape = dice.chance(70) ? usual : gpuMillis(dice, gpusPerHost);
      builder.addCell({ session, submitMs, durationMs, shape });
    }
  }
  return { trace: builder.build({ name: 'random', source: 'drawn from a seed' }), policy, config };
}

/** As `randomFairShareRun`, on shared GPUs of unequal sizes, with models from tiny to too large. */
export function randomSharingRun(seed: number): RandomRun {
  const { trace, policy, config } = randomFairShareRun(seed);
  const dice = new Dice(seed ^ 0x5ade);
  const gpuSizesMb = Array.from({ length: config.gpusPerHost }, () =>
    dice.of([8_000, 24_000, 24_000]),
  );
  const gpuMemoryMb = trace.sessions.ids.map(() => dice.of([100, 3_000, 7_000, 14_000, 30_000]));
  const isPlain = dice.chance(15);
  return {
    trace: { ...trace, sessions: { ...trace.sessions, gpuMemoryMb } },
    policy,
    config: {
      ...config,
      gpuSharing: isPlain ? 'plain' : 'managed',
      queueOrder: isPlain || dice.chance(15) ? 'fifo' : 'fair',
      hostTypes: [{ ...hostTypesOf(config)[0]!, gpuSizesMb }],
      growthCells: dice.of([1, 3]),
      peakShare: dice.of([0, 0.3, 2]),
    },
  };
}

/** What a new site runs: the default policy on fixed servers with unequal GPUs, and often little RAM. */
export function randomNewSiteRun(seed: number): RandomRun {
  const dice = new Dice(seed ^ 0x517e);
  const cluster = { hosts: dice.of([1, 1, 2, 3]), fixed: true, gpusPerHost: dice.of([1, 2, 4]) };
  const policy = chooseAutoPolicy(cluster);
  const gpuSizesMb = Array.from({ length: cluster.gpusPerHost }, () =>
    dice.of([8_000, 24_000, 24_000]),
  );
  const config = buildRunConfig(policy, cluster, dice.chance(30) ? randomFaults(dice) : {}, {
    hostTypes: [{ ...hostTypesOf(buildRunConfig(policy, cluster))[0]!, gpuSizesMb }],
    replicas: cluster.hosts === 3 ? 3 : 1,
    parking: dice.chance(80),
    parkedMb: dice.of([-1, -1, 8_000, 30_000]),
    pinnedShare: dice.of([0, 0.7]),
    unparkableShare: dice.of([0, 0, 0.3]),
    seed,
  });
  const builder = new TraceBuilder();
  for (let count = dice.between(3, 10); count > 0; count--) {
    const user = dice.of(['ann', 'ann', 'bob', 'cy']);
    const gpuMemoryMb = dice.of([100, 3_000, 7_000, 14_000]);
    const session = builder.addSession({
      id: `s${count}`,
      user,
      startMs: 0,
      endMs: HOUR_MS,
      gpuMemoryMb,
    });
    const shape = dice.chance(80)
      ? defaultResourcesForGpus(1000)
      : gpuMillis(dice, cluster.gpusPerHost);
    const times = Array.from({ length: dice.between(1, 5) }, () => dice.between(0, 20 * MINUTE_MS));
    for (const submitMs of times.sort((a, b) => a - b)) {
      const durationMs = dice.between(0, dice.of([10_000, 15 * MINUTE_MS]));
      builder.addCell({ session, submitMs, durationMs, shape });
    }
  }
  return { trace: builder.build({ name: 'random', source: 'drawn from a seed' }), policy, config };
}

/** As `randomRun`, under a policy that spreads jobs, with many that need several hosts. */
export function randomGangRun(seed: number): RandomRun {
  const dice = new Dice(seed);
  const policy = dice.of([
    POLICIES['batch-fcfs']!,
    POLICIES['gandiva']!,
    POLICIES['lcp']!,
    SUSPENDING,
  ]);
  const hostTypes = randomHostTypes(dice, 1);
  const config = buildRunConfig(policy, {
    ...randomCluster(dice, hostTypes, 1),
    ...randomScheduling(dice, policy),
    ...randomLatencies(dice),
    ...(dice.chance(60) ? randomFaults(dice) : {}),
    // Under frequent faults the whole cluster, which some jobs need, is never there at once.
    hostLossPerDay: dice.of([0, 0, 2]),
    deviceExcludedPerDay: dice.of([0, 0, 2]),
    scaleIntervalMs: 30_000,
    spreadExtraHosts: dice.of([-1, -1, 0, 1]),
    oversize: 'spread',
    seed,
  });
  const all = hostTypes.reduce((sum, { gpus, maxHosts }) => sum + gpus * maxHosts, 0);
  const builder = new TraceBuilder();
  for (let job = 0, count = dice.between(2, 25); job < count; job++) {
    const submitMs = dice.between(0, HOUR_MS);
    const durationMs = dice.of([0, dice.between(1, 90_000), dice.between(1, HOUR_MS)]);
    const gpuType = dice.chance(80) ? '' : dice.of(hostTypes).gpuType;
    const session = builder.addSession({
      id: `j${job}`,
      startMs: submitMs,
      endMs: submitMs + durationMs,
      gpuType,
    });
    const shape = dice.chance(50)
      ? gpuMillis(dice, hostTypes[0]!.gpus)
      : defaultResourcesForGpus(1000 * dice.between(1, all));
    builder.addCell({ session, submitMs, durationMs, shape });
  }
  return { trace: builder.build({ name: 'random', source: 'drawn from a seed' }), policy, config };
}

/** Chooses and acts at random, within what the interface of policies allows. */
const RESTLESS: Policy = {
  ...POLICIES['notebookos']!,
  name: 'restless',
  executor: (hosts, _cell, { nowMs }) => new Dice(nowMs).of(hosts).id,
  target: (hosts, _request, { nowMs }) => new Dice(nowMs).of(hosts).id,
  everyMs: 5 * MINUTE_MS,
  whileIdle: true,
  onTimer: ({ nowMs, hosts, notebooks }) => {
    if (hosts.length === 0 || notebooks.length === 0) return [];
    const dice = new Dice(nowMs);
    const { session, hosts: own } = dice.of(notebooks);
    const host = dice.of(hosts).id;
    const moves = own.map((from) => ({ kind: 'move', session, from, to: host }) as const);
    return [
      dice.of<PolicyAction>([...moves, { kind: 'hibernate', session }, { kind: 'drain', host }]),
    ];
  },
};

/** Takes the GPUs from a job that has run long when another waits; spreading slows a job down. */
const SUSPENDING: Policy = {
  ...POLICIES['batch-fcfs']!,
  name: 'suspending',
  suspends: true,
  everyMs: 20 * MINUTE_MS,
  onTimer: ({ running, waiting }) =>
    running
      .slice(0, Math.min(1, waiting.length))
      .map(({ id }) => ({ kind: 'suspend', execution: id })),
  rate: ({ hosts, coRunners }) => 1 / (1 + hosts / 10 + coRunners / 10),
};

/**
 * Each type alone could hold all replicas of a kernel, and all types can be at their most at once.
 */
function randomHostTypes(dice: Dice, replicas: number): HostType[] {
  return Array.from({ length: dice.of([1, 1, 2, 3]) }, (_, index) => {
    // Hosts without GPUs serve cells that need none; one type at least has some.
    const gpus = index > 0 && dice.chance(15) ? 0 : dice.between(1, 8);
    return {
      name: `type-${index}`,
      gpus,
      cpuMillis: 8_000 * Math.max(1, gpus),
      memoryMb: 61_000 * Math.max(1, gpus),
      vramMb: 16_000 * gpus,
      gpuType: index === 0 ? '' : dice.of(['', 'A100', 'V100']),
      speed: dice.of([0.5, 1, 1, 2]),
      maxHosts: replicas + dice.between(1, 4),
      pricePerHour: gpus,
    };
  });
}

function randomCluster(dice: Dice, hostTypes: HostType[], replicas: number): PartialConfig {
  const hosts = hostTypes.reduce((sum, type) => sum + type.maxHosts, 0);
  return {
    hosts,
    hostTypes,
    replicas,
    // A fixed cluster has hosts of every type, since `hosts` is the sum of them.
    fixed: dice.chance(15),
    minHosts: dice.between(0, 3),
    deviceIds: dice.chance(85),
    scaleIntervalMs: dice.of([1_000, 10_000, 30_000]),
    scaleInHoldMs: dice.of([0, 60_000, 300_000]),
    scaleInMax: dice.between(1, 3),
    emptyHostHoldMs: dice.of([0, 60_000, 300_000]),
    maxStandbyPerReleasedHost: dice.of([0, 4, 1_000_000]),
    maxSubscriptionRatio: dice.of([1, 2, 7, 7]),
    subscriptionSamples: dice.of([1, 5]),
  };
}

function randomScheduling(dice: Dice, policy: Policy): PartialConfig {
  const options: Record<string, unknown> = {};
  if (dice.chance(30)) options['placement'] = dice.of(Object.keys(PLACEMENTS));
  if (dice.chance(40)) options['scaling'] = dice.of(['predictive', 'on-demand']);
  if (dice.chance(30)) options['bufferHosts'] = dice.between(0, 3);
  if (dice.chance(50)) options['queueOrder'] = dice.of(['fifo', 'sjf']);
  if (dice.chance(20)) options['strictOrder'] = true;
  if (dice.chance(20)) options['queueLimit'] = dice.between(1, 4);
  if (dice.chance(10)) options['placementQueueLimit'] = dice.between(1, 2);
  if (dice.chance(10)) options['kernelQueueLimit'] = dice.between(1, 2);
  if (dice.chance(50)) options['starvationMs'] = dice.of([0, 1_000, 60_000]);
  if (dice.chance(30)) options['maxAttempts'] = dice.between(1, 8);
  if (dice.chance(30)) options['retryAborted'] = false;
  if (dice.chance(50)) options['replyAfter'] = dice.of(['run', 'commit', 'write']);
  if (dice.chance(60)) {
    options['prewarmPool'] = dice.of(['none', 'minimum', 'fixed', 'littles-law']);
    options['prewarmPerHost'] = dice.between(-1, 3);
    options['prewarmMaxPerHost'] = dice.between(-1, 4);
    options['prewarmFixed'] = dice.between(0, 8);
    options['prewarmWindowMs'] = dice.of([1, 60_000, 600_000]);
  }
  if (policy.container === 'session' && dice.chance(40)) {
    options['reclamation'] = dice.of(['adobe', 'colab', 'custom']);
    options['reclaimAfterMs'] = dice.of([1, MINUTE_MS, 10 * MINUTE_MS]);
  }
  options['loop'] = dice.of(['closed', 'open']);
  return options;
}

function randomGpus(dice: Dice): PartialConfig {
  return {
    gpuMemory: dice.of(['kept', 'kept', 'kept', 'reloaded']),
    parking: dice.chance(80),
    parkedMb: dice.of([-1, -1, 0, 3_000]),
    parkedMoves: dice.chance(20),
    pinnedShare: dice.of([0, 0.5, 1]),
    unparkableShare: dice.of([0, 0.5]),
    ownCardWaitMs: dice.of([-1, 0, HOUR_MS]),
    largeStateMb: dice.of([0, 1_000]),
  };
}

function randomLatencies(dice: Dice): PartialConfig {
  if (dice.chance(60)) return {};
  // Everything at once: many events share a millisecond.
  const zero = { coldStartMedianMs: 0, hostStartMeanMs: 0, hostStartSdMs: 0, hostStopMeanMs: 0 };
  const hops = { gatewayMinMs: 0, gatewayMaxMs: 0, prewarmedMinMs: 0, prewarmedMaxMs: 0 };
  return { ...zero, ...hops, hostStopSdMs: 0, stateMedianMb: 0, deviceStartMs: 0 };
}

function randomFaults(dice: Dice): PartialConfig {
  const perDay = () => (dice.chance(40) ? dice.of([5, 50, 400]) : 0);
  const share = () => (dice.chance(40) ? dice.of([0.02, 0.3]) : 0);
  const faults: ScheduledFault[] = [];
  for (let left = dice.between(0, 6); left > 0; left--) faults.push(...scheduledFault(dice));
  return {
    faults,
    hostLossPerDay: perDay(),
    deviceExcludedPerDay: perDay(),
    containerCrashPerDay: perDay(),
    slowStartShare: share(),
    storeFailureShare: share(),
    scaleOutFailureShare: share(),
    containerFailureShare: share(),
    yieldShare: share(),
  };
}

function scheduledFault(dice: Dice): ScheduledFault[] {
  const atMs = dice.between(0, 2 * HOUR_MS);
  const target = dice.between(0, 6);
  const kind = dice.of([
    'host-loss',
    'device-excluded',
    'container-crash',
    'slow-start',
    'store-failure',
    'scale-out-failure',
    'yield-next',
  ] as const);
  const detail = dice.between(0, 3);
  if (kind === 'device-excluded') {
    const back = atMs + dice.between(0, HOUR_MS);
    return [
      { kind, atMs, target, detail },
      { kind: 'device-restored', atMs: back, target, detail },
    ];
  }
  return [{ kind, atMs, target, detail, forMs: dice.between(1, HOUR_MS), factor: 3 }];
}

function randomTrace(dice: Dice, hostTypes: readonly HostType[], config: Config): Trace {
  const builder = new TraceBuilder();
  const sessions = dice.between(1, 8);
  for (let session = 0; session < sessions; session++) {
    // Only types that some host has and all replicas of a kernel find room on.
    const gpuType = dice.chance(70) ? '' : dice.of(hostTypes).gpuType;
    const largest = Math.max(
      ...hostTypes
        .filter((type) => gpuType === '' || type.gpuType === gpuType)
        .filter((type) => type.maxHosts >= config.replicas)
        .map((type) => type.gpus),
    );
    const gpusOf = () => gpuMillis(dice, largest);
    const startMs = dice.between(0, HOUR_MS);
    let at = startMs + dice.between(0, MINUTE_MS);
    const cells: { submitMs: number; durationMs: number; shape: ResourceVector }[] = [];
    const fixed = gpusOf();
    for (let cell = dice.between(0, 6); cell > 0; cell--) {
      const durationMs = dice.of([0, dice.between(1, 90_000), dice.between(1, HOUR_MS)]);
      cells.push({ submitMs: at, durationMs, shape: dice.chance(50) ? fixed : gpusOf() });
      at += durationMs + dice.of([0, dice.between(0, MINUTE_MS), dice.between(0, HOUR_MS)]);
    }
    const endMs = at + dice.of([0, dice.between(0, 10 * MINUTE_MS)]);
    const shape = cells.length === 0 ? gpusOf() : undefined;
    const handle = builder.addSession({
      id: `s${session}`,
      startMs,
      endMs,
      gpuType,
      ...(shape === undefined ? {} : { shape }),
    });
    for (const cell of cells) builder.addCell({ session: handle, ...cell });
  }
  return builder.build({ name: 'random', source: 'drawn from a seed' });
}

function gpuMillis(dice: Dice, largest: number): ResourceVector {
  const needsNone = largest === 0 || dice.chance(8);
  if (needsNone) return resourceVector(dice.between(0, 4_000), dice.between(0, 16_000), 0, 0);
  if (dice.chance(25)) return defaultResourcesForGpus(dice.of([100, 250, 500, 700]));
  return defaultResourcesForGpus(1000 * dice.between(1, largest));
}
