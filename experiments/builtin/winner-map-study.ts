import { OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { modelSizeOptions, SCENARIOS } from '../../sim/scenarios.ts';
import type { Matrix, OptionSet, PolicyEntry } from '../matrix/matrix.ts';
import type { Study } from '../report/study.ts';
import {
  CULLING_POLICY_NAME,
  DEFAULT_SERVER,
  dayTraceEntry,
  EVALUATED_POLICY_NAME,
  heldOutSeeds,
  PLAIN_POLICY_NAME,
} from './one-server-setup.ts';
import { policyEntries, type StudyOptions, studyCommandOf } from './study-workloads.ts';
import { analyzeMapStudy, MAP_MATRIX_NAMES } from './winner-map-findings.ts';

const SEEDS = 8;
const { gpus: SERVER_GPUS, users: USUAL_USERS } = DEFAULT_SERVER;
const USERS_PER_GPU = [2, 5, 8];
const USUAL_SIZES = sizes(DEFAULT_SERVER.modelGb, DEFAULT_SERVER.gpuGb);
const SIZES = [
  sizes(1, 24),
  USUAL_SIZES,
  { ...sizes(5, 16), label: '5 GB models, small GPUs' },
  sizes(30, 48),
];
/**
 * Factors on the run time of GPU cells, and the percentage of time at work in which cells then run.
 */
const BUSY = [
  [1, 13],
  [5, 39],
  [20, 69],
] as const;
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
  ...policyEntries(CULLING_POLICY_NAME),
  { label: `${CULLING_POLICY_NAME}, imports`, policy: CULLING_POLICY_NAME, config: WITH_IMPORTS },
  {
    label: `${CULLING_POLICY_NAME}, 2 min`,
    policy: CULLING_POLICY_NAME,
    config: { reclaimAfterMs: 120_000 },
  },
  {
    label: 'culling, 1 h, imports',
    policy: 'culling',
    config: { ...WITH_IMPORTS, reclaimAfterMs: 3_600_000 },
  },
  ...policyEntries('notebookos', EVALUATED_POLICY_NAME, 'fair', PLAIN_POLICY_NAME),
];

function servers(label: string, hosts: number): OptionSet {
  return { label, config: { hosts, gpusPerHost: SERVER_GPUS, fixed: true } };
}

function sizes(modelGb: number, gpuGb: number): OptionSet {
  return {
    label: `${modelGb} GB models`,
    config: { ...modelSizeOptions(modelGb), gpuSizeMb: 1000 * gpuGb },
  };
}

/** The `map` study: where each policy wins, by users per GPU, model and GPU size, and busy time. */
export function winnerMapStudy(options: StudyOptions = {}): Study {
  if (options.trace !== undefined)
    throw new NbosError(
      'usage',
      'map: this experiment generates its own workloads',
      'Leave --trace out, or give your trace to nbos plan or nbos compare.',
    );
  const usual = {
    options: [USUAL_SIZES],
    seeds: heldOutSeeds(options.seeds ?? SEEDS),
    resample: true,
    cells: 'none',
    reports: ['summary.csv'],
  } as const;
  const row = (users: number, cluster: OptionSet): Matrix => ({
    ...usual,
    name: MAP_MATRIX_NAMES.map,
    traces: BUSY.map(([factor, percent]) =>
      dayTraceEntry(`${percent} % busy`, 'lab', users, factor),
    ),
    policies: policyEntries(
      CULLING_POLICY_NAME,
      'notebookos',
      EVALUATED_POLICY_NAME,
      ...(cluster.config.fixed ? [PLAIN_POLICY_NAME] : []),
    ),
    clusters: [cluster],
    options: SIZES,
  });
  const matrices: Matrix[] = [
    ...USERS_PER_GPU.map((each) => row(each * SERVER_GPUS, servers(`${each} users/GPU`, 1))),
    row(CLOUD_USERS, { label: 'cloud', config: { ...SCENARIOS.cloud, minHosts: 3 } }),
    {
      ...usual,
      name: MAP_MATRIX_NAMES.rivals,
      traces: (['lab', 'class'] as const).map((name) =>
        dayTraceEntry(`${name} of ${USUAL_USERS}`, name, USUAL_USERS),
      ),
      policies: RIVALS,
      clusters: [servers(`one server of ${SERVER_GPUS} GPUs`, 1)],
    },
    {
      ...usual,
      name: MAP_MATRIX_NAMES.servers,
      traces: [dayTraceEntry(`lab of ${SIZED_USERS}`, 'lab', SIZED_USERS)],
      policies: policyEntries(CULLING_POLICY_NAME, EVALUATED_POLICY_NAME, PLAIN_POLICY_NAME),
      clusters: SIZED_SERVERS.map((hosts) => servers(`${hosts} servers`, hosts)),
    },
  ];
  const about = `Users per GPU share one server of ${SERVER_GPUS} GPUs. In the cloud, ${CLOUD_USERS} users rent servers of 8 GPUs.`;
  return {
    name: 'map',
    title: 'Where each policy wins',
    matrices,
    command: studyCommandOf('map', options),
    conclude: async (rows) => analyzeMapStudy(rows, about),
  };
}
