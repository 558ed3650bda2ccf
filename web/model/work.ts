import { STEP } from '../../core/state/execution.ts';
import type { ResourceVector } from '../../core/state/resources.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { CellRow } from './cell-rows.ts';

/** A notebook's lifetime and requested resources. Times are in ms on the scheduler's clock. */
export interface SessionRow {
  readonly session: number;
  readonly openedAt: number;
  /** when the notebook was closed; -1 while it is still open */
  readonly closedAt: number;
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
}

/**
 * The notebooks that were open, and the cells that ended, in the time range of one journal file.
 */
export interface Work {
  readonly epochMs: number;
  readonly sessions: readonly SessionRow[];
  readonly cells: readonly CellRow[];
}

/** Recorded notebooks and cells, converted to input for a what-if simulation. */
export interface WorkTrace {
  readonly trace: Trace;
  /**
   * How the simulator submits cells. `closed`: users wait for each reply, and the real system's
   * delays are subtracted from the submission times. `open`: cells keep their recorded times; used
   * if any notebook submitted a cell before its previous cell had ended.
   */
  readonly loop: 'closed' | 'open';
}

interface Notebook extends SessionRow {
  /**
   * The notebook's completed cells; adding `shift` to their times gives ms since the trace's start.
   */
  readonly cells: CellRow[];
  readonly shift: number;
}

/**
 * Converts the work between two moments into a trace for the simulator, with `fromMs` as time 0.
 * Undefined if no notebook was open.
 */
export function traceOf(
  parts: readonly Work[],
  fromMs: number,
  untilMs: number,
): WorkTrace | undefined {
  const notebooks = notebooksOf(parts, fromMs, untilMs);
  if (notebooks.length === 0) return undefined;
  const isQueued = notebooks.some(({ cells }) =>
    cells.some(({ submittedAt }, at) => at > 0 && submittedAt < cells[at - 1]!.endedAt),
  );
  const loop = isQueued ? 'open' : 'closed';
  const shapes: Readonly<ResourceVector>[] = [];
  const places = new Map<string, number>();
  const shapeOf = (need: Readonly<ResourceVector>): number => {
    const key = `${need.gpuMillis} ${need.cpuMillis} ${need.memoryMb} ${need.vramMb}`;
    const known = places.get(key);
    if (known !== undefined) return known;
    places.set(key, shapes.length);
    return shapes.push(need) - 1;
  };
  const gpuTypes = ['', ...new Set(notebooks.map(({ gpuType }) => gpuType).filter(Boolean))];
  const count = notebooks.reduce((sum, { cells }) => sum + cells.length, 0);
  const firstCell = new Uint32Array(notebooks.length + 1);
  const endMs = new Float64Array(notebooks.length);
  const [submitMs, durationMs] = [new Float64Array(count), new Float64Array(count)];
  const shape = new Uint32Array(count);
  let next = 0;
  for (const [index, { openedAt, closedAt, cells, need, shift }] of notebooks.entries()) {
    // Total delay that the real system has added to this notebook so far.
    let addedMs = 0;
    let gpuMillis = -1;
    for (const cell of cells) {
      const runMs = cell.steps[STEP.run]!;
      submitMs[next] = Math.max(openedAt, cell.submittedAt + shift - addedMs);
      durationMs[next] = runMs;
      // Only the GPU count is known for each cell. Take CPU and memory from the notebook's request.
      const isSame = cell.gpuMillis === gpuMillis;
      gpuMillis = cell.gpuMillis;
      shape[next] = isSame ? shape[next - 1]! : shapeOf({ ...need, gpuMillis });
      next++;
      if (loop === 'closed') addedMs += cell.endedAt - cell.submittedAt - runMs;
    }
    firstCell[index + 1] = next;
    const ended = cells.length === 0 ? openedAt : submitMs[next - 1]! + durationMs[next - 1]!;
    endMs[index] = Math.max(ended, closedAt - addedMs);
  }
  return {
    loop,
    trace: {
      name: 'journal',
      source: 'a journal',
      licence: '',
      hash: '',
      originMs: fromMs,
      endMs: untilMs - fromMs,
      shapes,
      gpuTypes,
      users: [''],
      models: [''],
      datasets: [''],
      sessions: {
        count: notebooks.length,
        firstCell,
        endMs,
        ids: notebooks.map(({ session }) => String(session)),
        startMs: Float64Array.from(notebooks, ({ openedAt }) => openedAt),
        shape: Uint32Array.from(notebooks, ({ need }) => shapeOf(need)),
        gpuType: Uint16Array.from(notebooks, ({ gpuType }) => gpuTypes.indexOf(gpuType)),
        user: new Uint32Array(notebooks.length),
      },
      cells: {
        count,
        submitMs,
        durationMs,
        shape,
        utilizationPct: new Uint8Array(count).fill(255),
        model: new Uint16Array(count),
        dataset: new Uint16Array(count),
        stateBytes: new Float64Array(count).fill(-1),
      },
    },
  };
}

/** Notebooks with their cells, in order of opening; times count from `fromMs`. */
function notebooksOf(parts: readonly Work[], fromMs: number, untilMs: number): Notebook[] {
  const found = new Map<string, Notebook>();
  for (const { epochMs, sessions, cells } of parts) {
    const shift = epochMs - fromMs;
    const here = new Map<number, Notebook>();
    for (const row of sessions) {
      const key = `${epochMs} ${row.session}`;
      const openedAt = Math.max(0, row.openedAt + shift);
      const closedAt = row.closedAt === -1 ? untilMs - fromMs : row.closedAt + shift;
      const known = found.get(key)?.cells ?? [];
      if (closedAt <= 0) continue;
      const notebook = { ...row, openedAt, closedAt, cells: known, shift };
      found.set(key, notebook);
      here.set(row.session, notebook);
    }
    for (const cell of cells)
      if (cell.status === 'completed' && cell.submittedAt + shift >= 0)
        here.get(cell.session)?.cells.push(cell);
  }
  const notebooks = [...found.values()];
  for (const { cells } of notebooks) cells.sort((a, b) => a.submittedAt - b.submittedAt);
  return notebooks.sort((a, b) => a.openedAt - b.openedAt || a.session - b.session);
}
