import {
  abortEntryOf,
  type CellEffect,
  type CellEvent,
  stepCell,
} from '../../../../../live/gateway/control/cells/cell-state-machine.ts';
import {
  type CellQueueState,
  type GatewayCell,
  newCell,
} from '../../../../../live/gateway/control/kernels/cell.ts';
import type { AbortReason, LogEntry } from '../../../../../live/protocol/log/entries.ts';
import { newLine, replyOf, submitOf, TIMINGS } from './line.ts';

/**
 * Runs one scenario: blocks of commands and, below a line `----`, what they give.
 *
 *   kernel [per-cell]               a new kernel, to which the cells below belong
 *   AT CELL received [goes-on] [uncounted]
 *   AT CELL taken-over
 *   AT CELL bound EXECUTION
 *   AT CELL placed MEMBER
 *   AT CELL host-lost [alone]
 *   AT CELL dismissed EXECUTION [refused]
 *   AT CELL withdrawn|given-up REASON
 *   AT CELL submitted [repeated]
 *   AT CELL started ATTEMPT MEMBER [away]
 *   AT CELL not-started ATTEMPT [RUNNING]
 *   AT CELL yielded ATTEMPT
 *   AT CELL ended [failed]
 *   AT CELL aborted REASON [early]  before the last of its outputs
 *   AT CELL interrupted|saved|shown|reset|log-begun|free
 *
 * AT is in seconds. `no-log` behind an event: no host that is up has the kernel's log. A cell that
 * was not named before is new. The state of a cell is shown where it changes.
 */
export function runScenario(text: string): string {
  const cells = new Map<string, GatewayCell>();
  let line = newLine(false, cells);
  const blocks: string[] = [];
  for (const block of text.trim().split(/\n\n+/)) {
    const commands = block.split('\n----')[0]!;
    const lines: string[] = [];
    for (const command of commands.split('\n')) {
      if (command.startsWith('#')) continue;
      if (command.startsWith('kernel')) {
        line = newLine(command.endsWith('per-cell'), cells);
        cells.clear();
      } else lines.push(...run(line, cells, command));
    }
    const hasEvents = commands.split('\n').some((command) => /^\d/.test(command));
    blocks.push(hasEvents ? `${commands}\n----\n${lines.join('\n') || 'nothing'}` : commands);
  }
  return `${blocks.join('\n\n')}\n`;
}

function run(line: CellQueueState, cells: Map<string, GatewayCell>, command: string): string[] {
  const [seconds, name, kind, ...words] = command.split(' ') as [string, string, string];
  const has = (word: string): boolean => (words as string[]).includes(word);
  let cell = cells.get(name);
  if (cell === undefined) {
    const request = { stop_on_error: !has('goes-on'), silent: has('uncounted') };
    cell = newCell(submitOf(Number(name), name, request), undefined);
    cells.set(name, cell);
  }
  const before = cell.state;
  const effects = stepCell(line, cell, eventOf(cell, kind, words), Number(seconds) * 1000);
  const change = cell.state === before ? [] : [`${name} ${before} → ${cell.state}`];
  return [...change, ...effects.map((effect) => `${name}   ${shown(effect)}`)];
}

function eventOf(cell: GatewayCell, kind: string, words: readonly string[]): CellEvent {
  const has = (word: string): boolean => words.includes(word);
  const hasLog = !has('no-log');
  const [first = '', second = ''] = words;
  const why = { reason: first as AbortReason, message: 'a reason' };
  switch (kind) {
    case 'bound':
      return { kind, execution: Number(first), ticket: Number(first) };
    case 'placed':
      return { kind, member: Number(first), devices: [], hasLog };
    case 'host-lost':
      return { kind, message: 'its host was lost', isAlone: has('alone') };
    case 'dismissed': {
      const refusal = has('refused') ? 'it fits nowhere' : '';
      return { kind, execution: Number(first), refusal, hasLog };
    }
    case 'withdrawn':
      return { kind, hasLog, ...why };
    case 'given-up':
      return { kind, ...why };
    case 'submitted':
      return { kind, isRepeated: has('repeated') };
    case 'started': {
      const [attempt, executor] = [Number(first), Number(second)];
      return { kind, attempt, epoch: attempt, executor, isAway: has('away') };
    }
    case 'not-started': {
      const running = second === '' ? undefined : Number(second);
      return { kind, attempt: Number(first), running };
    }
    case 'yielded':
      return { kind, attempt: Number(first) };
    case 'ended':
    case 'aborted':
      return decisionOf(cell, kind, why, has);
    default:
      return { kind } as CellEvent;
  }
}

function decisionOf(
  cell: GatewayCell,
  kind: 'ended' | 'aborted',
  why: { reason: AbortReason; message: string },
  has: (word: string) => boolean,
): CellEvent {
  const { attempt, epoch, executor } = cell;
  const about = { kind: 'decided', at: 1, hasOutputs: !has('early') } as const;
  if (kind === 'aborted')
    return {
      ...about,
      entry: { type: 'abort', won: true, entry: abortEntryOf(cell, why, attempt, epoch) },
    };
  const run = { cell: cell.cell, attempt, executor, lastOutput: 3, timings: TIMINGS };
  return { ...about, entry: { type: 'end', won: true, ...run, reply: replyOf(has('failed')) } };
}

function shown(effect: CellEffect): string {
  switch (effect.kind) {
    case 'propose':
      return `propose ${entryText(effect.entry)}`;
    case 'tell-core': {
      const { kind, ...about } = effect.event;
      return `tell core ${kind} ${'ticket' in about ? about.ticket : ''}`.trimEnd();
    }
    case 'tell-started':
      return `tell that it started${effect.hasNewExecutor ? ', on a new executor' : ''}`;
    case 'show':
      return `show outputs up to ${effect.lastOutput ?? 'the last that comes'}`;
    case 'stop-queue':
      return `stop the queue: ${effect.first}, behind it ${effect.behind}`;
    default:
      return effect.kind;
  }
}

function entryText(entry: LogEntry): string {
  if (entry.type === 'start') {
    const { attempt, executor, count, firstOutput } = entry;
    const from = firstOutput === undefined ? '' : `, outputs from ${firstOutput}`;
    return `START ${attempt} on ${executor} as [${count}]${from}`;
  }
  return entry.type === 'abort' ? `ABORT of ${entry.attempt}: ${entry.reason}` : 'SUBMIT';
}
