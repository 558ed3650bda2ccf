import type { Config } from '../core/config/options.ts';
import type { Trace } from '../traces/native/trace.ts';
import type { LatencyModel } from './chance/latency.ts';
import type { EventHeap } from './event-heap.ts';
import { SIM_EVENT_KIND, SIM_EVENT_PRIORITY } from './event-kinds.ts';

/**
 * Simulates the users of a trace, who open sessions, submit cells and close sessions. In
 * closed-loop replay, a user pauses after each reply for as long as in the trace. In open-loop
 * replay, cells are submitted at their times in the trace, even if earlier cells are unanswered.
 * The event heap holds at most one submission per session.
 */
export class SimulatedUsers {
  /** for each session: the submission time, in ms, of its most recently scheduled cell */
  readonly submittedAt: Float64Array;
  /** number of cells, over all sessions, that have reached the scheduler so far */
  submitted = 0;
  private readonly trace: Trace;
  private readonly heap: EventHeap;
  private readonly latencies: LatencyModel;
  private readonly open: boolean;
  private opened = 0;

  constructor(trace: Trace, config: Config, heap: EventHeap, latencies: LatencyModel) {
    this.trace = trace;
    this.heap = heap;
    this.latencies = latencies;
    this.open = config.loop === 'open';
    this.submittedAt = new Float64Array(trace.sessions.count);
    this.openNext();
  }

  get allOpened(): boolean {
    return this.opened === this.trace.sessions.count;
  }

  /** Whether no further cell will be submitted until a waiting one is answered. */
  get isExhausted(): boolean {
    return this.allOpened && (!this.open || this.submitted === this.trace.cells.count);
  }

  /**
   * Schedules the first cell of a session that has just opened, and the opening of the next
   * session.
   */
  sessionOpened(session: number): void {
    const { sessions, cells } = this.trace;
    this.openNext();
    const first = sessions.firstCell[session]!;
    const last = sessions.firstCell[session + 1]! - 1;
    if (last < first) this.close(session, sessions.endMs[session]!);
    else this.submit(session, 0, cells.submitMs[first]!, 0);
  }

  /**
   * Notes that a cell reached the scheduler. In open-loop replay, schedules the session's next
   * cell, or its close after the last cell, at the time in the trace but not before `at`.
   */
  cellArrived(session: number, cell: number, at: number): void {
    this.submitted++;
    if (!this.open) return;
    const { sessions, cells } = this.trace;
    const next = sessions.firstCell[session]! + cell + 1;
    if (next < sessions.firstCell[session + 1]!) {
      this.submit(session, cell + 1, cells.submitMs[next]!, at);
    } else {
      this.close(session, Math.max(at, sessions.endMs[session]!));
    }
  }

  /**
   * Notes that a cell was answered. In closed-loop replay, schedules the session's next cell or its
   * close after the same think time as in the trace.
   */
  replied(session: number, cell: number, at: number): void {
    if (this.open) return;
    const { sessions, cells } = this.trace;
    const here = sessions.firstCell[session]! + cell;
    const ended = cells.submitMs[here]! + cells.durationMs[here]!;
    if (here + 1 < sessions.firstCell[session + 1]!) {
      const thinksMs = Math.max(0, cells.submitMs[here + 1]! - ended);
      this.submit(session, cell + 1, at + thinksMs, at);
    } else {
      this.close(session, at + Math.max(0, sessions.endMs[session]! - ended));
    }
  }

  /** Schedules the cell of a job, which its site lets enter the scheduler's queue at `at`. */
  submitJob(session: number, at: number): void {
    this.submit(session, 0, at, at);
  }

  /** Schedules the opening of the next session. */
  openNext(): void {
    if (this.opened === this.trace.sessions.count) return;
    const session = this.opened++;
    const at = this.trace.sessions.startMs[session]!;
    this.heap.push(
      Math.max(0, at),
      SIM_EVENT_PRIORITY.session,
      SIM_EVENT_KIND.sessionOpen,
      session,
      0,
    );
  }

  private submit(session: number, cell: number, at: number, notBefore: number): void {
    this.submittedAt[session] = at;
    const arrives = Math.max(notBefore, at + this.latencies.gatewayHopMs(session, cell, 1));
    this.heap.push(arrives, SIM_EVENT_PRIORITY.cell, SIM_EVENT_KIND.cell, session, cell);
  }

  private close(session: number, at: number): void {
    this.heap.push(at, SIM_EVENT_PRIORITY.close, SIM_EVENT_KIND.sessionClose, session, 0);
  }
}
