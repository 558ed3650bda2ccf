import { OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { modelsOf, SCENARIOS } from '../../sim/scenarios.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import type { Matrix, OptionSet, PolicyEntry, TraceEntry } from '../matrix/matrix.ts';
import type { Study } from '../report/study.ts';
import { BASELINE, concludeMap, OURS, PART } from './map-findings.ts';
import { commandOf, policies, type StudyOptions, seedsUpTo } from './workloads.ts';

const SEEDS = 8;
/** The study's seeds start above this number. Never tune a policy on them. */
const HELD_OUT_SEEDS = 12_000;
const SERVER_GPUS = 4;
const USERS_PER_GPU = [2, 5, 8];
const MODELS_GB = [1, 5, 30];
/** Factors on the run time of GPU cells, and the percentage of time at work in which cells then run. */
const BUSY = [
  [1, 13],
  [5, 39],
  [20, 69],
] as const;
const USUAL_USERS = 5 * SERVER_GPUS;
const USUAL_GB = 5;
const CLOUD_USERS = 120;
const SIZED_USERS = 60;
const SIZED_SERVERS = [2, 3, 4, 5, 6, 7, 8, 9, 10];

/** A restarted kernel imports its libraries, for as long as a rebuilt process of ours does. */
const WITH_IMPORTS: PartialConfig = {
  prewarmedMinMs: OPTIONS.prewarmedMinMs.default + OPTIONS.rebuildMs.default,
  prewarmedMaxMs: OPTIONS.prewarmedMaxMs.default + OPTIONS.rebuildMs.default,
  coldStartMedianMs: OPTIONS.coldStartMedianMs.default + OPTIONS.rebuildMs.default,
};

const RIVALS: readonly PolicyEntry[] = [
  ...policies(BASELINE),
  { label: `${BASELINE}, imports`, policy: BASELINE, config: WITH_IMPORTS },
  { label: `${BASELINE}, 2 min`, policy: BASELINE, config: { reclaimAfterMs: 120_000 } },
  {
    label: 'culling, 1 h, imports',
    policy: 'culling',
    config: { ...WITH_IMPORTS, reclaimAfterMs: 3_600_000 },
  },
  ...policies('notebookos', OURS),
];

function day(label: string, profile: PeopleName, users: number, runFactor = 1): TraceEntry {
  return { label, spec: { synthesize: { profile, sessions: users, hours: 24, runFactor } } };
}

function servers(label: string, hosts: number): OptionSet {
  return { label, config: { hosts, gpusPerHost: SERVER_GPUS, fixed: true } };
}

function models(gb: number): OptionSet {
  return { label: `${gb} GB models`, config: modelsOf(gb) };
}

/** The `map` study: where each policy wins, by users per GPU, model size and busy time. */
export function mapStudy(options: StudyOptions = {}): Study {
  if (options.trace !== undefined)
    throw new NbosError(
      'usage',
      'map: this experiment generates its own workloads',
      'Leave --trace out, or give your trace to nbos plan or nbos compare.',
    );
  const usual = {
    options: [models(USUAL_GB)],
    seeds: seedsUpTo(options.seeds ?? SEEDS).map((seed) => HELD_OUT_SEEDS + seed),
    resample: true,
    cells: 'none',
    reports: ['summary.csv'],
  } as const;
  const row = (users: number, cluster: OptionSet): Matrix => ({
    ...usual,
    name: PART.map,
    traces: BUSY.map(([factor, percent]) => day(`${percent} % busy`, 'lab', users, factor)),
    policies: policies(BASELINE, 'notebookos', OURS),
    clusters: [cluster],
    options: MODELS_GB.map(models),
  });
  const matrices: Matrix[] = [
    ...USERS_PER_GPU.map((each) => row(each * SERVER_GPUS, servers(`${each} users/GPU`, 1))),
    row(CLOUD_USERS, { label: 'cloud', config: { ...SCENARIOS.cloud, minHosts: 3 } }),
    {
      ...usual,
      name: PART.rivals,
      traces: (['lab', 'class'] as const).map((name) =>
        day(`${name} of ${USUAL_USERS}`, name, USUAL_USERS),
      ),
      policies: RIVALS,
      clusters: [servers(`one server of ${SERVER_GPUS} GPUs`, 1)],
    },
    {
      ...usual,
      name: PART.servers,
      traces: [day(`lab of ${SIZED_USERS}`, 'lab', SIZED_USERS)],
      policies: policies(BASELINE, OURS),
      clusters: SIZED_SERVERS.map((hosts) => servers(`${hosts} servers`, hosts)),
    },
  ];
  const about = `Users per GPU share one server of ${SERVER_GPUS} GPUs. In the cloud, ${CLOUD_USERS} users rent servers of 8 GPUs.`;
  return {
    name: 'map',
    title: 'Where each policy wins',
    matrices,
    command: commandOf('map', options),
    conclude: async (rows) => concludeMap(rows, about),
  };
}
