import { NbosError } from '../../core/errors.ts';
import { JOB_FORMATS, type JobFormatName } from './jobs/known-formats.ts';

const OTHER_FORMATS = [
  'native',
  'run',
  'template',
  'raw',
  'columns',
  'kubernetes',
  'jupyterhub',
  'recorder',
  'notebooks',
  'dcgm',
  'pbs',
] as const;
/** The name of a file format that `loadTrace` can import. */
export type TraceFormat = (typeof OTHER_FORMATS)[number] | JobFormatName;
export const TRACE_FORMATS: readonly TraceFormat[] = [
  ...OTHER_FORMATS,
  ...(Object.keys(JOB_FORMATS) as JobFormatName[]),
];

interface Described {
  /** the import option's command-line flag, without the leading dashes */
  readonly flag: string;
  readonly unit?: string;
  /** help text that names the trace formats to which the option applies; absent if all */
  readonly of?: string;
  readonly meaning: string;
}
export interface NumberImportOption extends Described {
  readonly type: 'integer' | 'number';
  readonly default: number;
  readonly min: number;
  readonly max: number;
}
export interface BooleanImportOption extends Described {
  readonly type: 'boolean';
  readonly default: boolean;
}
export interface ChoiceImportOption extends Described {
  readonly type: 'choice';
  readonly default: string;
  readonly choices: readonly string[];
}
export interface TextImportOption extends Described {
  readonly type: 'text';
  readonly default: string;
}
/** The definition of one trace import option: its flag, type, default and help text. */
export type ImportOption =
  NumberImportOption | BooleanImportOption | ChoiceImportOption | TextImportOption;

const YEAR_MS = 31_536_000_000;

/** Every option of the importers; the command line makes its flags and its help from this table. */
export const IMPORT_OPTIONS = {
  columns: {
    flag: 'columns',
    type: 'text',
    default: '',
    of: 'any table of jobs',
    meaning:
      'which column holds each field, such as submit=submit_time,duration=runtime:s,gpus=gpu_num',
  },
  sessions: {
    flag: 'sessions',
    type: 'choice',
    default: 'auto',
    choices: ['auto', 'jobs', 'users', 'gaps'],
    of: 'tables of jobs',
    meaning:
      'how jobs are grouped into notebook sessions: `jobs` makes one session per job, `users` one per user, `gaps` one per series of consecutive jobs, and `auto` guesses from the table',
  },
  partitions: {
    flag: 'partitions',
    type: 'boolean',
    default: false,
    of: 'tables of jobs',
    meaning:
      'run each job only on the hosts of its partition or virtual cluster; each entry of the option hostTypes lists its `partitions`',
  },
  estimates: {
    flag: 'estimates',
    type: 'choice',
    default: 'exact',
    choices: ['exact', 'limits'],
    of: 'tables of jobs',
    meaning:
      "the run times that backfilling expects, either the true ones or the jobs' time limits",
  },
  badRows: {
    flag: 'bad-rows',
    type: 'choice',
    default: 'error',
    choices: ['error', 'drop'],
    meaning:
      'whether unreadable rows and work that cannot be imported stop the import, or are dropped',
  },
  timeUnit: {
    flag: 'time-unit',
    type: 'choice',
    default: 'auto',
    choices: ['auto', 'ns', 'us', 'ms', 's', 'min', 'h', 'd', 'seconds', 'minutes'],
    of: 'tables of jobs',
    meaning: 'unit of the times whose columns do not name one; auto detects it from their values',
  },
  jsonList: {
    flag: 'json-list',
    type: 'text',
    default: '',
    of: 'JSON',
    meaning: 'dotted path of the list of jobs inside an object; by default the longest list',
  },
  gpuTres: {
    flag: 'gpu-tres',
    type: 'text',
    default: '',
    of: 'logs of Slurm, PBS and Kubernetes, and for --gpu-metrics',
    meaning:
      "which of a log's resources count as GPUs; for example, gres/shard=1/8 counts a shard as an eighth of a GPU. With --format slurm-db, give --gpu-tres a numeric resource id, such as 1001",
  },
  gpuMetrics: {
    flag: 'gpu-metrics',
    type: 'text',
    default: '',
    of: 'logs of JupyterHub, Slurm and Kubernetes',
    meaning: "path of Prometheus' answer to a range query for DCGM_FI_DEV_GPU_UTIL",
  },
  serverGpus: {
    flag: 'server-gpus',
    type: 'integer',
    default: 1,
    min: 1,
    max: 1_000,
    of: '--format jupyterhub without --gpu-metrics',
    meaning: "number of GPUs of each user's Jupyter server",
  },
  busyShare: {
    flag: 'busy-share',
    type: 'number',
    default: 0.25,
    min: 0,
    max: 1,
    of: '--format jupyterhub without --gpu-metrics',
    meaning:
      "share of each Jupyter server's time in which cells are assumed to run; the default, 0.25, is the median of a published notebook trace, AdobeTrace",
  },
  gpuNotebooks: {
    flag: 'gpu-notebooks',
    type: 'choice',
    default: 'auto',
    choices: ['auto', 'all'],
    of: '--format notebooks',
    meaning:
      'which notebooks use a GPU; auto leaves out those whose settings and code show no sign of one',
  },
  startPadMs: {
    flag: 'start-pad',
    type: 'integer',
    unit: 'ms',
    default: 120_000,
    min: 0,
    max: YEAR_MS,
    of: '--format run or notebooks, --sessions users or gaps, --split-gap and --split-on-gpu-change',
    meaning: 'how long a session is open before its first cell, if the input does not say',
  },
  endPadMs: {
    flag: 'end-pad',
    type: 'integer',
    unit: 'ms',
    default: 0,
    min: 0,
    max: YEAR_MS,
    of: '--format run or notebooks, --sessions users or gaps, --split-gap and --split-on-gpu-change',
    meaning: 'how long a session stays open after its last cell, if the input does not say',
  },
  splitGapHours: {
    flag: 'split-gap',
    type: 'number',
    default: 0,
    min: 0,
    max: 1e6,
    meaning:
      'split a session at every pause longer than this many hours. Without --split-gap, or with 0, only sessions imported from notebook files are split, at pauses over 8 hours',
  },
  splitOnGpuChange: {
    flag: 'split-on-gpu-change',
    type: 'boolean',
    default: false,
    meaning: 'cut sessions where a cell asks for another number of GPUs than the one before',
  },
  arrivalRate: {
    flag: 'arrival-rate',
    type: 'number',
    default: 1,
    min: 0.001,
    max: 1_000,
    meaning: 'let jobs or sessions arrive this many times as fast, with the same run times',
  },
  seed: {
    flag: 'import-seed',
    type: 'integer',
    default: 1,
    min: 0,
    max: 0x7fffffff,
    meaning:
      'random seed of the import; it chooses the sessions of --sample, the cells estimated from a JupyterHub log, and the seconds added to times given in whole minutes',
  },
  oversize: {
    flag: 'oversize',
    type: 'choice',
    default: 'error',
    choices: ['error', 'drop', 'clip', 'spread'],
    meaning:
      'what to do with a cell larger than any host (drop: omit it; clip: shrink it; spread: run it on several hosts, or omit it if the policy cannot; error: fail, unless the policy can run it on several hosts)',
  },
  sample: {
    flag: 'sample',
    type: 'boolean',
    default: false,
    of: '--format template',
    meaning:
      "keep only a random sample of the sessions, whose size is set by the trace's field sessions_sample_percentage",
  },
  rawIntervalS: {
    flag: 'raw-interval',
    type: 'number',
    unit: 's',
    default: 0,
    min: 0,
    max: 86_400,
    of: '--format raw',
    meaning: 'time between the utilisation samples in the input (0: detect the most common step)',
  },
  rawThresholdPct: {
    flag: 'raw-threshold',
    type: 'number',
    unit: '%',
    default: 0,
    min: 0,
    max: 100,
    of: '--format raw or --gpu-metrics',
    meaning: 'utilisation above which a GPU counts as running a cell',
  },
  rawBridgeSamples: {
    flag: 'raw-bridge',
    type: 'integer',
    default: 2,
    min: 0,
    max: 1_000,
    of: '--format raw or --gpu-metrics',
    meaning: 'longest run of idle GPU samples that still counts as part of one cell',
  },
  rawGpuMissing: {
    flag: 'raw-gpu-missing',
    type: 'integer',
    default: 3,
    min: 1,
    max: 100_000,
    of: '--format raw',
    meaning:
      'a session ends when this many GPU samples in a row are missing, and the limit --raw-cpu-missing is also reached',
  },
  rawCpuMissing: {
    flag: 'raw-cpu-missing',
    type: 'integer',
    default: 10,
    min: 1,
    max: 100_000,
    of: '--format raw',
    meaning:
      'a session ends when this many CPU samples in a row are missing, and the limit --raw-gpu-missing is also reached',
  },
  nodes: {
    flag: 'nodes',
    type: 'text',
    default: '',
    of: '--format openb',
    meaning: "file that lists the cluster's nodes, which become the simulated host types",
  },
} as const satisfies Record<string, ImportOption>;

export type ImportOptionName = keyof typeof IMPORT_OPTIONS;

type ValueOf<O> = O extends { choices: readonly (infer C)[] }
  ? C
  : O extends { type: 'integer' | 'number' }
    ? number
    : O extends { type: 'boolean' }
      ? boolean
      : string;

/** The values of all trace import options. IMPORT_OPTIONS defines and explains each one. */
export type ImportOptions = {
  readonly [K in ImportOptionName]: ValueOf<(typeof IMPORT_OPTIONS)[K]>;
};

/**
 * Validates the given trace import options, and fills in defaults for the others.
 * @throws NbosError config-bad-value naming the flag and what it takes
 */
export function resolveImportOptions(given: Partial<ImportOptions>): ImportOptions {
  const resolved: Record<string, unknown> = {};
  for (const name of Object.keys(IMPORT_OPTIONS) as ImportOptionName[]) {
    const option: ImportOption = IMPORT_OPTIONS[name];
    const value = given[name] ?? option.default;
    const expected = expectation(option);
    if (!isLegal(option, value))
      throw new NbosError(
        'config-bad-value',
        `--${option.flag} is ${JSON.stringify(value)}; expected ${expected}`,
        `It means: ${option.meaning}.`,
      );
    resolved[name] = value;
  }
  return resolved as unknown as ImportOptions;
}

function isLegal(option: ImportOption, value: unknown): boolean {
  switch (option.type) {
    case 'integer':
    case 'number':
      return (
        typeof value === 'number' &&
        value >= option.min &&
        value <= option.max &&
        (option.type === 'number' || Number.isInteger(value))
      );
    case 'boolean':
      return typeof value === 'boolean';
    case 'choice':
      return option.choices.includes(value as string);
    case 'text':
      return typeof value === 'string';
  }
}

function expectation(option: ImportOption): string {
  switch (option.type) {
    case 'integer':
    case 'number':
      return `${option.type === 'integer' ? 'a whole number' : 'a number'} from ${option.min} to ${option.max}`;
    case 'boolean':
      return 'true or false';
    case 'choice':
      return option.choices.join(', ');
    case 'text':
      return 'a text';
  }
}
