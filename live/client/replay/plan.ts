import { NbosError } from '../../../core/errors.ts';
import type { Trace } from '../../../traces/native/trace.ts';
import type { PlayedCell, PlayedSession } from './session-player.ts';

/** The first `most` sessions of a trace, with submission times converted to think times. */
export function playedSessions(trace: Trace, max: number): PlayedSession[] {
  const { sessions, cells, shapes } = trace;
  const gpusOf = (shape: number): number => shapes[shape]!.gpuMillis / 1000;
  const count = Math.min(max, sessions.count);
  return Array.from({ length: count }, (_, number) => {
    const openAtMs = sessions.startMs[number]!;
    let ready = openAtMs;
    const played: PlayedCell[] = [];
    for (let at = sessions.firstCell[number]!; at < sessions.firstCell[number + 1]!; at++) {
      const submit = cells.submitMs[at]!;
      const durationMs = cells.durationMs[at]!;
      const thinkMs = Math.max(0, submit - ready);
      played.push({ index: played.length, thinkMs, durationMs, gpus: gpusOf(cells.shape[at]!) });
      ready = submit + durationMs;
    }
    return {
      id: sessions.ids[number]!,
      openAtMs,
      cells: played,
      closeAfterMs: Math.max(0, sessions.endMs[number]! - ready),
      gpus: gpusOf(sessions.shape[number]!),
    };
  });
}

/** @throws NbosError trace-oversize for a cell that no host of the system can run */
export function checkFits(sessions: readonly PlayedSession[], gpusPerHost: number): void {
  const tooBig = sessions.find(({ gpus }) => gpus > gpusPerHost);
  if (tooBig === undefined) return;
  throw new NbosError(
    'trace-oversize',
    `session ${tooBig.id} needs ${tooBig.gpus} GPUs; the largest host has ${gpusPerHost}`,
    'Start nbos up with more --gpus-per-host, or pick other sessions.',
  );
}
