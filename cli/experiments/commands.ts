import { MAX_SEEDS, MAX_WORKER_PROCESSES } from '../../experiments/matrix/size-limits.ts';
import {
  addCommand,
  addCommandGroup,
  booleanOption,
  boundedIntegerOption,
  type CommandParser,
  durationOption,
  type FlagTable,
  integerOption,
  numberOption,
  type ParsedArguments,
  stringOption,
} from '../arguments.ts';
import { SIMULATION_FLAGS } from '../simulation-flags.ts';
import { TRACE_FLAGS, TRACE_SAMPLING_FLAGS } from '../trace/flags.ts';

type Action =
  | 'runCompareCommand'
  | 'validateExperiment'
  | 'showExperiment'
  | 'runExperimentCommand'
  | 'runReportCommand'
  | 'runDemoCommand';

/** Imports the actions lazily, because they load the simulator and the figure code. */
function run(action: Action): (given: ParsedArguments) => Promise<void> {
  return async (given) => (await import('./actions.ts'))[action](given);
}

const EXPERIMENT: FlagTable = {
  file: {
    type: 'string',
    describe:
      'JSON file, or a built-in experiment: sharing, map, scenarios, paper, frontier, models, sensitivity, scale, faults',
    demandOption: true,
  },
};

/** Flags of the built-in experiments. */
const STUDY: FlagTable = {
  trace: stringOption('trace for a built-in experiment other than `scale` (default: synthetic)'),
  seeds: boundedIntegerOption(
    'seeds',
    [1, MAX_SEEDS],
    'number of random seeds for a built-in experiment',
  ),
  scenario: stringOption('scenario of the experiment frontier (default paper)', {
    choices: ['paper', 'cloud'],
  }),
};

/** Flags of `nbos demo --server`. Each of them implies --server. */
const SERVER: FlagTable = {
  server: booleanOption(
    'simulate one server, and compare with unmanaged GPU sharing and with shutting idle kernels down',
  ),
  profile: stringOption(
    'workload for --server: class-lesson (default), lab or class; the last two may end in -run-all or -mixed',
  ),
  users: boundedIntegerOption(
    'users',
    [1, 200],
    "number of the server's users; the demo also simulates 50 % and 75 % of this number (default 24)",
  ),
  gpus: boundedIntegerOption('gpus', [1, 16], 'GPUs of the server (default 4)'),
  'gpu-gb': numberOption('gpu-gb', 1, 'memory of each GPU, in GB (default 24)'),
  'model-gb': numberOption('model-gb', 0, 'size of each model, in GB (default 5)'),
  'ram-gb': numberOption('ram-gb', 1, "the server's own memory, in GB (default 61 for each GPU)"),
  'gpu-load': boundedIntegerOption(
    'gpu-load',
    [1, 100],
    'percent of a GPU that a cell keeps busy (default: drawn from measured trainings)',
  ),
  days: boundedIntegerOption('days', [1, 1000], 'days to simulate (default 15)'),
};

const NAMES: FlagTable = {
  name: {
    type: 'string',
    requiresArg: true,
    describe: 'what figures call a policy, such as notebookos=Ours; may be repeated',
  },
};

/** Adds the commands `nbos compare`, `experiment`, `report`, `fidelity` and `demo`. */
export function addExperimentCommands(program: CommandParser): void {
  addCommand(
    program,
    'compare',
    'compare policies on the same trace and random numbers',
    {
      trace: stringOption('file or folder of the trace', { demandOption: true }),
      policies: stringOption('comma-separated names or paths; the first is the baseline', {
        default: 'reservation,notebookos,batch-fcfs,lcp',
      }),
      seeds: boundedIntegerOption(
        'seeds',
        [1, MAX_SEEDS],
        'number of seeds, counted up from --seed',
        {
          default: '1',
        },
      ),
      resample: booleanOption(
        "draw a new sample of the trace's sessions for each seed, so that the confidence intervals include variation in the workload",
      ),
      ...SIMULATION_FLAGS,
      jobs: boundedIntegerOption(
        'jobs',
        [0, MAX_WORKER_PROCESSES],
        'number of worker processes; 0: simulate all runs in the main process (default: one for each core, as memory allows)',
      ),
      out: stringOption('folder of results: CSV files, report.html and a folder for each run'),
      replace: booleanOption('overwrite earlier results in the --out folder'),
      events: booleanOption('write events.csv too'),
      brief: booleanOption('print only the main measures and one conclusion'),
      ...NAMES,
      ...TRACE_SAMPLING_FLAGS,
      ...TRACE_FLAGS,
    },
    run('runCompareCommand'),
  );
  addExperimentGroup(program);
  addCommand(
    program,
    'report <folder>',
    'draw figures and report.html from a run, a comparison or an experiment',
    {
      pdf: booleanOption('write a PDF file of each figure, besides the usual files'),
      width: stringOption('width of the PDF figures, in pt, in, cm or mm', { default: '3.33in' }),
      font: stringOption('TrueType or OpenType file to embed in the PDF figures (default: Arimo)'),
    },
    run('runReportCommand'),
    { folder: { type: 'string', describe: 'folder of results', demandOption: true } },
  );
  addCommand(
    program,
    'fidelity <folder>',
    'simulate a recorded live run, and show how far the simulated results are from the real ones',
    {
      seeds: boundedIntegerOption(
        'seeds',
        [1, MAX_SEEDS],
        'number of simulations, each with its own seed',
        {
          default: '15',
        },
      ),
    },
    async (given) => (await import('./fidelity.ts')).compareWithLive(given),
    { folder: { type: 'string', describe: 'run folder of nbos replay', demandOption: true } },
  );
  addCommand(
    program,
    'demo',
    'compare six policies on one simulated day of the cluster in the NotebookOS paper; with --server, simulate a single GPU server instead, as `npm start` does',
    {
      seed: integerOption('seed', 0, 'random seed of the workload and the simulation', {
        default: '1',
      }),
      out: stringOption(
        'output folder; earlier results in it are overwritten (default results/demo; with --server, results/server)',
      ),
      all: booleanOption('print every measure, as `nbos compare` does'),
      ...SERVER,
    },
    async (given) =>
      Object.keys(SERVER).some((name) => given[name] !== undefined && given[name] !== false)
        ? (await import('./server-demo.ts')).runServerDemo(given)
        : run('runDemoCommand')(given),
  );
}

function addExperimentGroup(program: CommandParser): void {
  addCommandGroup(program, 'experiment', 'validate, show or run a matrix of runs', (group) => {
    addCommand(
      group,
      'validate <file>',
      'check an experiment without running it',
      STUDY,
      run('validateExperiment'),
      EXPERIMENT,
    );
    addCommand(
      group,
      'show <file>',
      "list an experiment's runs, showing each run's key (a hash that identifies it) and any existing results",
      { ...STUDY, out: stringOption('folder in which to look for existing results') },
      run('showExperiment'),
      EXPERIMENT,
    );
    return addCommand(
      group,
      'run <file>',
      "simulate an experiment's runs that have no results yet, then write CSV files, figures and report.html",
      {
        ...STUDY,
        out: stringOption('folder of results (default results/NAME), shared by shards'),
        jobs: boundedIntegerOption(
          'jobs',
          [1, MAX_WORKER_PROCESSES],
          'worker processes at once; by default one per core, as memory allows',
        ),
        resume: booleanOption(
          'fail unless the --out folder already holds this experiment, unchanged; the flag only adds this check, since finished runs are always reused',
        ),
        shard: stringOption(
          'i/n: run only the i-th of n parts of the experiment; auto: take i and n from Slurm or Kubernetes',
        ),
        only: stringOption(
          'simulate only the run with this key, as listed by nbos experiment show',
        ),
        timeout: durationOption(
          'timeout',
          'limit on the real time that one run may take, such as 1h',
        ),
        ...NAMES,
      },
      run('runExperimentCommand'),
      EXPERIMENT,
    );
  });
}
