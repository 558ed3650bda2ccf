import type { DelayReason } from '../../delay-reasons.ts';
import { CELL_STEP_INDEX, CELL_STEPS } from '../../state/execution.ts';
import type { WaitCause } from '../../status/wait-causes.ts';
import {
  cellRunInterval,
  notReplayedText,
  type PastCell,
  type PastHost,
  type PastSession,
  type RecordedRunHistory,
} from '../recorded-run-history.ts';
import { type HistoryLineWriter, withWaitPart } from './line-writer.ts';
import {
  type CellProgress,
  type HistorySource,
  type HostRecord,
  NEW_CELL,
  NEW_HOST,
  NEW_NOTEBOOK,
  type NotebookRecord,
} from './lines.ts';

/**
 * Makes history lines of a run that cannot be repeated, from its CSV files or from the decisions in
 * an old journal. Those have only the sums of steps, so a cell waits first and runs last.
 */

/** The steps in which a cell waits, in their assumed order, each with the cell's stage and cause. */
const WAITS = [
  [CELL_STEP_INDEX.queue, 'gpu-wait', 'queue'],
  [CELL_STEP_INDEX.provisioning, 'gpu-wait', 'scaled-out'],
  [CELL_STEP_INDEX.container_start, 'container-wait', 'cold-start'],
  [CELL_STEP_INDEX.migration, 'container-wait', 'migrated'],
  [CELL_STEP_INDEX.lost, 'gpu-wait', 'restarted'],
  [CELL_STEP_INDEX.suspended, 'suspended', 'suspended'],
] as const;

/** The reasons of cells.csv that explain time in the queue, each with the cell's stage then. */
const QUEUE_STAGES: Readonly<Record<string, CellProgress['stage']>> = {
  'waited-for-gpus': 'gpu-wait',
  'waited-for-cores': 'gpu-wait',
  'waited-for-ram': 'gpu-wait',
  'waited-for-own-card': 'gpu-wait',
  'waited-for-quota': 'quota-wait',
  'kernel-starting': 'kernel-wait',
  'kernel-busy': 'kernel-wait',
} satisfies Partial<Record<DelayReason, CellProgress['stage']>>;

/** `why` says why the run cannot be repeated. */
export function sourceOfOlderRecord(
  record: RecordedRunHistory,
  why: string,
  hasKernelLines = false,
): HistorySource {
  let hasCells = false;
  let lacksHosts = record.levels.length > 0;
  for (const cell of record.cells) {
    hasCells = true;
    lacksHosts ||= cell.ranOn === -1 && cellRunInterval(cell) !== undefined;
  }
  const unrecorded: ('hosts' | 'notebooks')[] = lacksHosts ? ['hosts'] : [];
  if (record.levels.length > 0 && !hasCells) unrecorded.push('notebooks');
  return {
    policy: record.policy,
    isSimulated: record.isSimulated ?? false,
    hasKernelLines,
    tracksMemory: false,
    note: notReplayedText(why, record),
    unrecorded,
  };
}

interface Change {
  readonly at: number;
  readonly apply: (at: number) => void;
}

/**
 * Gives the record to `writer` in the order of time. Yields the time of the next lines before it
 * writes them, so that the caller can begin a part there.
 */
export function* writeOlderRecord(
  record: RecordedRunHistory,
  writer: HistoryLineWriter,
): Generator<number> {
  const cluster = new RecordedCluster(writer);
  const { hosts, sessions, levels } = record;
  const cells = [...record.cells].filter(({ status }) => status !== 'unknown');
  cells.sort((a, b) => a.submittedAt - b.submittedAt || a.cell - b.cell);
  const lastEnds = new Map<number, number>();
  for (const { session, endedAt } of cells) {
    const end = endedAt === -1 ? Number.POSITIVE_INFINITY : endedAt;
    lastEnds.set(session, Math.max(end, lastEnds.get(session) ?? 0));
  }
  const changes = [
    ...hosts.flatMap((host) => cluster.hostChanges(host)),
    ...sessions.map((session) => cluster.opening(session)),
    ...cells.flatMap((cell) => cluster.cellChanges(cell)),
    ...sessions.flatMap((each) => cluster.closing(each, lastEnds.get(each.session) ?? 0)),
    ...levels.map((level, index): Change => {
      const { hosts, notebooks, running, waiting, oracleGpus } = level;
      const totals = {
        provisioned: 1000 * level.gpus,
        allocated: 1000 * level.allocatedGpus,
        bound: 1000 * level.boundGpus,
        demanded: 1000 * level.demandedGpus,
        counts: { hosts, notebooks, running, waiting, oracleGpus },
      };
      // A row of timeline.csv describes the interval that ends at its time.
      return { at: levels[index - 1]?.at ?? 0, apply: (at) => writer.totals(at, totals) };
    }),
  ].sort((a, b) => a.at - b.at);
  for (const [index, { at, apply }] of changes.entries()) {
    if (at !== changes[index - 1]?.at) yield at;
    apply(at);
    if (levels.length === 0 && at !== changes[index + 1]?.at) cluster.writeTotals(at);
  }
}

/** Lists the changes of hosts, notebooks and cells, and keeps their sums while they are applied. */
class RecordedCluster {
  readonly #writer: HistoryLineWriter;
  readonly #notebooks = new Map<number, NotebookRecord>();
  #provisioned = 0;
  #bound = 0;
  #demanded = 0;

  constructor(writer: HistoryLineWriter) {
    this.#writer = writer;
  }

  writeTotals(at: number): void {
    // Cells that shared a GPU are each recorded with a whole one.
    const bound = Math.min(this.#bound, this.#provisioned);
    const [provisioned, demanded] = [this.#provisioned, this.#demanded];
    this.#writer.totals(at, { provisioned, allocated: bound, bound, demanded, counts: false });
  }

  hostChanges(past: PastHost): Change[] {
    const { host, gpuMillis, gpuType, pricePerHour, requestedAt, upAt, endAt, end } = past;
    const sizesMb = Array.from({ length: gpuMillis / 1000 }, () => 0);
    const coming: HostRecord = { ...NEW_HOST, gpuType, pricePerHour, requestedAt, sizesMb };
    const change = (at: number, record: HostRecord, addedMillis: number): Change => ({
      at,
      apply: () => {
        this.#provisioned += addedMillis;
        this.#writer.host(at, host, record);
      },
    });
    const changes = [change(requestedAt, coming, 0)];
    if (upAt !== -1) changes.push(change(upAt, { ...coming, state: 'up', upAt }, gpuMillis));
    const gone: HostRecord = { ...coming, state: 'gone', upAt, endAt, end };
    if (endAt !== -1) changes.push(change(endAt, gone, upAt === -1 ? 0 : -gpuMillis));
    return changes;
  }

  opening({ session, openedAt, need, gpuType, isAdopted = false }: PastSession): Change {
    const apply = (at: number): void => {
      this.#demanded += need.gpuMillis;
      const record = { ...NEW_NOTEBOOK, openedAt, need, gpuType, isAdopted };
      this.#notebooks.set(session, record);
      this.#writer.notebook(at, session, record);
    };
    return { at: openedAt, apply };
  }

  closing({ session, closedAt, need }: PastSession, lastEnd: number): Change[] {
    if (closedAt === -1) return [];
    const close = (at: number): void => {
      this.#demanded -= need.gpuMillis;
      this.#changeNotebook(at, session, () => ({ closedAt }));
    };
    const remove = (at: number): void =>
      this.#changeNotebook(at, session, () => ({ isGone: true }));
    const goneAt = Math.max(closedAt, lastEnd);
    const closed = { at: closedAt, apply: close };
    return Number.isFinite(goneAt) ? [closed, { at: goneAt, apply: remove }] : [closed];
  }

  #changeNotebook(
    at: number,
    session: number,
    change: (before: NotebookRecord) => Partial<NotebookRecord>,
  ): void {
    const before = this.#notebooks.get(session);
    if (before === undefined) return;
    const record = { ...before, ...change(before) };
    this.#notebooks.set(session, record);
    this.#writer.notebook(at, session, record);
  }

  cellChanges(past: PastCell): Change[] {
    const { session, cell, submittedAt, need, status, endedAt, ranOn } = past;
    const { reason, immediate, reused, attempt, migrations, replica } = past;
    const asked = { submittedAt, need, reason, immediate, reused, attempt, migrations, replica };
    const changes: Change[] = [];
    let record: CellProgress = { ...NEW_CELL, ...asked };
    const steps = CELL_STEPS.map(() => 0);
    steps[CELL_STEP_INDEX.gateway] = past.steps[CELL_STEP_INDEX.gateway]!;
    const add = (at: number, change: Partial<CellProgress>, soFar = steps.slice()): void => {
      const { cause, causeSince, step } = record;
      const waits = withWaitPart(record.waits, cause, causeSince, causeSince + (steps[step] ?? 0));
      const next = { ...record, ...NOT_WAITING, ...change, waits };
      record = next;
      changes.push({ at, apply: () => this.#writer.cell(at, session, cell, next, soFar) });
    };
    let at = submittedAt + steps[CELL_STEP_INDEX.gateway]!;
    for (const [step, usualStage, usualCause] of WAITS) {
      const ms = past.steps[step]!;
      if (ms === 0 || (step === CELL_STEP_INDEX.lost && status === 'aborted')) continue;
      const isExplained = step === CELL_STEP_INDEX.queue && Object.hasOwn(QUEUE_STAGES, reason);
      const stage = isExplained ? QUEUE_STAGES[reason]! : usualStage;
      const isPauseExplained = stage === 'suspended' && reason === 'waited-for-memory';
      const cause = isExplained || isPauseExplained ? (reason as WaitCause) : usualCause;
      const isQueued = stage === 'gpu-wait' || stage === 'suspended';
      add(at, { stage, step, cause, causeSince: at, queuedAt: isQueued ? at : -1 });
      steps[step] = ms;
      at += ms;
    }
    const span = cellRunInterval(past);
    if (span !== undefined) {
      add(span[0], { stage: 'running', step: CELL_STEP_INDEX.run, startedAt: span[0], ranOn });
      changes.push(...this.#leaseChanges(past, span));
    } else if (changes.length === 0 && endedAt === -1)
      add(at, { stage: 'gpu-wait', step: CELL_STEP_INDEX.queue, queuedAt: at });
    if (status === 'unfinished' || status === 'unknown') return changes;
    add(endedAt, { status, ranOn, step: -1 }, past.steps);
    const count = (before: NotebookRecord): Partial<NotebookRecord> => ({
      executed: before.executed + (status === 'completed' ? 1 : 0),
      moves: before.moves + migrations,
      lastHost: ranOn === -1 ? before.lastHost : ranOn,
    });
    return [
      ...changes,
      { at: endedAt, apply: () => this.#changeNotebook(endedAt, session, count) },
    ];
  }

  /** The record does not say which GPUs a cell had, so its lease names none. */
  #leaseChanges(
    { session, need, ranOn: host, status }: PastCell,
    [since, until]: readonly [number, number],
  ): Change[] {
    const { gpuMillis } = need;
    if (gpuMillis === 0) return [];
    const leasedShare = Math.min(1, gpuMillis / 1000);
    const lease = { host, gpus: [], gpuMillis, state: 'running' as const, since, leasedShare };
    const change = (at: number, holds: NotebookRecord['holds'], addedMillis: number): Change => ({
      at,
      apply: () => {
        this.#bound += addedMillis;
        this.#changeNotebook(at, session, () => ({ holds }));
      },
    });
    const taken = change(since, [lease], gpuMillis);
    return status === 'unfinished' ? [taken] : [taken, change(until, [], -gpuMillis)];
  }
}

const NOT_WAITING = { cause: '', causeSince: -1, queuedAt: -1 } as const;
