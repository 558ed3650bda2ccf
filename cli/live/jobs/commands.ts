import {
  addCommand,
  amount,
  duration,
  flag,
  type OptionTable,
  type Program,
  wholeNumber,
  word,
} from '../../arguments.ts';

/** Flags of `nbos run` and of `nbos shell` without a kernel. */
export const JOB_FLAGS: OptionTable = {
  gpus: amount('gpus', 0, 'GPUs of one host, or a share of one GPU (default: as for a notebook)'),
  'gpu-type': word('type or least size of those GPUs, such as A100, 40GB or "A100 80GB"'),
  cpus: amount(
    'cpus',
    0.1,
    "cores to request (default: 1, or half of its GPUs' share of the host)",
  ),
  memory: word('memory to request, such as 500M or 16G (default: half of its share of the host)'),
  time: duration('time', 'end the job after this run time, such as 90min or 8h'),
  name: word('a name for nbos jobs and nbos cancel, which the jobs of a sweep can share'),
  env: word('NAME=VALUE, or NAME for its value here; repeatable, and stored encrypted'),
  environment: word("name of the environment or Python kernelspec (default: the site's)"),
  cwd: word('working directory, absolute or relative to the workspace (default: the current one)'),
};

const SELECTION: OptionTable = {
  all: flag('all your unfinished jobs, except shells'),
  user: word("with --all or a name: this user's jobs instead of yours (administrators)"),
};
const SELECTED: OptionTable = { jobs: { type: 'string', describe: 'ids or names of the jobs' } };

/** Adds the batch job commands `nbos run`, `nbos jobs`, `nbos cancel` and `nbos release`. */
export function addJobCommands(program: Program): void {
  addCommand(
    program,
    'run [notebook..]',
    'run a notebook, or the command after --, as a job with GPUs',
    {
      ...JOB_FLAGS,
      detach: flag("print the job's id and return at once"),
      background: flag('use only idle GPUs, and pause whenever somebody else needs them'),
      retries: wholeNumber('retries', [0, 100], 'how often to start again if the host is lost'),
      output: word(
        "file for the notebook with its outputs; {id} is the job's id (default: the notebook itself, or NAME.{id}.ipynb with parameters)",
      ),
      parameter: word(
        'NAME VALUE for a notebook: a number, True, False, None or text; repeatable',
        { alias: 'p', nargs: 2 },
      ),
      'parameter-raw': word('NAME VALUE for a notebook, always as text; repeatable', {
        alias: 'r',
        nargs: 2,
      }),
      'parameters-file': word('JSON file with an object of parameters', { alias: 'f' }),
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
    'let jobs run that are held after a restore from a backup',
    SELECTION,
    async (given) => (await import('./actions.ts')).releaseJobs(given),
    SELECTED,
  );
}
