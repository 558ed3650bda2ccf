import { gpusText } from '../number-text.ts';
import type { CellOrJobOutcome, StoppedBy } from './cell-or-job-outcome.ts';
import type { NotebookState, StateCounts, WaitingFor } from './notebook-state.ts';

/** The words for states and outcomes, in notes, the toolbar, the pages and the terminal. */

/** In the order in which tables sort them and totals list them. */
export const STATE_LABELS: Readonly<Record<NotebookState['is'], string>> = {
  running: 'running',
  suspended: 'suspended',
  waiting: 'waiting',
  starting: 'starting',
  saving: 'saving',
  idle: 'idle',
  parked: 'parked',
  hibernated: 'hibernated',
  closed: 'closed',
  unknown: 'unknown',
};

export const WAITING_FOR_LABELS: Readonly<Record<WaitingFor, string>> = {
  gpus: 'GPUs',
  room: 'cores or RAM',
  quota: 'GPU quota',
  handover: 'its GPU',
  memory: 'GPU memory',
  kernel: 'its kernel',
  host: 'its host',
  'any-host': 'a host',
  replicas: 'its replicas',
  turn: 'its turn',
};

const SAVING_WORDS = { shutdown: 'shutting down', hibernation: 'hibernating' } as const;

/** A state in lower case, such as "waiting for GPU memory". `gpus` is how many the cell asks for. */
export function notebookStateText(state: NotebookState, gpus = 0): string {
  const word = STATE_LABELS[state.is];
  if (state.is === 'saving') return `${SAVING_WORDS[state.before]}, ${word} its variables`;
  if (state.is !== 'waiting') return word;
  return `${word} for ${state.for === 'gpus' && gpus > 0 ? gpusText(gpus) : WAITING_FOR_LABELS[state.for]}`;
}

/** A state at the start of a line or on a button. */
export function stateLabel(state: NotebookState, gpus = 0): string {
  const text = notebookStateText(state, gpus);
  return text[0]!.toUpperCase() + text.slice(1);
}

/** Each state that some row has, or that is in `always`, with its count. */
export function stateTotalsOf(
  counts: StateCounts,
  always: readonly NotebookState['is'][] = [],
): { count: number; word: string }[] {
  return (Object.keys(STATE_LABELS) as NotebookState['is'][])
    .filter((is) => counts[is] !== undefined || always.includes(is))
    .map((is) => ({ count: counts[is] ?? 0, word: STATE_LABELS[is] }));
}

/** For each outcome: a label, and what follows "the cell" or "the job" in a sentence. */
const OUTCOME_WORDS: Readonly<
  Record<CellOrJobOutcome['is'], readonly [label: string, predicate: string]>
> = {
  succeeded: ['succeeded', 'succeeded'],
  failed: ['failed', 'failed'],
  interrupted: ['interrupted', 'was interrupted'],
  cancelled: ['cancelled', 'was cancelled'],
  stopped: ['stopped', 'was stopped'],
  lost: ['lost', 'was lost'],
  rejected: ['rejected', 'was rejected'],
  unknown: ['unknown', 'ended with an unknown outcome'],
};

const STOPPER_WORDS: Readonly<Record<StoppedBy, string>> = {
  restart: 'by a restart of its kernel',
  shutdown: 'by a shutdown of its kernel',
  server: 'by a stop of the server',
  'time-limit': 'at its time limit',
  memory: 'for lack of memory',
};

/** One word, such as "failed". */
export function outcomeLabel({ is }: CellOrJobOutcome): string {
  return OUTCOME_WORDS[is][0];
}

/** The label with its detail, such as "failed with exit code 3". */
export function outcomeText(outcome: CellOrJobOutcome): string {
  return outcomeLabel(outcome) + detailOf(outcome);
}

/** The end of a sentence about the cell or job, such as "was stopped at its time limit". */
export function outcomeVerbPhrase(outcome: CellOrJobOutcome): string {
  return OUTCOME_WORDS[outcome.is][1] + detailOf(outcome);
}

function detailOf(outcome: CellOrJobOutcome): string {
  if (outcome.is === 'stopped') return outcome.by ? ` ${STOPPER_WORDS[outcome.by]}` : '';
  if (outcome.is !== 'failed') return '';
  if (outcome.exitCode !== undefined) return ` with exit code ${outcome.exitCode}`;
  return outcome.error ? ` with ${outcome.error}` : '';
}
