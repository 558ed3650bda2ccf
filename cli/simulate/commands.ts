import { NbosError } from '../../core/errors.ts';
import { MAX_SEEDS } from '../../experiments/matrix/size-limits.ts';
import {
  addCommand,
  addCommandGroup,
  booleanOption,
  boundedIntegerOption,
  type CommandParser,
  durationOption,
  integerOption,
  isFlagSet,
  type ParsedArguments,
  portOption,
  stringOption,
} from '../arguments.ts';
import { SIMULATION_FLAGS } from '../simulation-flags.ts';
import { TRACE_FLAGS, TRACE_SAMPLING_FLAGS } from '../trace/flags.ts';

type Action = 'runSimulateCommand' | 'runExplainCommand' | 'listPolicies' | 'showConfig';

/** Imports the actions lazily, because they load the simulator. */
function run(action: Action): (given: ParsedArguments) => Promise<void> {
  return async (given) => (await import('./actions.ts'))[action](given);
}

/** Adds the commands `nbos simulate`, `explain`, `view`, `plan`, `step`, `policy` and `config`. */
export function addSimulationCommands(program: CommandParser): void {
  addCommand(
    program,
    'simulate',
    'replay a trace on a simulated cluster under one policy',
    {
      trace: stringOption('file or folder of the trace', { demandOption: true }),
      policy: stringOption('name of a policy, or the path of a .ts or .js file', {
        default: 'notebookos',
      }),
      ...SIMULATION_FLAGS,
      check: booleanOption('check the scheduler invariants after every step'),
      out: stringOption('output folder for the run, with a CSV for each report'),
      replace: booleanOption('overwrite a finished run in the --out folder'),
      events: booleanOption('write events.csv too'),
      ...TRACE_SAMPLING_FLAGS,
      ...TRACE_FLAGS,
    },
    run('runSimulateCommand'),
  );
  addCommand(
    program,
    'explain <run>',
    'explain why a cell waits in a live notebook, or waited in a finished run',
    {
      session: stringOption("id of the cell's session in a finished run"),
      cell: integerOption(
        'cell',
        0,
        'number of the cell: counted from 0 in a finished run, or as shown in a live notebook',
      ),
      trace: stringOption('new path of the trace, if it has moved'),
    },
    run('runExplainCommand'),
    {
      run: {
        type: 'string',
        describe:
          "folder of a finished run, or a notebook's path or kernel id on the running system",
        demandOption: true,
      },
    },
  );
  addCommand(
    program,
    'view <run>',
    'show a simulated or recorded run in a browser: its timeline and what-if comparisons',
    {
      port: portOption(0, 'port of the page on this machine (default: any free one)'),
      trace: stringOption('new path of the trace, if it has moved'),
    },
    async (given) => (await import('./view/actions.ts')).viewRun(given),
    { run: { type: 'string', describe: 'folder of a finished run', demandOption: true } },
  );
  addPlan(program);
  addStep(program);
  addCommandGroup(program, 'policy', 'list the policies, or check a file of your own', (group) => {
    addCommand(
      group,
      'list',
      'list the scheduling policies, and the rules for choosing a host (placements)',
      {},
      run('listPolicies'),
    );
    return addCommand(
      group,
      'check <file>',
      'test a policy file with the checks that the built-in policies pass',
      // The default of 10 s is generous: built-in policies need about 0.1 s per check.
      { timeout: durationOption('timeout', 'CPU time limit for each check', { default: '10s' }) },
      async (given) => (await import('./check-policy.ts')).checkPolicyFile(given),
      {
        file: {
          type: 'string',
          describe: "a policy's .ts or .js file, or the name of a built-in policy",
          demandOption: true,
        },
      },
    );
  });
  addCommand(
    program,
    'config',
    'list options with their units, defaults, legal values, sources and meanings',
    {
      defaults: booleanOption('show the default values; the same as giving no flag'),
      all: booleanOption('also list the internal options, as --json does'),
      effective: booleanOption(
        'show the values in force on the running gateway, and their origins',
      ),
    },
    async (given) =>
      isFlagSet(given, 'effective')
        ? (await import('../live/inspect/config-actions.ts')).showEffectiveConfig(given)
        : run('showConfig')(given),
  );
}

function addStep(program: CommandParser): void {
  const { reports: _, ...runFlags } = SIMULATION_FLAGS;
  addCommand(
    program,
    'step',
    'simulate while another program places, orders or preempts cells, over standard input and output',
    {
      trace: stringOption('file or folder of the trace', { demandOption: true }),
      policy: stringOption(
        'name or file of the policy that makes all decisions that your program leaves to it; with --policy shared, your program chooses GPUs instead of hosts',
        { default: 'batch-fcfs' },
      ),
      ...runFlags,
      out: stringOption("output folder for the run, with its CSV files and your program's answers"),
      ...TRACE_SAMPLING_FLAGS,
      ...TRACE_FLAGS,
    },
    async (given) => (await import('./step-command.ts')).runStepCommand(given),
  );
}

const SITE_FLAGS = {
  trace: stringOption(
    "a cluster's log or a folder of notebooks; writes a one-page report on the servers that this workload needs",
  ),
  out: stringOption('with --trace: folder for report.html and plan.json'),
  replace: booleanOption('overwrite an earlier report in the --out folder'),
  ...TRACE_FLAGS,
};

async function plan(given: ParsedArguments): Promise<void> {
  const hasTrace = given['trace'] !== undefined;
  const foreign = hasTrace ? ['from', 'users', 'wait'] : Object.keys(SITE_FLAGS);
  const stray = foreign.find((name) => given[name] !== undefined && given[name] !== 'auto');
  if (stray !== undefined) {
    const message = `--${stray} has no meaning ${hasTrace ? 'with' : 'without'} --trace`;
    throw new NbosError('usage', message, hasTrace ? 'Leave one out.' : 'Add --trace FILE.');
  }
  if (hasTrace) return (await import('./plan-site.ts')).planCapacityFromSiteLogs(given);
  if (isFlagSet(given, 'users')) return (await import('./plan-users.ts')).planUserCapacity(given);
  return (await import('./plan-capacity.ts')).planCapacity(given);
}

function addPlan(program: CommandParser): void {
  addCommand(
    program,
    'plan',
    'estimate the hosts that a recorded workload needs, or the users that fit on given hosts',
    {
      from: stringOption('journal or run folder (default: the journal of the running system)'),
      target: stringOption(
        "service-level target, such as `'daily_wait_minutes<2'` or `'delay.p95<30s'`. With --trace, the default target is that users wait at most 5 minutes a day on average, and that 99 % of cells start within 30 s",
      ),
      users: booleanOption(
        'estimate how many users fit on --hosts hosts, instead of how many hosts are needed',
      ),
      wait: stringOption('with --users: the most that a user may wait in a week (default 2h)'),
      policies: stringOption(
        'policies to compare, as names or files separated by commas. By default, the policies are auto,reservation,notebookos,batch-fcfs. With --users, the default policies are auto,reservation,notebookos,fair. With --trace, the default policies are auto,culling,culling-saved,reservation,notebookos,plain-sharing. If --trace is a log of jobs, batch-easy and batch-fcfs are added to the default policies. If --trace is a log of batch jobs that keep their GPUs busy throughout, the default policies are only batch-easy,batch-fcfs',
      ),
      seeds: boundedIntegerOption(
        'seeds',
        [1, MAX_SEEDS],
        'number of random workloads on which each cluster size is tried',
        {
          default: '5',
        },
      ),
      hosts: integerOption(
        'hosts',
        1,
        'largest number of hosts to try (default 1000). With --users or --trace, --hosts gives the number of hosts that you have',
      ),
      'gpus-per-host': SIMULATION_FLAGS['gpus-per-host']!,
      config: SIMULATION_FLAGS['config']!,
      set: SIMULATION_FLAGS['set']!,
      'gpu-gb': SIMULATION_FLAGS['gpu-gb']!,
      'model-gb': SIMULATION_FLAGS['model-gb']!,
      ...SITE_FLAGS,
    },
    plan,
  );
}
