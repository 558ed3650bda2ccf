import { NbosError } from '../../core/errors.ts';
import type { Trace } from './trace.ts';

/** Whether `ms` is a non-negative integer that a double represents exactly. */
function isTime(ms: number): boolean {
  return ms >= 0 && ms <= Number.MAX_SAFE_INTEGER && ms === Math.floor(ms);
}

/**
 * Checks that all times of a trace are whole, non-negative ms, and that each session's cells are
 * submitted in order while the session is open.
 * @throws NbosError trace-bad-value, trace-order
 */
export function validateTrace({ sessions, cells }: Trace): void {
  for (let s = 0; s < sessions.count; s++) {
    const id = sessions.ids[s]!;
    const start = sessions.startMs[s]!;
    const end = sessions.endMs[s]!;
    if (!isTime(start) || !isTime(end)) refuseTime(`session "${id}"`, `${start} … ${end} ms`);
    if (end < start)
      refuseOrder(`session "${id}" closes at ${end} ms, before it opens at ${start} ms`);
    let previous = start;
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      const submit = cells.submitMs[c]!;
      const duration = cells.durationMs[c]!;
      const name = `cell ${c - sessions.firstCell[s]!} of session "${id}"`;
      if (!isTime(submit) || !isTime(duration))
        refuseTime(name, `submission ${submit} ms, duration ${duration} ms`);
      if (submit < previous || submit > end)
        refuseOrder(
          `${name} is submitted at ${submit} ms, ${
            submit > end
              ? `after the session closes at ${end} ms`
              : previous === start
                ? `before the session opens at ${start} ms`
                : `before the cell ahead of it at ${previous} ms`
          }`,
        );
      previous = submit;
    }
  }
}

function refuseTime(what: string, found: string): never {
  throw new NbosError(
    'trace-bad-value',
    `${what}: ${found}; expected whole milliseconds from 0 on`,
    'Correct the times.',
  );
}

function refuseOrder(what: string): never {
  throw new NbosError('trace-order', what, 'Correct the times, or split the session there.');
}
