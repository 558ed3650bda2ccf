import type { WriteRun } from '../../live/client/replay/conclude.ts';
import { addCommand, amount, count, duration, flag, type Program, word } from '../arguments.ts';
import { TRACE_FLAGS, WINDOW_FLAGS } from '../trace/flags.ts';

/** Adds `nbos replay`, which plays a trace against a running gateway or controls such a replay. */
export function addReplay(program: Program, writeRun: WriteRun): void {
  addCommand(
    program,
    'replay [change] [name]',
    'drive a running system with a trace, as its users would; or change such a workload',
    {
      trace: word('file or folder of the trace'),
      gateway: word('URL of the gateway (default: as for every command)'),
      speed: amount('speed', 0.001, 'how many times faster than the trace (default 60)'),
      'most-sessions': count('most-sessions', 1, 'play only the first N sessions'),
      'model-gb': amount(
        'model-gb',
        0.001,
        "GB that every notebook allocates on a real GPU (default: the trace's gpu_memory_mb)",
      ),
      limit: duration('limit', 'stop after this much real time'),
      as: word('name of the workload (default: the last part of --out)'),
      out: word('output folder for the run'),
      replace: flag('overwrite a finished run in that folder'),
      compare: flag('at the end, compare the run with the simulator, as nbos fidelity does'),
      ...WINDOW_FLAGS,
      ...TRACE_FLAGS,
    },
    async (given) =>
      given['change'] === undefined
        ? (await import('./replay-actions.ts')).replayTrace(given, writeRun)
        : (await import('./replay-changes.ts')).changeWorkload(given),
    {
      change: {
        type: 'string',
        choices: ['list', 'pause', 'resume', 'speed', 'stop', 'delete'],
        describe: 'what to do with a workload (speed: see --speed)',
      },
      name: { type: 'string', describe: 'name of the workload' },
    },
  );
}
