import { DELAY_STEPS } from '../../core/cell-step-names.ts';
import { formatDuration } from '../../core/config/duration.ts';
import { reasonText, refusalText } from '../../core/delay-reasons.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { taskCompletionMs } from '../../core/record/cells-csv-row.ts';
import type { PastCell } from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';

/** The output of `nbos explain`, as text and as the value to print with `--json`. */
export interface Explanation {
  readonly text: string;
  readonly json: unknown;
}

/**
 * One event in a cell's history. `fact` is the type of the scheduler's event, such as `wait` or
 * `bind`, or `held` for a line that reports the GPUs in use on a host.
 */
export interface CellHistoryEvent {
  readonly at: number;
  readonly fact: string;
  readonly host: number;
  readonly gpuMillis: number;
  readonly detail: string;
}

/** Which cell is explained. */
export interface ExplainedCellInfo {
  readonly title: string;
  /** the fields that identify the cell in `--json` output */
  readonly json: Readonly<Record<string, string | number>>;
  /** host names by id */
  readonly names?: ReadonlyMap<number, string>;
  /** for a live run: the time at which the scheduler's clock was 0, in ms since the epoch */
  readonly epochMs?: number;
}

/** The events and outcome of one cell, from which `nbos explain` builds its output. */
export interface CellHistory extends ExplainedCellInfo {
  /**
   * Origin of the explanation. `repeated`: a rerun that matched the run's recorded results;
   * `record`: those results alone; `simulated`: a new simulation that differs from them.
   */
  readonly source: 'repeated' | 'record' | 'simulated';
  /** one line that tells the user why the run could not be reproduced */
  readonly note?: string;
  readonly hops: readonly CellHistoryEvent[];
  /** the cell's final status and step durations; undefined if the cell has not ended */
  readonly cell: PastCell | undefined;
}

/** Observes a scheduler, and collects the events and the final outcome of one cell. */
export class CellEventCollector {
  readonly hops: CellHistoryEvent[] = [];
  cell: PastCell | undefined;
  readonly #session: number;
  readonly #cell: number;

  constructor(session: number, cell: number) {
    this.#session = session;
    this.#cell = cell;
  }

  after({ at }: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== 'fact' && effect.kind !== 'reply') continue;
      if (effect.session !== this.#session || effect.cell !== this.#cell) continue;
      if (effect.kind === 'fact') this.hops.push({ ...effect, at });
      else {
        const { execution, status } = effect;
        this.cell = { ...execution, steps: [...execution.steps], status, endedAt: at };
      }
    }
  }
}

/** Formats a cell's events and outcome as the text and JSON output of `nbos explain`. */
export function formatExplanation(account: CellHistory): Explanation {
  const { source, note = '', cell, names } = account;
  // Omit "host is not up" refusals for unnamed hosts. Those are not real machines, but placeholders
  // that a gateway keeps for hosts that may join later.
  const hops = account.hops.filter(
    ({ host, detail }) => !detail.endsWith(': not-up') || (names?.has(host) ?? true),
  );
  const plain = hops.map(({ at, fact, host, gpuMillis, detail }) => ({
    atMs: at,
    hop: fact,
    host,
    gpus: gpuMillis / 1000,
    detail,
  }));
  const outcome = cell === undefined ? null : outcomeOf(cell);
  return {
    text: textOf({ ...account, hops }),
    json: { ...account.json, source, note, hops: plain, outcome },
  };
}

/** A cell's outcome, keyed by the column names of cells.csv. */
function outcomeOf(cell: PastCell) {
  const steps = DELAY_STEPS.map(
    (step) => [`${step}_ms`, cell.steps[CELL_STEP_INDEX[step]]!] as const,
  );
  const isKnown = cell.status !== 'unknown';
  return {
    status: cell.status,
    reason: cell.reason,
    cell_index: cell.cell,
    submit_ms: cell.submittedAt,
    delay_ms: isKnown ? startDelayMs(cell) : null,
    tct_ms: isKnown ? taskCompletionMs(cell) : null,
    suspended_ms: cell.steps[CELL_STEP_INDEX.suspended] ?? 0,
    ...Object.fromEntries(steps),
  };
}

function textOf({ title, note, hops, cell, names, epochMs }: CellHistory): string {
  const start = cell?.submittedAt ?? hops[0]?.at ?? 0;
  const lines = note === undefined ? [title] : [title, note];
  const moment =
    epochMs === undefined
      ? `${formatDuration(start)} (${start} ms)`
      : new Date(epochMs + start).toISOString();
  if (cell !== undefined) lines.push(`submitted at ${moment}`);
  // Omit `allocate` and `release` events: GPUs are allocated and bound at the same moment, so the
  // lines for `bind` and `unbind` cover them.
  const told = hops.filter(
    ({ fact, gpuMillis }) =>
      fact !== 'allocate' && fact !== 'release' && (fact !== 'unbind' || gpuMillis > 0),
  );
  for (const hop of told) {
    const host = names?.get(hop.host) ?? (hop.host < 0 ? 'a host' : `host ${hop.host}`);
    lines.push(`  +${formatDuration(hop.at - start).padEnd(12)} ${sentence(hop, host)}`);
  }
  if (told.length === 0 && note === undefined)
    lines.push(
      cell === undefined ? '  nothing is recorded for it yet' : '  nothing stood in its way',
    );
  if (cell !== undefined) lines.push(...outcomeLines(cell));
  return lines.join('\n');
}

function sentence({ fact, host, gpuMillis, detail }: CellHistoryEvent, named: string): string {
  const gpus = `${formatShortNumber(gpuMillis / 1000)} GPU${gpuMillis === 1000 ? '' : 's'}`;
  const are = gpuMillis === 1000 ? 'is' : 'are';
  switch (fact) {
    case 'wait':
      return `waits for ${gpus}: ${reasonText(detail)}`;
    case 'refuse':
      return `  ${named} (${gpus} idle): ${refusal(detail)}`;
    case 'held':
      return `  ${host < 0 ? 'all hosts' : named}: running cells hold ${gpus} ${detail}`;
    case 'migrate':
      return `${detail} moves to ${named} for it`;
    case 'bind':
      return `${gpuMillis === 0 ? 'it starts without a GPU' : `${gpus} ${are} bound`} on ${named}`;
    case 'unbind':
      return `${gpus} ${are} free again on ${named}`;
    case 'keep':
      return `${named} takes no other work until it fits there, because it waited too long`;
    case 'suspend':
      return `the policy suspends it on ${named}`;
    case 'resume':
      return `it is resumed on ${named}`;
    case 'slowed':
      return `other cells on its GPU have slowed it by ${formatDuration(Number(detail))}`;
    case 'reject':
      return `it is rejected: ${reasonText(detail)}`;
    default:
      return [fact, host >= 0 ? named : '', detail].filter(Boolean).join(' ');
  }
}

/**
 * Turns the scheduler's code for why a host cannot run a cell (`host: idle-gpus`) into a sentence.
 */
function refusal(detail: string): string {
  const [what, code = what!] = detail.split(': ');
  return refusalText(code, what === 'replica');
}

function outcomeLines(cell: PastCell): string[] {
  if (cell.status === 'unknown') return ['the record does not say what became of it'];
  const parts = DELAY_STEPS.map((step) => [step, cell.steps[CELL_STEP_INDEX[step]]!] as const)
    .filter(([, ms]) => ms > 0)
    .map(([step, ms]) => `${step.replace('_', ' ')} ${formatDuration(ms)}`);
  const suspendedMs = cell.steps[CELL_STEP_INDEX.suspended] ?? 0;
  const suspended = suspendedMs > 0 ? ` and ${formatDuration(suspendedMs)} of suspension` : '';
  return [
    `${cell.status} after ${formatDuration(startDelayMs(cell))} of delay${suspended}: ${reasonText(cell.reason)}`,
    `the delay: ${parts.length > 0 ? parts.join(', ') : 'none'}`,
  ];
}
