import type { ReplayResultsWriter } from '../../../live/client/replay/replay-results.ts';
import {
  addCommand,
  booleanOption,
  type CommandParser,
  durationOption,
  integerOption,
  numberOption,
  stringOption,
} from '../../arguments.ts';
import { TRACE_FLAGS, TRACE_SAMPLING_FLAGS } from '../../trace/flags.ts';

/** Adds `nbos replay`, which plays a trace against a running gateway or controls such a replay. */
export function addReplayCommand(program: CommandParser, writeRun: ReplayResultsWriter): void {
  addCommand(
    program,
    'replay [change] [name]',
    "submit a trace's cells to a running system, or control a replay in progress",
    {
      trace: stringOption('file or folder of the trace'),
      gateway: stringOption('URL of the gateway (default: as for every command)'),
      speed: numberOption('speed', 0.001, 'how many times faster than the trace (default 60)'),
      'most-sessions': integerOption('most-sessions', 1, 'play only the first N sessions'),
      'model-gb': numberOption(
        'model-gb',
        0.001,
        "GB that every notebook allocates on a real GPU (default: the trace's gpu_memory_mb)",
      ),
      limit: durationOption('limit', 'stop after this much real time'),
      as: stringOption('name of the workload (default: the last part of --out)'),
      out: stringOption('output folder for the run'),
      replace: booleanOption('overwrite a finished run in the --out folder'),
      compare: booleanOption(
        'at the end, compare the run with the simulator, as nbos fidelity does',
      ),
      ...TRACE_SAMPLING_FLAGS,
      ...TRACE_FLAGS,
    },
    async (given) =>
      given['change'] === undefined
        ? (await import('./actions.ts')).replayTrace(given, writeRun)
        : (await import('./control-running-replay.ts')).controlReplay(given),
    {
      change: {
        type: 'string',
        choices: ['list', 'pause', 'resume', 'speed', 'stop', 'delete'],
        describe: 'what to do with an existing replay',
      },
      name: { type: 'string', describe: 'name of the workload' },
    },
  );
}
