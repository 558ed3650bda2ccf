import {
  addCommand,
  addCommandGroup,
  booleanOption,
  type CommandParser,
  type FlagTable,
  integerOption,
  numberOption,
  type ParsedArguments,
  stringOption,
} from '../arguments.ts';
import { TRACE_FLAGS, TRACE_PATH_ARGUMENT, TRACE_SAMPLING_FLAGS } from './flags.ts';

const OUT: FlagTable = {
  out: stringOption('output folder for the trace', { demandOption: true }),
  replace: booleanOption('overwrite a trace in the --out folder'),
};

/** Flags for the cluster that a trace's load is compared with. */
const CLUSTER: FlagTable = {
  hosts: integerOption(
    'hosts',
    1,
    "number of hosts in the cluster that the trace's load is compared with",
  ),
  'gpus-per-host': integerOption('gpus-per-host', 1, 'GPUs per host in the cluster; default 8'),
};

/** The flags of `simulate` that affect whether a trace fits the cluster. */
const RUN_SETTINGS: FlagTable = {
  policy: stringOption(
    'check that this policy can run the trace (default: check that at least one policy can)',
  ),
  config: stringOption('JSON file of options, such as hostTypes'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'set options, as key=value …' },
};

type Action =
  | 'importTrace'
  | 'runTraceCheck'
  | 'runTraceDescribe'
  | 'runTraceSynthesize'
  | 'runTraceSample'
  | 'printRecorderSource';

/** Imports the actions lazily, so that other commands do not load the trace code. */
function run(action: Action): (given: ParsedArguments) => Promise<void> {
  return async (given) => (await import('./actions.ts'))[action](given);
}

/** Adds the command group `nbos trace`. */
export function addTraceCommands(program: CommandParser): void {
  addCommandGroup(
    program,
    'trace',
    'import, check, describe, synthesize or sample workloads',
    (group) => {
      addCommand(
        group,
        'import <path>',
        "convert a trace of any format to NotebookOS's own format, which loads fast",
        { ...OUT, ...TRACE_FLAGS },
        run('importTrace'),
        TRACE_PATH_ARGUMENT,
      );
      addCommand(
        group,
        'check <path>',
        'report errors and oddities in a trace, and fail if it cannot be simulated',
        { ...CLUSTER, ...RUN_SETTINGS, ...TRACE_FLAGS },
        run('runTraceCheck'),
        TRACE_PATH_ARGUMENT,
      );
      addCommand(
        group,
        'describe <path>',
        "show a trace's distributions, load and warnings",
        {
          ...CLUSTER,
          ...TRACE_FLAGS,
        },
        run('runTraceDescribe'),
        TRACE_PATH_ARGUMENT,
      );
      addCommand(
        group,
        'synthesize',
        'generate a synthetic trace that imitates a published workload, a lab or a class',
        {
          profile: stringOption(
            'workload to imitate: adobe-15s, adobe-60s, lab or class. The profiles lab-run-all and class-run-all are timed like real notebooks, whose users often press Run All. In the profiles lab-mixed and class-mixed, users often press Run All, and their models differ in size. In the profile class-lesson, all students run the same notebook',
            { default: 'adobe-15s' },
          ),
          sessions: integerOption('sessions', 1, 'sessions', { default: '50' }),
          users: integerOption(
            'users',
            1,
            'number of users, with --profile lab, class or their variants (default: --sessions)',
          ),
          hours: numberOption('hours', 0, 'length of the trace; whole days for lab and class', {
            default: '17.5',
          }),
          cells: integerOption(
            'cells',
            1,
            'total number of cells to generate; allowed only for long traces, with --hours 720 or more',
          ),
          peak: numberOption(
            'peak',
            0,
            'most GPUs that the open sessions may request together; allowed only for short traces, with --hours below 720',
          ),
          'gap-factor': numberOption(
            'gap-factor',
            0,
            'factor by which the pauses between cells are multiplied',
          ),
          'run-factor': numberOption(
            'run-factor',
            0,
            'multiply the run times of GPU cells by this factor; only with --profile lab, class or their variants',
          ),
          seed: integerOption('seed', 0, 'random seed', { default: '1' }),
          ...OUT,
        },
        run('runTraceSynthesize'),
      );
      addCommand(
        group,
        'recorder',
        "print a Python file for IPython's start-up folder, which logs each cell's times and GPU use",
        {},
        run('printRecorderSource'),
      );
      return addCommand(
        group,
        'sample <path>',
        'cut a time window out of a trace, optionally with only as many sessions as fit a number of GPUs',
        {
          ...TRACE_SAMPLING_FLAGS,
          seed: integerOption('seed', 0, 'random seed', { default: '1' }),
          ...OUT,
          ...TRACE_FLAGS,
        },
        run('runTraceSample'),
        TRACE_PATH_ARGUMENT,
      );
    },
  );
}
