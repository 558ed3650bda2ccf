import type { History } from '../../core/record/history.ts';
import {
  type RecordedSession,
  type RecordedWork,
  recordedCell,
} from '../fidelity/recorded-trace.ts';

/**
 * Merges the kernels and cells recorded in all parts of a journal into one workload. A kernel or
 * cell counts once even if it spans several parts, as after a gateway restart or a file rotation.
 */
export function workOfHistories(histories: readonly History[]): RecordedWork {
  const kernels = new Map<string, RecordedSession>();
  let endMs = 0;
  for (const history of histories) {
    const shiftMs = history.epochMs - histories[0]!.epochMs;
    endMs = Math.max(endMs, history.untilMs + shiftMs);
    const here = new Map<number, RecordedSession>();
    for (const past of history.sessions) {
      // Session numbers restart with each gateway, so identify a kernel by its id, or else by the
      // journal part's start time plus the session number.
      const id = past.isKnown ? past.id : `${history.epochMs}-${past.session}`;
      const session = kernels.get(id) ?? {
        session: kernels.size,
        id,
        user: past.user,
        openedAt: Math.max(0, past.openedAt + shiftMs),
        closedAt: -1,
        need: past.need,
        gpuType: past.gpuType,
        cells: [],
      };
      session.closedAt = past.closedAt === -1 ? -1 : past.closedAt + shiftMs;
      kernels.set(id, session);
      here.set(past.session, session);
    }
    for (const past of history.cells) {
      const session = here.get(past.session);
      if (session === undefined) continue;
      const { runMs, repliedAt, need } = recordedCell(past);
      const outcome = { runMs, repliedAt: repliedAt === -1 ? -1 : repliedAt + shiftMs };
      const { cell } = past;
      const known = session.cells.findLast((each) => each.cell <= cell);
      const submittedAt = Math.max(session.openedAt, past.submittedAt + shiftMs);
      if (known?.cell !== cell)
        session.cells.push({ session: session.session, cell, submittedAt, need, ...outcome });
      else if (repliedAt !== -1) Object.assign(known, outcome);
    }
  }
  return { sessions: new Map([...kernels.values()].map((each) => [each.session, each])), endMs };
}
