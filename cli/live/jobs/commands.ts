import {
  addCommand,
  booleanOption,
  boundedIntegerOption,
  type CommandParser,
  durationOption,
  type FlagTable,
  numberOption,
  stringOption,
} from '../../arguments.ts';

/** Flags of `nbos run` and of `nbos shell` without a kernel. */
export const JOB_FLAGS: FlagTable = {
  gpus: numberOption(
    'gpus',
    0,
    'GPUs of one host, or a share of one GPU (default: as for a notebook)',
  ),
  'gpu-type': stringOption('type or least size of the GPUs, such as A100, 40GB or "A100 80GB"'),
  cpus: numberOption(
    'cpus',
    0.1,
    "cores to request (default: 1 for a job without GPUs; a job with a quarter of the host's GPUs gets an eighth of its cores, and so on)",
  ),
  memory: stringOption(
    "memory to request, such as 500M or 16G (default: half of the job's proportional share of the host's memory)",
  ),
  time: durationOption('time', 'end the job after this run time, such as 90min or 8h'),
  name: stringOption('a name for nbos jobs and nbos cancel, which the jobs of a sweep can share'),
  env: stringOption(
    'environment variable for the job: NAME=VALUE, or NAME to pass on your own value; repeatable, and stored encrypted',
  ),
  environment: stringOption("name of the environment or Python kernelspec (default: the site's)"),
  cwd: stringOption(
    'working directory, absolute or relative to the workspace (default: the current one)',
  ),
};

const SELECTION: FlagTable = {
  all: booleanOption('all your unfinished jobs, except shells'),
  user: stringOption(
    "for administrators: make --all and job names refer to this user's jobs instead of your own",
  ),
};
const SELECTED: FlagTable = { jobs: { type: 'string', describe: 'ids or names of the jobs' } };

/** Adds the batch job commands `nbos run`, `nbos jobs`, `nbos cancel` and `nbos release`. */
export function addJobCommands(program: CommandParser): void {
  addCommand(
    program,
    'run [notebook..]',
    'run a notebook, or the command after --, as a job with GPUs',
    {
      ...JOB_FLAGS,
      detach: booleanOption("print the job's id and return at once"),
      background: booleanOption('use only idle GPUs, and pause whenever somebody else needs them'),
      retries: boundedIntegerOption(
        'retries',
        [0, 100],
        'how many times to restart the job if its host is lost',
      ),
      output: stringOption(
        "file for the notebook with its outputs; {id} is the job's id (default: the notebook itself, or NAME.{id}.ipynb with parameters)",
      ),
      parameter: stringOption(
        "NAME VALUE of a notebook's parameter, read as a number, True, False, None or text; repeatable",
        { alias: 'p', nargs: 2 },
      ),
      'parameter-raw': stringOption(
        "NAME VALUE of a notebook's parameter, always read as text; repeatable",
        {
          alias: 'r',
          nargs: 2,
        },
      ),
      'parameters-file': stringOption('JSON file with an object of parameters', { alias: 'f' }),
    },
    async (given) => (await import('./actions.ts')).runJob(given),
    { notebook: { type: 'string', describe: 'an .ipynb file' } },
  );
  addCommand(
    program,
    'jobs [job]',
    'list jobs with their states and exit codes',
    {},
    async (given) => (await import('./actions.ts')).listJobs(given),
    {
      job: { type: 'string', describe: 'id of a job to show in full, or name of the jobs to list' },
    },
  );
  addCommand(
    program,
    'cancel [jobs..]',
    'end jobs: SIGTERM first, then SIGKILL',
    SELECTION,
    async (given) => (await import('./actions.ts')).cancelJobs(given),
    SELECTED,
  );
  addCommand(
    program,
    'release [jobs..]',
    'let jobs start that were put on hold when a backup was restored',
    SELECTION,
    async (given) => (await import('./actions.ts')).releaseJobs(given),
    SELECTED,
  );
}
