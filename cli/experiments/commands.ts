import { MAX_JOBS, MAX_SEEDS } from '../../experiments/matrix/limits.ts';
import {
  type Arguments,
  addCommand,
  addGroup,
  amount,
  count,
  duration,
  flag,
  type OptionTable,
  type Program,
  wholeNumber,
  word,
} from '../arguments.ts';
import { RUN_FLAGS } from '../run-flags.ts';
import { TRACE_FLAGS, WINDOW_FLAGS } from '../trace/flags.ts';

type Action =
  | 'comparePolicies'
  | 'validateExperiment'
  | 'showExperiment'
  | 'runOneExperiment'
  | 'reportOn'
  | 'demonstrate';

/** Imports the actions lazily, because they load the simulator and the figure code. */
function run(action: Action): (given: Arguments) => Promise<void> {
  return async (given) => (await import('./actions.ts'))[action](given);
}

const EXPERIMENT: OptionTable = {
  file: {
    type: 'string',
    describe:
      'experiment file (JSON), or sharing, map, scenarios, paper, frontier, models, sensitivity, scale, faults',
    demandOption: true,
  },
};

/** Flags of the built-in experiments. */
const STUDY: OptionTable = {
  trace: word('workload of a built-in experiment, except scale (default: a synthetic one)'),
  seeds: wholeNumber('seeds', [1, MAX_SEEDS], 'seeds of a built-in experiment'),
  scenario: word('scenario of the experiment frontier (default paper)', {
    choices: ['paper', 'cloud'],
  }),
};

/** Flags of `nbos demo --server`. Each of them implies --server. */
const SERVER: OptionTable = {
  server: flag('simulate people on one server, against plain sharing and culling'),
  profile: word(
    'how they work: class-lesson (default); or lab or class, each also with -run-all or -mixed',
  ),
  users: wholeNumber(
    'users',
    [1, 200],
    'people who use the server; half and three quarters as many are tried too (default 24)',
  ),
  gpus: wholeNumber('gpus', [1, 16], 'GPUs of the server (default 4)'),
  'gpu-gb': amount('gpu-gb', 1, 'memory of each GPU, in GB (default 24)'),
  'model-gb': amount('model-gb', 0, 'size of each model, in GB (default 5)'),
  'ram-gb': amount('ram-gb', 1, "the server's own memory, in GB (default 61 for each GPU)"),
  'gpu-load': wholeNumber(
    'gpu-load',
    [1, 100],
    'percent of a GPU that a cell keeps busy (default: drawn from measured trainings)',
  ),
  days: wholeNumber('days', [1, 1000], 'days to simulate (default 15)'),
};

const NAMES: OptionTable = {
  name: {
    type: 'string',
    requiresArg: true,
    describe: 'what figures call a policy, such as notebookos=Ours; may be repeated',
  },
};

/** Adds the commands `nbos compare`, `experiment`, `report`, `fidelity` and `demo`. */
export function addExperimentCommands(program: Program): void {
  addCommand(
    program,
    'compare',
    'compare policies on the same trace and random numbers',
    {
      trace: word('file or folder of the trace', { demandOption: true }),
      policies: word('comma-separated names or paths; the first is the baseline', {
        default: 'reservation,notebookos,batch-fcfs,lcp',
      }),
      seeds: wholeNumber('seeds', [1, MAX_SEEDS], 'number of seeds, counted up from --seed', {
        default: '1',
      }),
      resample: flag('resample the sessions for each seed, for intervals over workloads'),
      ...RUN_FLAGS,
      jobs: wholeNumber(
        'jobs',
        [0, MAX_JOBS],
        'worker processes at once; 0: all runs in this one (default: one for each core, as memory allows)',
      ),
      out: word('folder of results: CSV files, report.html and a folder for each run'),
      replace: flag('overwrite earlier results in that folder'),
      events: flag('write events.csv too'),
      brief: flag('print only the main measures and one finding'),
      ...NAMES,
      ...WINDOW_FLAGS,
      ...TRACE_FLAGS,
    },
    run('comparePolicies'),
  );
  addExperimentGroup(program);
  addCommand(
    program,
    'report <folder>',
    'draw figures and report.html from a run, a comparison or an experiment',
    {
      pdf: flag('write each figure as PDF too'),
      width: word('width of the PDF figures, in pt, in, cm or mm', { default: '3.33in' }),
      font: word('TrueType or OpenType file to embed in the PDF figures (default: Arimo)'),
    },
    run('reportOn'),
    { folder: { type: 'string', describe: 'folder of results', demandOption: true } },
  );
  addCommand(
    program,
    'fidelity <folder>',
    'repeat a recorded live run in the simulator and show how far its measures are off',
    {
      seeds: wholeNumber('seeds', [1, MAX_SEEDS], 'number of simulations, each with its own seed', {
        default: '15',
      }),
    },
    async (given) => (await import('./fidelity.ts')).compareWithLive(given),
    { folder: { type: 'string', describe: 'run folder of nbos replay', demandOption: true } },
  );
  addCommand(
    program,
    'demo',
    "compare six policies on a day of the paper's cluster, or with --server on one server (npm start)",
    {
      seed: count('seed', 0, 'random seed of the workload and the simulation', { default: '1' }),
      out: word('folder of results, replaced (default results/demo, or results/server)'),
      all: flag('print every measure, as `compare` does'),
      ...SERVER,
    },
    async (given) =>
      Object.keys(SERVER).some((name) => given[name] !== undefined && given[name] !== false)
        ? (await import('./server-demo.ts')).demonstrateServer(given)
        : run('demonstrate')(given),
  );
}

function addExperimentGroup(program: Program): void {
  addGroup(program, 'experiment', 'validate, show or run a matrix of runs', (group) => {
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
      "list an experiment's runs, their keys and existing results",
      { ...STUDY, out: word('folder of results to look into') },
      run('showExperiment'),
      EXPERIMENT,
    );
    return addCommand(
      group,
      'run <file>',
      'perform the missing runs, then write CSV, figures and report.html',
      {
        ...STUDY,
        out: word('folder of results (default results/NAME), shared by shards'),
        jobs: wholeNumber(
          'jobs',
          [1, MAX_JOBS],
          'worker processes at once; by default one per core, as memory allows',
        ),
        resume: flag(
          'fail unless --out holds this experiment, unchanged; finished runs are reused even without this flag',
        ),
        shard: word('i/n: do the i-th of n parts; auto: as Slurm or Kubernetes says'),
        only: word('the one run with this key'),
        timeout: duration('timeout', 'longest time of one run, such as 1h'),
        ...NAMES,
      },
      run('runOneExperiment'),
      EXPERIMENT,
    );
  });
}
