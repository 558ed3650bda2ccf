import type { CellOutcome, ClusterView, Policy } from '../../../core/policies/policy.ts';
import {
  markAsReadingFuture,
  markIfPolicyReadsFuture,
} from '../../../sim/future-reading-policies.ts';
import { type RunSummary, summaryAsJson } from '../../../sim/record/summary.ts';
import {
  type Answer,
  type Decision,
  decisionsIn,
  gpuIn,
  placeIn,
  ranksIn,
  victimsIn,
} from './answers.ts';
import { ClusterChanges } from './cluster-changes.ts';

const MAX_WAITING = 100;
/** Whole views leave out what a real scheduler would not know, and what they have never had. */
const NOT_IN_WHOLE_VIEWS = new Set(['expectedMs', 'expectedPeakMb', 'job']);

/** The source of the answers: a running program, or the answers that a run has stored. */
export interface Program {
  /** Returns the answer, or undefined if there are no more. `question` makes the line to send. */
  ask(question: () => string): string | undefined;
}

/** The policy name of a run in which a program made some of the decisions of `base`. */
export function programPolicyName(base: Policy): string {
  return `program-on-${base.name}`;
}

/** Ends a simulation at its first question, so that it can begin again with these decisions. */
export class DecisionsChosen extends Error {
  readonly decisions: readonly Decision[];

  constructor(decisions: readonly Decision[]) {
    super('the program has chosen its decisions');
    this.decisions = decisions;
  }
}

/**
 * Asks the program of `nbos step` for decisions. A program that has `chosen` them is sent only what
 * has changed, and any other the whole cluster in each line.
 */
export class ProgramPolicy {
  readonly #program: Program;
  readonly #chosen: readonly Decision[] | undefined;
  readonly #changes: ClusterChanges | undefined;
  readonly #completed: (CellOutcome & { id?: number })[] = [];
  readonly #ranks = new Map<number, number>();
  #step = 0;

  constructor(program: Program, chosen: readonly Decision[] | undefined) {
    this.#program = program;
    this.#chosen = chosen;
    this.#changes = chosen && new ClusterChanges();
  }

  /** The policy `base` under another `name`, with the program's answers for its decisions. */
  extend(base: Policy, name: string): Policy {
    const decisions = this.#chosen ?? [base.container === 'session' ? 'gpu' : 'place'];
    const changes = this.#changes;
    const parts: Record<Decision, Partial<Policy>> = {
      place: {
        place: (offered, cell, view) => {
          const question = { cell: changes ? cell.id : cell, offered: offered.map(({ id }) => id) };
          return placeIn(this.#ask('place', question, view), offered, cell.gpuMillis);
        },
      },
      gpu: {
        gpu: (offers, cell, view, state) =>
          gpuIn(this.#ask('gpu', { cell, offers }, view), offers) ??
          base.gpu?.(offers, cell, view, state),
      },
      next: {
        // Reserving hosts for the oldest cell after `starvationMs` would override the ranks.
        defaults: { ...base.defaults, queueOrder: 'policy', starvationMs: 0 },
        order: (a, b) => this.#rankOf(a.id) - this.#rankOf(b.id),
      },
      preempt: {
        suspends: true,
        onArrival: ({ id }, view) =>
          victimsIn(this.#ask('preempt', { cell: id }, view), (each) =>
            changes!.isRunning(each),
          ).map((execution) => ({ kind: 'suspend', execution })),
      },
    };
    const policy: Policy = Object.assign({ ...base }, ...decisions.map((each) => parts[each]), {
      name,
      onCell: (cell, state, own) => {
        const id = changes?.completed(cell);
        this.#completed.push(id === undefined ? cell : { id, ...cell });
        if (id !== undefined) this.#ranks.delete(id);
        base.onCell?.(cell, state, own);
      },
      ...(changes && {
        onQueue: (entering, view, state) => {
          base.onQueue?.(entering, view, state);
          for (const cell of entering) changes.waits(cell, view.nowMs);
          if (!decisions.includes('next')) return;
          const ranks = ranksIn(this.#ask('next', {}, view), (id) => changes.isOpen(id));
          for (const [id, rank] of ranks) this.#ranks.set(id, rank);
        },
      }),
    } satisfies Partial<Policy>);
    return changes ? markAsReadingFuture(policy) : markIfPolicyReadsFuture(policy, base);
  }

  /** The last line for the program, which needs no answer. */
  doneLine(summary: RunSummary, warnings: readonly string[]): string {
    const row = this.#changes ? summaryAsJson(summary) : summary;
    return this.#lineOf({ type: 'done', completed: this.#completed, summary: row, warnings });
  }

  #rankOf(id: number): number {
    return this.#ranks.get(id) ?? Number.MAX_VALUE;
  }

  /** @throws DecisionsChosen */
  #ask(type: Decision, question: object, view: ClusterView): Answer {
    const step = ++this.#step;
    const cluster = this.#changes?.take(view) ?? wholeCluster(view);
    const completed = this.#completed.splice(0);
    const message = { type, step, nowMs: view.nowMs, ...question, ...cluster, completed };
    const answer = { line: this.#program.ask(() => this.#lineOf(message)), step };
    const decisions = step === 1 && !this.#changes ? decisionsIn(answer) : undefined;
    if (decisions !== undefined) throw new DecisionsChosen(decisions);
    return answer;
  }

  #lineOf(message: object): string {
    const withoutHidden = (key: string, value: unknown): unknown =>
      NOT_IN_WHOLE_VIEWS.has(key) ? undefined : value;
    return JSON.stringify(message, this.#changes ? undefined : withoutHidden);
  }
}

function wholeCluster({ hosts, running, waiting }: ClusterView): object {
  return { hosts, running, waiting: waiting.slice(0, MAX_WAITING), waitingCount: waiting.length };
}
