import {
  addCommand,
  amount,
  flag,
  type OptionTable,
  type Program,
  wholeNumber,
  word,
} from '../../arguments.ts';

/** Flags of `nbos run` and of `nbos shell` without a kernel. */
export const JOB_FLAGS: OptionTable = {
  gpus: amount('gpus', 0, 'GPUs of one host, or a share of one GPU (default: as for a notebook)'),
  environment: word("name of the environment or Python kernelspec (default: the site's)"),
  cwd: word('working directory, absolute or relative to the workspace (default: the current one)'),
};

/** Adds the batch job commands `nbos run`, `nbos jobs` and `nbos cancel`. */
export function addJobCommands(program: Program): void {
  addCommand(
    program,
    'run [notebook..]',
    'run a notebook, or the command after --, as a job with GPUs',
    {
      ...JOB_FLAGS,
      detach: flag("print the job's id and return at once"),
      background: flag('use only idle GPUs, and give way to others (needs the policy fair)'),
      retries: wholeNumber('retries', [0, 100], 'how often to start again if the host is lost'),
      output: word('file for the notebook with its outputs (default: the notebook itself)'),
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
    { job: { type: 'string', describe: 'id of the one job to show' } },
  );
  addCommand(
    program,
    'cancel <jobs..>',
    'end jobs: SIGTERM first, then SIGKILL',
    {},
    async (given) => (await import('./actions.ts')).cancelJobs(given),
    { jobs: { type: 'string', describe: 'ids of the jobs' } },
  );
}
