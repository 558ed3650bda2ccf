import { EventEmitter, on } from 'node:events';
import type { NbosError } from '../../../core/errors.ts';
import { parseHeader, parseObject } from '../../jupyter/fields.ts';
import { messageOf, newHeader } from '../../jupyter/headers.ts';
import type { Channel, JupyterMessage } from '../../jupyter/message.ts';
import type { KernelListener } from '../remote-kernel.ts';
import type { WorkloadClock } from './clock.ts';

/** One cell to play, in ms of workload time. */
export interface PlayedCell {
  /** number in its session, from 0 */
  readonly index: number;
  /** delay before it is submitted, from the session's opening or the previous reply */
  readonly thinkMs: number;
  readonly durationMs: number;
  readonly gpus: number;
}

export interface PlayedSession {
  readonly id: string;
  readonly openAtMs: number;
  readonly cells: readonly PlayedCell[];
  /** from the last reply until the session closes */
  readonly closeAfterMs: number;
  /** most that a cell asks for */
  readonly gpus: number;
}

/** The part of `RemoteKernel` that a played session needs. */
export interface PlayedKernel {
  readonly session: string;
  send(channel: Channel, message: JupyterMessage): void;
  close(): Promise<void>;
}

/** What the user of a session does: `away` before it is opened and after it is closed. */
export type UserState = 'away' | 'thinking' | 'waiting' | 'running';

export interface Player {
  readonly clock: WorkloadClock;
  /** Opens a session, with a kernel that subscribes to the session's GPUs. */
  open(session: PlayedSession, listener: KernelListener): Promise<PlayedKernel>;
  /** ends everything: Ctrl-C or the limit of time */
  readonly signal: AbortSignal;
  /** how long a reply may take beyond the cell's duration, in real ms */
  readonly replyTimeoutMs: number;
  onCell(outcome: 'ok' | 'error' | 'lost'): void;
  /** `reason`: why its cell waits, '' when that is not known or it does not wait */
  onState(session: PlayedSession, state: UserState, cell?: PlayedCell, reason?: string): void;
  onNote(text: string): void;
}

/** Plays one user's session: opens it, alternates think times and cells, and closes it. */
export async function playSession(session: PlayedSession, player: Player): Promise<void> {
  const { signal, clock } = player;
  // Notebooks that are open from the start on are opened before the clock runs.
  if (session.openAtMs > 0 && !(await clock.until(session.openAtMs, signal))) return;
  let kernel: PlayedKernel;
  let loss: NbosError | undefined;
  const heard = new EventEmitter().on('error', (error: NbosError) => (loss = error));
  try {
    kernel = await player.open(session, {
      onMessage: (...message) => heard.emit('message', ...message),
      onLost: (error) => heard.emit('error', error),
    });
  } catch (error) {
    player.onNote(`session ${session.id} was not opened: ${(error as Error).message}`);
    for (const _cell of session.cells) player.onCell('lost');
    return;
  }
  try {
    for (const cell of session.cells) {
      player.onState(session, 'thinking');
      if (!(await clock.until(clock.at() + cell.thinkMs, signal))) return;
      if (loss !== undefined) throw loss;
      player.onState(session, 'waiting', cell);
      player.onCell(await runCell({ kernel, heard }, session, cell, player));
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

/** What a cell does: it holds its GPUs for its time and leaves a little state behind. */
export function cellCode(index: number, realMs: number): string {
  const seconds = (realMs / 1000).toFixed(3);
  return `import time\ntime.sleep(${seconds})\ncells_run = ${index + 1}\n`;
}

type Heard = Parameters<KernelListener['onMessage']>;

async function runCell(
  { kernel, heard }: { kernel: PlayedKernel; heard: EventEmitter },
  session: PlayedSession,
  cell: PlayedCell,
  { signal, replyTimeoutMs, clock, onState }: Player,
): Promise<'ok' | 'error' | 'lost'> {
  const header = newHeader('execute_request', kernel.session);
  // The duration is fixed now: a later change of speed does not affect a running cell.
  const realMs = cell.durationMs / clock.speed;
  const content = {
    code: cellCode(cell.index, realMs),
    silent: false,
    store_history: true,
    user_expressions: {},
    allow_stdin: false,
    stop_on_error: false,
  };
  const metadata = { nbos: { gpus: cell.gpus, notices: true } };
  const ended = new AbortController();
  const end = (): void => ended.abort();
  const late = setTimeout(end, realMs + replyTimeoutMs);
  signal.addEventListener('abort', end);
  try {
    const messages = on(heard, 'message', { signal: ended.signal }) as AsyncIterable<Heard>;
    kernel.send('shell', messageOf({ header, metadata, content }));
    for await (const [channel, message, { msg_type }] of messages) {
      if (parseHeader(message.parent)?.msg_id !== header.msg_id) continue;
      if (msg_type === 'execute_input') onState(session, 'running', cell);
      const reason = channel === 'iopub' ? waitReason(message) : '';
      if (reason !== '') onState(session, 'waiting', cell, reason);
      if (channel === 'shell' && msg_type === 'execute_reply') return outcomeOf(message);
    }
  } catch (error) {
    if (!ended.signal.aborted) throw error;
  } finally {
    clearTimeout(late);
    signal.removeEventListener('abort', end);
  }
  return 'lost';
}

function outcomeOf(reply: JupyterMessage): 'ok' | 'error' {
  return parseObject(reply.content)?.['status'] === 'ok' ? 'ok' : 'error';
}

/** What a message says about why a cell waits, for people; '' for all other messages. */
function waitReason(message: JupyterMessage): string {
  const { data, transient } = parseObject(message.content) as {
    data?: Record<string, unknown>;
    transient?: { display_id?: unknown };
  };
  if (!String(transient?.display_id).startsWith('nbos-wait-')) return '';
  const text = String(data?.['text/plain']).split('\n')[0]!;
  // The final notice only says how long the cell waited.
  return / after \d+ s/.test(text) ? '' : text.replace(/^NotebookOS: /, '');
}
