import { copyVector, type ResourceVector } from '../../core/state/resources.ts';
import { type RecordedWork, sessionEndOf } from '../../sim/recorded/merge-recordings.ts';
import type { Trace } from '../../traces/native/trace.ts';

/**
 * Converts a recorded workload into a trace whose session and cell indexes match the journal's
 * events, so that a replay can produce reports. Unused indexes get empty sessions and cells.
 */
export function traceWithJournalIndexes(work: RecordedWork, name: string): Trace {
  const count = Math.max(-1, ...work.sessions.keys()) + 1;
  const shapes: ResourceVector[] = [];
  const shapeOf = (need: Readonly<ResourceVector>): number => {
    const same = (each: ResourceVector): boolean =>
      JSON.stringify(each) === JSON.stringify(copyVector(need));
    const known = shapes.findIndex(same);
    return known >= 0 ? known : shapes.push(copyVector(need)) - 1;
  };
  const none = shapeOf({ cpuMillis: 0, memoryMb: 0, gpuMillis: 0, vramMb: 0 });
  const users = [''];
  const gpuTypes = [''];
  const numberIn = (list: string[], word: string): number =>
    list.includes(word) ? list.indexOf(word) : list.push(word) - 1;
  const rows: { submit: number; duration: number; shape: number }[] = [];
  const sessions = Array.from({ length: count }, (_, number) => {
    const session = work.sessions.get(number);
    const firstCell = rows.length;
    for (const { cell, submittedAt, need, runMs } of session?.cells ?? []) {
      while (rows.length < firstCell + cell) rows.push({ submit: 0, duration: 0, shape: none });
      rows[firstCell + cell] = { submit: submittedAt, duration: runMs, shape: shapeOf(need) };
    }
    return {
      id: session?.id ?? '',
      startMs: session?.openedAt ?? 0,
      endMs: session === undefined ? 0 : sessionEndOf(session, work),
      shape: session === undefined ? none : shapeOf(session.need),
      gpuType: numberIn(gpuTypes, session?.gpuType ?? ''),
      user: numberIn(users, session?.user ?? ''),
      firstCell,
    };
  });
  return {
    name,
    source: 'a recorded journal',
    licence: 'not stated',
    hash: '',
    endMs: work.endMs,
    originMs: 0,
    shapes,
    gpuTypes,
    users,
    models: [''],
    datasets: [''],
    sessions: {
      count,
      ids: sessions.map(({ id }) => id),
      startMs: Float64Array.from(sessions, ({ startMs }) => startMs),
      endMs: Float64Array.from(sessions, ({ endMs }) => endMs),
      shape: Uint32Array.from(sessions, ({ shape }) => shape),
      gpuType: Uint16Array.from(sessions, ({ gpuType }) => gpuType),
      user: Uint32Array.from(sessions, ({ user }) => user),
      firstCell: Uint32Array.from([...sessions.map(({ firstCell }) => firstCell), rows.length]),
    },
    cells: {
      count: rows.length,
      submitMs: Float64Array.from(rows, ({ submit }) => submit),
      durationMs: Float64Array.from(rows, ({ duration }) => duration),
      shape: Uint32Array.from(rows, ({ shape }) => shape),
      utilizationPct: new Uint8Array(rows.length).fill(255),
      model: new Uint16Array(rows.length),
      dataset: new Uint16Array(rows.length),
      stateBytes: new Float64Array(rows.length).fill(-1),
    },
  };
}
