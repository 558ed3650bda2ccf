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
  replace: booleanOption('overwrite a trace folder of that name'),
};

/** Flags for the cluster that a trace's load is compared with. */
const CLUSTER: FlagTable = {
  hosts: integerOption('hosts', 1, 'hosts of the cluster that the load is compared with'),
  'gpus-per-host': integerOption('gpus-per-host', 1, 'GPUs of such a host; default 8'),
};

/** The flags of `simulate` that affect whether a trace fits the cluster. */
const RUN_SETTINGS: FlagTable = {
  policy: stringOption('policy that is to run the trace; by default any'),
  config: stringOption('JSON file of options, such as hostTypes'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'options as key=value …' },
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
        'turn a trace of any format into a native one, which loads fast',
        { ...OUT, ...TRACE_FLAGS },
        run('importTrace'),
        TRACE_PATH_ARGUMENT,
      );
      addCommand(
        group,
        'check <path>',
        'say what is wrong or odd about a trace; fails when it cannot be used',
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
        'generate a workload like a published one, or the cells of a lab or a class',
        {
          profile: stringOption(
            'adobe-15s, adobe-60s, lab or class; with measured cells and Run All: lab-run-all, class-run-all; with mixed model sizes too: lab-mixed, class-mixed; one notebook for all: class-lesson',
            { default: 'adobe-15s' },
          ),
          sessions: integerOption('sessions', 1, 'sessions', { default: '50' }),
          users: integerOption('users', 1, 'people of a lab or class (default: --sessions)'),
          hours: numberOption('hours', 0, 'length of the trace; whole days for lab and class', {
            default: '17.5',
          }),
          cells: integerOption('cells', 1, 'total number of cells (traces of 720 h and more)'),
          peak: numberOption('peak', 0, 'most GPUs reserved at one moment (traces below 720 h)'),
          'gap-factor': numberOption('gap-factor', 0, 'think times are multiplied by this'),
          'run-factor': numberOption(
            'run-factor',
            0,
            'GPU cells of a lab or class run this many times as long',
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
        'cut a window out of a trace, with sessions up to a peak of reserved GPUs',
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
