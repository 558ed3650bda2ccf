import { assert } from '../errors.ts';
import { type Execution, mayShareGpu } from './execution.ts';
import type { PartitionOverlap } from './partitions.ts';
import type { ResourceVector } from './resources.ts';
import { URGENCY } from './user-fair-share.ts';

export type ExecutionComparator = (a: Execution, b: Execution) => number;

/** The number of waiting cells that may preempt others. Bounds the work per event. */
const FRONT_LENGTH = 64;
/** With more changed executions than this, sorting the queue is faster than moving each. */
const MAX_MOVES = 16;

/** Waiting executions with identical resource needs, in queue order from index `head`. */
export interface WaitClass {
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
  readonly partition: string | undefined;
  readonly isGang: boolean;
  /** its cells may share a GPU, and so need no idle one */
  readonly mayShare: boolean;
  entries: Execution[];
  head: number;
  /**
   * index in `entries` of the next execution that `WaitQueue.pass` tries; -1 to skip the whole
   * class
   */
  cursor: number;
  /**
   * Resource needs of a session for which the current pass over the queue found no migration
   * target, so that sessions at least as large can skip the search. Null if no search has failed.
   */
  unmovable: Readonly<ResourceVector> | null;
  /** the answer of `isClosed` since the current pass last served an execution, if it was asked */
  isClosed: boolean | undefined;
}

/** The result of one attempt to give an execution its GPUs. */
export type StartAttemptResult =
  | 'served'
  /** no other execution with the same need can be served either */
  | 'blocked-class'
  /** this execution is blocked, but others with the same need may not be */
  | 'blocked-self';

/**
 * The executions that wait for GPUs, grouped by need: a pass after a release looks at one candidate
 * per distinct need, not at every waiting execution. The order within and across classes is one
 * total comparator.
 */
export class WaitQueue {
  size = 0;
  gpuMillis = 0;
  /** the waiting jobs that need several hosts, in order of submission */
  readonly gangs: Execution[] = [];
  readonly compare: ExecutionComparator;
  /** An execution holds up only those of partitions that overlap with its own. */
  readonly overlaps: PartitionOverlap;
  private readonly classes = new Map<string, WaitClass>();
  /** the result of `front`, until the queue changes */
  private knownFront: readonly Execution[] | undefined;

  constructor(compare: ExecutionComparator, overlaps: PartitionOverlap = () => true) {
    this.compare = compare;
    this.overlaps = overlaps;
  }

  add(execution: Execution): void {
    this.knownFront = undefined;
    const key = classKey(execution);
    let group = this.classes.get(key);
    if (group === undefined) {
      const { need, gpuType, partition } = execution;
      const isGang = execution.parts !== undefined;
      group = {
        need,
        gpuType,
        partition,
        isGang,
        mayShare: mayShareGpu(execution),
        entries: [],
        head: 0,
        cursor: -1,
        unmovable: null,
        isClosed: undefined,
      };
      this.classes.set(key, group);
    }
    const at = position(group, execution, this.compare);
    if (at === group.entries.length) group.entries.push(execution);
    else group.entries.splice(at, 0, execution);
    if (group.isGang) {
      this.gangs.push(execution);
      this.gangs.sort(bySubmission);
    }
    this.size++;
    this.gpuMillis += execution.need.gpuMillis;
  }

  remove(execution: Execution): void {
    this.knownFront = undefined;
    const key = classKey(execution);
    const group = this.classes.get(key);
    const at = group === undefined ? -1 : position(group, execution, this.compare) - 1;
    assert(group?.entries[at] === execution, 'a waiting execution is not where its order says');
    if (at === group.head) {
      group.head++;
      // Drop the removed entries before `head` once they fill half the array, for amortized O(1)
      // cost.
      if (group.head * 2 >= group.entries.length) {
        group.entries = group.entries.slice(group.head);
        if (group.cursor !== -1) group.cursor = Math.max(0, group.cursor - group.head);
        group.head = 0;
      }
    } else {
      group.entries.splice(at, 1);
    }
    if (group.head === group.entries.length) this.classes.delete(key);
    if (group.isGang) this.gangs.splice(this.gangs.indexOf(execution), 1);
    this.size--;
    this.gpuMillis -= execution.need.gpuMillis;
  }

  /**
   * The execution at the head of the queue. With `partition`, only executions that may run on some
   * of that partition's hosts count.
   */
  first(partition?: string): Execution | undefined {
    let first: Execution | undefined;
    for (const group of this.classes.values()) {
      if (!this.overlaps(partition, group.partition)) continue;
      const head = group.entries[group.head]!;
      if (first === undefined || this.compare(head, first) < 0) first = head;
    }
    return first;
  }

  /** As `first`, but by submission, regardless of the queue's order. */
  oldest(partition?: string): Execution | undefined {
    let oldest: Execution | undefined;
    for (const group of this.classes.values()) {
      if (!this.overlaps(partition, group.partition)) continue;
      for (let at = group.head; at < group.entries.length; at++) {
        const entry = group.entries[at]!;
        if (oldest === undefined || comesEarlier(entry, oldest)) oldest = entry;
        if (this.compare === bySubmission) break;
      }
    }
    return oldest;
  }

  /** The waiting executions that were submitted before all that compete for their hosts. */
  oldestOfPartitions(): Execution[] {
    const ofAll = this.oldest();
    if (ofAll === undefined) return [];
    if (ofAll.partition === undefined) return [ofAll];
    const partitions = new Set<string | undefined>();
    for (const { partition } of this.classes.values()) partitions.add(partition);
    return [...partitions]
      .flatMap((partition) => {
        const oldest = this.oldest(partition)!;
        return oldest.partition === partition ? oldest : [];
      })
      .sort(bySubmission);
  }

  /** All waiting executions, in queue order. */
  inOrder(): Execution[] {
    const all: Execution[] = [];
    this.forEach((execution) => {
      all.push(execution);
    });
    return this.classes.size > 1 ? all.sort(this.compare) : all;
  }

  /** The first `FRONT_LENGTH` waiting executions, in queue order. */
  front(): readonly Execution[] {
    if (this.knownFront !== undefined) return this.knownFront;
    let front: Execution[] = [];
    for (const { entries, head } of this.classes.values())
      if (front.length < FRONT_LENGTH || this.compare(entries[head]!, front.at(-1)!) < 0)
        front = merged(front, entries, head, FRONT_LENGTH, this.compare);
    this.knownFront = front;
    return front;
  }

  /** Calls `visit` for each waiting execution, in no particular order. */
  forEach(visit: (execution: Execution) => void): void {
    for (const { entries, head } of this.classes.values())
      for (let at = head; at < entries.length; at++) visit(entries[at]!);
  }

  /** The waiting executions that pass `test`, sorted by their index in the execution table. */
  select(test: (execution: Execution) => boolean): Execution[] {
    const found: Execution[] = [];
    this.forEach((execution) => {
      if (test(execution)) found.push(execution);
    });
    return found.length < 2 ? found : found.sort((a, b) => a.slot - b.slot);
  }

  /** Restores the order after the comparator's inputs have changed for these executions alone. */
  move(executions: readonly Execution[]): void {
    if (executions.length > MAX_MOVES) {
      this.sortAgain();
      return;
    }
    this.knownFront = undefined;
    const groups = executions.map((each) => this.classes.get(classKey(each))!);
    for (const [at, { entries, head }] of groups.entries())
      entries.splice(entries.indexOf(executions[at]!, head), 1);
    for (const [at, group] of groups.entries())
      group.entries.splice(position(group, executions[at]!, this.compare), 0, executions[at]!);
  }

  /** Sorts the queue again. Call this after the comparator's inputs have changed. */
  sortAgain(): void {
    this.knownFront = undefined;
    for (const group of this.classes.values()) {
      const { entries } = group;
      let sorted = group.head + 1;
      while (sorted < entries.length && this.compare(entries[sorted - 1]!, entries[sorted]!) <= 0)
        sorted++;
      if (sorted >= entries.length) continue;
      group.entries = entries.slice(group.head).sort(this.compare);
      group.head = 0;
    }
  }

  /**
   * Tries candidates in queue order until each class is blocked or exhausted. `mayServe` skips
   * whole classes. `serve` must remove the execution from the queue when it succeeds. With
   * `strict`, no execution overtakes one that competes for its hosts. With `before`, only
   * executions ahead of that one are tried. Once an execution is blocked, `isClosed` may say that
   * the rest of its class would be too. The class is then skipped until another has been served.
   */
  pass(
    mayServe: (group: WaitClass) => boolean,
    serve: (execution: Execution, group: WaitClass) => StartAttemptResult,
    strict: boolean,
    before: Execution | null = null,
    isClosed: (group: WaitClass) => boolean | undefined = () => false,
  ): void {
    for (const group of this.classes.values()) {
      group.cursor = group.head;
      group.unmovable = null;
      group.isClosed = undefined;
    }
    for (;;) {
      let best: WaitClass | undefined;
      let candidate: Execution | undefined;
      for (const group of this.classes.values()) {
        if (group.cursor === -1 || group.isClosed || group.cursor >= group.entries.length) continue;
        const entry = group.entries[group.cursor]!;
        if (candidate !== undefined && this.compare(entry, candidate) >= 0) continue;
        if (!strict && !mayServe(group)) {
          group.cursor = -1;
          continue;
        }
        best = group;
        candidate = entry;
      }
      if (best === undefined || candidate === undefined) return;
      if (before !== null && this.compare(candidate, before) > 0) return;
      const { partition } = best;
      const isBehind = strict && partition !== undefined && this.first(partition) !== candidate;
      const outcome = isBehind ? 'blocked-class' : serve(candidate, best);
      if (outcome !== 'served' && strict) {
        if (partition === undefined) return;
        for (const group of this.classes.values())
          if (group.partition === partition || group.partition === undefined) group.cursor = -1;
      } else if (outcome === 'blocked-class') best.cursor = -1;
      else if (outcome === 'blocked-self') {
        best.cursor++;
        if (best.cursor < best.entries.length) best.isClosed ??= isClosed(best);
      } else {
        best.cursor = Math.max(best.cursor, best.head);
        this.reopenAfter(candidate);
      }
    }
  }

  /** Forgets what the pass has learnt, because serving an execution may end its reservations. */
  private reopenAfter(served: Execution): void {
    for (const group of this.classes.values()) {
      if (group.isClosed) group.cursor = position(group, served, this.compare);
      group.isClosed = undefined;
      group.unmovable = null;
    }
  }
}

/** The first `max` executions of two sorted lists, of which the second begins at `from`. */
function merged(
  left: readonly Execution[],
  right: readonly Execution[],
  from: number,
  max: number,
  compare: ExecutionComparator,
): Execution[] {
  const all: Execution[] = [];
  let inLeft = 0;
  let inRight = from;
  while (all.length < max && (inLeft < left.length || inRight < right.length)) {
    const takesLeft =
      inRight === right.length ||
      (inLeft < left.length && compare(left[inLeft]!, right[inRight]!) <= 0);
    all.push(takesLeft ? left[inLeft++]! : right[inRight++]!);
  }
  return all;
}

/**
 * The outcome for a job that would delay the first waiting one. Makes the current pass, if any,
 * skip the next jobs of its class that are no shorter, since they would too.
 */
export function rejectBackfill(
  { expectedMs, servedMs }: Execution,
  group: WaitClass | null,
): StartAttemptResult {
  if (group === null || expectedMs < 0) return 'blocked-self';
  const { entries } = group;
  for (; group.cursor + 1 < entries.length; group.cursor++) {
    const next = entries[group.cursor + 1]!;
    if (next.reserved.length > 0 || next.expectedMs - next.servedMs < expectedMs - servedMs) break;
  }
  return 'blocked-self';
}

function classKey(execution: Execution): string {
  const { gpuMillis, cpuMillis, memoryMb, vramMb } = execution.need;
  const { gpuType, partition = '', hostCount = '' } = execution;
  return `${gpuMillis},${cpuMillis},${memoryMb},${vramMb},${mayShareGpu(execution)},${hostCount},${gpuType}\0${partition}`;
}

/** Index just behind the last entry that does not come after `execution`. */
function position(group: WaitClass, execution: Execution, compare: ExecutionComparator): number {
  let low = group.head;
  let high = group.entries.length;
  if (high > low && compare(group.entries[high - 1]!, execution) <= 0) return high;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compare(group.entries[middle]!, execution) <= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function comesEarlier(a: Execution, b: Execution): boolean {
  return bySubmission(a, b) < 0;
}

/** First in, first out: by (submission, id). */
export function bySubmission(a: Execution, b: Execution): number {
  return a.submittedAt - b.submittedAt || a.id - b.id;
}

/** Shortest job first: by (expected run time, id); those of unknown length last. */
export function byExpectedTime(a: Execution, b: Execution): number {
  const left = a.expectedMs < 0 ? Number.MAX_SAFE_INTEGER : a.expectedMs;
  const right = b.expectedMs < 0 ? Number.MAX_SAFE_INTEGER : b.expectedMs;
  return left - right || a.id - b.id;
}

/**
 * The comparison that precedes the configured queue order while users take turns: interrupted
 * cells, then starved cells, then ordinary cells, then background cells, and within each group the
 * higher priority first.
 */
export function byPrecedence({ turn: left }: Execution, { turn: right }: Execution): number {
  return groupOf(left!.urgency) - groupOf(right!.urgency) || right!.priority - left!.priority;
}

function groupOf(urgency: number): number {
  return urgency === URGENCY.fresh ? URGENCY.none : urgency;
}

/** Fair order: by precedence, then new cells first, then by least recent usage, and jobs last. */
export function byFairShare(a: Execution, b: Execution): number {
  const left = a.turn!;
  const right = b.turn!;
  return (
    byPrecedence(a, b) ||
    left.urgency - right.urgency ||
    left.standing - right.standing ||
    (left.isJob ? 1 : 0) - (right.isJob ? 1 : 0) ||
    bySubmission(a, b)
  );
}
