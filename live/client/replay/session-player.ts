import { EventEmitter, on } from 'node:events';
import type { NbosError } from '../../../core/errors.ts';
import { buildMessage, newHeader } from '../../protocol/jupyter/headers.ts';
import { parseHeader, parseObject } from '../../protocol/jupyter/json-fields.ts';
import type { Channel, JupyterMessage } from '../../protocol/jupyter/message.ts';
import { noteKindOf, parseDisplayNote } from '../../protocol/jupyter/user-notes.ts';
import type { KernelListener } from '../remote-kernel.ts';
import type { WorkloadClock } from './clock.ts';
import { NO_MEMORY_REASON_VARIABLE, replayCellCode } from './replayed-cell-code.ts';

/** One cell of a trace to replay. Durations are in ms of trace time, not real time. */
export interface ReplayCell {
  /** position of the cell within its session, counted from 0 */
  readonly index: number;
  /**
   * the user's think time before this cell, counted from the previous reply or the session's start
   */
  readonly thinkMs: number;
  readonly durationMs: number;
  readonly gpus: number;
}

/** One user's notebook session from a trace: when it opens, and which cells it runs. */
export interface ReplaySession {
  readonly id: string;
  /** the session's user in the trace, or else its id */
  readonly user: string;
  /** the MB that its cells allocate on each of their GPUs; 0 for none */
  readonly tensorMb: number;
  readonly openAtMs: number;
  readonly cells: readonly ReplayCell[];
  /** trace time from the reply to the session's last cell until the session closes */
  readonly closeAfterMs: number;
  /** the most GPUs that any cell of the session requests */
  readonly gpus: number;
}

/** The part of `RemoteKernel` that a played session needs. */
export interface ReplayKernel {
  readonly session: string;
  send(channel: Channel, message: JupyterMessage): void;
  close(): Promise<void>;
}

/** What the user of a session does: `away` before it is opened and after it is closed. */
export type ReplayUserActivity = 'away' | 'thinking' | 'waiting' | 'running';

/** The clock, kernel factory and callbacks that `playSession` needs to replay a session. */
export interface SessionPlayerContext {
  readonly clock: WorkloadClock;
  /** Creates a kernel for a replayed session, requesting the session's number of GPUs. */
  open(session: ReplaySession, listener: KernelListener): Promise<ReplayKernel>;
  /** aborts all sessions, on Ctrl-C, a stop request or the replay's time limit */
  readonly signal: AbortSignal;
  /** how long a reply may take beyond the cell's duration or its last notice, in real ms */
  readonly replyTimeoutMs: number;
  onCell(outcome: 'ok' | 'error' | 'lost', session: ReplaySession): void;
  /** Called when a session's state changes. `reason` says why the cell waits, if that is known. */
  onState(
    session: ReplaySession,
    state: ReplayUserActivity,
    cell?: ReplayCell,
    reason?: string,
  ): void;
  onNote(text: string): void;
  /** Called with what a reader of the results must know. The same text may come many times. */
  onWarning(text: string): void;
}

/** Plays one user's session: opens it, alternates think times and cells, and closes it. */
export async function playSession(
  session: ReplaySession,
  player: SessionPlayerContext,
): Promise<void> {
  const { signal, clock } = player;
  // Sessions that start at time 0 must not wait for the clock, which starts once they are open.
  if (session.openAtMs > 0 && !(await clock.until(session.openAtMs, signal))) return;
  let kernel: ReplayKernel;
  let loss: NbosError | undefined;
  const heard = new EventEmitter().on('error', (error: NbosError) => (loss = error));
  try {
    kernel = await player.open(session, {
      onMessage: (...message) => heard.emit('message', ...message),
      onLost: (error) => heard.emit('error', error),
    });
  } catch (error) {
    player.onNote(`session ${session.id} was not opened: ${(error as Error).message}`);
    for (const _cell of session.cells) player.onCell('lost', session);
    return;
  }
  try {
    for (const cell of session.cells) {
      player.onState(session, 'thinking');
      if (!(await clock.until(clock.at() + cell.thinkMs, signal))) return;
      if (loss !== undefined) throw loss;
      player.onState(session, 'waiting', cell);
      player.onCell(await runCell({ kernel, heard }, session, cell, player), session);
    }
    player.onState(session, 'thinking');
    await clock.until(clock.at() + session.closeAfterMs, signal);
  } catch (error) {
    player.onNote(`session ${session.id}: ${(error as Error).message}`);
  } finally {
    player.onState(session, 'away');
    await kernel.close().catch((error: Error) => {
      player.onNote(`session ${session.id} was not closed: ${error.message}`);
    });
  }
}

type Heard = Parameters<KernelListener['onMessage']>;

async function runCell(
  { kernel, heard }: { kernel: ReplayKernel; heard: EventEmitter },
  session: ReplaySession,
  cell: ReplayCell,
  { signal, replyTimeoutMs, clock, onState, onWarning }: SessionPlayerContext,
): Promise<'ok' | 'error' | 'lost'> {
  const header = newHeader('execute_request', kernel.session);
  // The duration is fixed now: a later change of speed does not affect a running cell.
  const realMs = cell.durationMs / clock.speed;
  const tensorMb = cell.gpus > 0 ? session.tensorMb : 0;
  const content = {
    code: replayCellCode(cell, realMs, tensorMb),
    silent: false,
    store_history: true,
    user_expressions: tensorMb > 0 ? { why: NO_MEMORY_REASON_VARIABLE } : {},
    allow_stdin: false,
    stop_on_error: false,
  };
  const metadata = { nbos: { gpus: cell.gpus, sharesGpu: true, notices: true } };
  const ended = new AbortController();
  const end = (): void => ended.abort();
  const late = setTimeout(end, realMs + replyTimeoutMs);
  signal.addEventListener('abort', end);
  let hasStarted = false;
  try {
    const messages = on(heard, 'message', { signal: ended.signal }) as AsyncIterable<Heard>;
    kernel.send('shell', buildMessage({ header, metadata, content }));
    for await (const [channel, message, { msg_type }] of messages) {
      if (parseHeader(message.parent)?.msg_id !== header.msg_id) continue;
      late.refresh();
      hasStarted ||= msg_type === 'execute_input';
      const isResumed = hasStarted && noteKindOf(message) === 'over';
      if (msg_type === 'execute_input' || isResumed) onState(session, 'running', cell);
      const reason = channel === 'iopub' ? waitReason(message) : '';
      if (reason !== '') onState(session, 'waiting', cell, reason);
      if (channel === 'shell' && msg_type === 'execute_reply') return outcomeOf(message, onWarning);
    }
  } catch (error) {
    if (!ended.signal.aborted) throw error;
  } finally {
    clearTimeout(late);
    signal.removeEventListener('abort', end);
  }
  onWarning(
    signal.aborted ? 'cells were cut off by the end of the replay' : 'cells got no reply in time',
  );
  return 'lost';
}

interface Reply {
  status?: string;
  ename?: string;
  user_expressions?: { why?: { data?: Record<string, string> } };
}

function outcomeOf(reply: JupyterMessage, warn: SessionPlayerContext['onWarning']): 'ok' | 'error' {
  const { status, ename, user_expressions: values }: Reply = parseObject(reply.content) ?? {};
  // The kernel sends a string in quotes.
  const why = values?.why?.data?.['text/plain']?.slice(1, -1);
  if (why)
    warn(
      `cells allocated no GPU memory, because ${why}. Install its CUDA build for the default kernel`,
    );
  if (ename) warn(`cells failed with ${ename}`);
  else if (status !== 'ok') warn('cells were aborted, as by a restart or a shutdown');
  return status === 'ok' ? 'ok' : 'error';
}

/** The first line of the gateway's notice that a cell waits. Returns '' for any other message. */
function waitReason(message: JupyterMessage): string {
  const note = parseDisplayNote(message);
  return note?.kind === 'waiting' ? note.text.split('\n')[0]! : '';
}
