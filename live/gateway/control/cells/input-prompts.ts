import { readField } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import type { GatewayCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';
import { schedulerExecutionOf } from './scheduler-queries.ts';

/** Time without debugger requests after which a cell at a breakpoint may be suspended. */
const DEBUGGER_QUIET_MS = 2_000;

/** A cell that the debugger has stopped. */
interface Stop {
  /** debug requests that the process has yet to answer, which it cannot do while suspended */
  unanswered: number;
  /** time of the last debugger message, on the scheduler's clock */
  activeAt: number;
}

/**
 * Tells the scheduler which cells wait for their users: at `input()` or pdb, which ask on the stdin
 * channel, at a breakpoint of Jupyter's debugger, or at the prompt of a shell that shares a GPU.
 */
export class InputPromptTracker {
  readonly #loop: SchedulerLoop;
  readonly #stops = new WeakMap<GatewayCell, Stop>();
  readonly #idleShells = new WeakSet<GatewayCell>();

  constructor(loop: SchedulerLoop) {
    this.#loop = loop;
  }

  /** Call with each message between a client and the kernel, once it has been routed. */
  observe(kernel: LiveKernel, { header, content }: JupyterMessage): void {
    const cell = kernel.running;
    if (cell === undefined || !this.#loop.core.state.takesTurns) return;
    const type = readField(header, 'msg_type');
    const stop = this.#stops.get(cell);
    if (type === 'debug_event') {
      const event = readField(content, 'event');
      if (event === 'stopped') this.#stops.set(cell, { unanswered: 0, activeAt: this.#loop.now() });
      else if (event === 'continued' || event === 'terminated') this.#stops.delete(cell);
    } else if (stop !== undefined && (type === 'debug_request' || type === 'debug_reply')) {
      stop.unanswered = Math.max(0, stop.unanswered + (type === 'debug_request' ? 1 : -1));
      stop.activeAt = this.#loop.now();
      if (readField(content, 'command') === 'disconnect') this.#stops.delete(cell);
    } else if (type === 'interrupt_request') this.interrupted(kernel);
    this.align(kernel);
  }

  /**
   * Records that the cell no longer waits for its user. An interrupt ends a prompt, and the cell
   * may catch the interrupt and continue to compute.
   */
  interrupted(kernel: LiveKernel): void {
    kernel.routing.closePrompt();
    if (kernel.running !== undefined) this.#stops.delete(kernel.running);
    this.align(kernel);
  }

  setShellIdle(kernel: LiveKernel, isIdle: boolean): void {
    if (kernel.running === undefined) return;
    if (isIdle) this.#idleShells.add(kernel.running);
    else this.#idleShells.delete(kernel.running);
    this.align(kernel);
  }

  /** Tells the scheduler whether the running cell waits for its user, if that has changed. */
  align({ running: cell, session, routing: { pendingInput } }: LiveKernel): void {
    const turn = cell && schedulerExecutionOf(this.#loop, cell)?.turn;
    if (cell === undefined || turn === undefined) return;
    const stop = this.#stops.get(cell);
    const isQuiet = stop?.unanswered === 0 && this.#loop.now() - stop.activeAt >= DEBUGGER_QUIET_MS;
    const on = pendingInput !== undefined || isQuiet || this.#idleShells.has(cell);
    if (on !== (turn.prompt === 'open')) this.#loop.post({ kind: 'cell-prompted', session, on });
  }
}
