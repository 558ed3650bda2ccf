import pLimit from 'p-limit';
import { inBackground } from '../../background.ts';
import { filesOf, mergeDeltas } from '../../log/delta.ts';
import type { Delta, StateEntry } from '../../log/entries.ts';
import type { Group } from '../raft/group.ts';
import type { Logger } from '../raft/options.ts';
import type { ReplicaLimits } from './options.ts';
import type { KernelProcess } from './process.ts';
import type { KernelTable } from './state-table.ts';

export interface ChangesOf {
  readonly kernel: string;
  readonly process: KernelProcess;
  readonly table: KernelTable;
  readonly group: Group;
  readonly limits: ReplicaLimits;
  readonly log: Logger;
  now(): number;
}

interface Change {
  readonly n: number;
  readonly delta: Delta;
  /** of the process that made it: with its end the change is lost */
  readonly generation: number;
}

/** The pause after a failure doubles so often. */
const MOST_DOUBLINGS = 6;
/** Half of the least `blobKeepMs`. */
const SLOW_COPY_MS = 5_000;

/**
 * Changes that no END brings: what timers and threads do between cells, and saves inside one. The
 * process tells each change once, and a STATE can be lost. So each STATE and END holds
 * all earlier changes that the log has not confirmed.
 */
export class Changes {
  readonly #of: ChangesOf;
  #unconfirmed: readonly Change[] = [];
  #n = 0;
  #failures = 0;
  #at: number | undefined;
  #asking = false;
  /** One STATE is under way at a time, also when a cell saves faster than hosts can copy. */
  readonly #inTurn = pLimit(1);

  constructor(of: ChangesOf) {
    this.#of = of;
  }

  /** In no entry that was applied yet. */
  #pending(): readonly Change[] {
    const { generation } = this.#of.process;
    this.#unconfirmed = this.#unconfirmed.filter((each) => each.generation === generation);
    return this.#unconfirmed;
  }

  /** The process has changes that no entry has. */
  get isAhead(): boolean {
    return this.#pending().length > 0;
  }

  /** Hashes of the files of those changes. */
  files(): string[] {
    return filesOf(this.#pending().flatMap(({ delta }) => delta.units)).map(({ hash }) => hash);
  }

  /** `n` of the latest STATE, for an END that makes up for it. */
  get n(): number {
    return this.#n;
  }

  /** An END of this process was applied, with the changes up to STATE `n` in it. */
  afterCell(n: number): void {
    this.#unconfirmed = this.#unconfirmed.filter((each) => each.n > n);
    this.#at = this.#of.now() + this.#of.limits.collectAfterMs;
  }

  /** `isIdle`: this replica is the executor, and no cell runs. */
  tick(isIdle: boolean): void {
    const { now, process, table, limits, log, kernel } = this.#of;
    if (this.#at === undefined || now() < this.#at || this.#asking) return;
    if (!isIdle || process.state !== 'ready') return;
    this.#at = undefined;
    this.#asking = true;
    this.collect()
      .then(() => {
        this.#failures = 0;
      })
      .catch((error: unknown) => {
        this.#failures = Math.min(MOST_DOUBLINGS, this.#failures + 1);
        log.warn({ kernel, err: error }, 'changes between cells are not in the log yet');
      })
      .finally(() => {
        this.#asking = false;
        if (table.log.pinned.length > 0 || this.#failures > 0 || this.isAhead)
          this.#at ??= now() + limits.collectEveryMs * 2 ** this.#failures;
      });
  }

  /** A widget's message is on its way to the process, where a callback may change variables. */
  expectChange(): void {
    this.#at ??= this.#of.now() + this.#of.limits.collectAfterMs;
  }

  /** Resolves when the log has all that changed since the last cell, and rejects otherwise. */
  async collect(flush = false): Promise<void> {
    const { process } = this.#of;
    const { generation, state } = process;
    if (state !== 'ready') return;
    const delta = await process.use((runtime) => runtime.collect(flush));
    if (generation === process.generation) await (delta ? this.#propose(delta) : this.#send());
  }

  /** A save that the user asked for inside a cell. */
  found(delta: Delta): void {
    const { log, kernel } = this.#of;
    inBackground(log, 'a save was not kept', this.#propose(delta), { kernel });
  }

  #propose(delta: Delta): Promise<void> {
    const { process, table } = this.#of;
    this.#n = Math.max(this.#n + 1, table.log.applied);
    this.#unconfirmed = [...this.#pending(), { n: this.#n, delta, generation: process.generation }];
    return this.#send();
  }

  #send(): Promise<void> {
    return this.#inTurn(() => this.#sendPending());
  }

  async #sendPending(): Promise<void> {
    const { table, group, now } = this.#of;
    const pending = this.#pending();
    const n = pending.at(-1)?.n;
    if (n === undefined) return;
    const { epoch } = table.log;
    const whole = pending.map((each) => each.delta).reduce(mergeDeltas);
    const from = now();
    const delta = await table.keep(whole, group.voterHosts);
    // Between cells, other hosts keep a file that no entry names for `blobKeepMs` only.
    if (!table.log.running && now() - from > SLOW_COPY_MS)
      await table.keep(whole, group.voterHosts);
    const entry: StateEntry = { v: 1, type: 'state', epoch, executor: group.member, n, delta };
    if (this.#pending().some((each) => each.n === n)) await group.propose([entry]);
  }

  /** Its STATE was applied. False for one of another life. */
  confirmed(n: number | undefined): boolean {
    const at = this.#pending().findIndex((each) => each.n === n);
    this.#unconfirmed = this.#unconfirmed.slice(at + 1);
    return at >= 0;
  }

  /** A change together with the earlier changes that the log has not confirmed. */
  complete(delta: Delta): Delta {
    return this.#pending().reduceRight((later, each) => mergeDeltas(each.delta, later), delta);
  }
}
