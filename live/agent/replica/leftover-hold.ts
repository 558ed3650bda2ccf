import type { Delta } from '../../protocol/log/entries.ts';
import { type PinFields, withoutLeftovers } from '../../protocol/log/reasons-to-keep-process.ts';
import type { SupervisedProcess } from '../supervisor/supervised-process.ts';
import type { ReplicaStateTable } from './log-state-and-blobs.ts';

/** How long a leftover, such as an autograd graph, keeps the process after a cell has used it. */
const HOLD_MS = 10 * 60_000;

export interface LeftoverHoldDependencies {
  readonly process: SupervisedProcess;
  readonly table: ReplicaStateTable;
}

/** Decides whether the kernel's leftovers still keep its process. Afterwards they are no pins. */
export class LeftoverHold {
  readonly #deps: LeftoverHoldDependencies;
  /** The log's `nextAttempt` at the last release, which lasts until the next cell. */
  #releasedAt: number | undefined;
  #wasHeld = false;

  constructor(deps: LeftoverHoldDependencies) {
    this.#deps = deps;
  }

  get #isHeld(): boolean {
    const { process, table } = this.#deps;
    const { leftoversUsedAt } = process.facts;
    if (leftoversUsedAt === undefined || this.#releasedAt === table.log.nextAttempt) return false;
    return Date.now() < leftoversUsedAt + HOLD_MS;
  }

  /** Call when the kernel's owner asks for hibernation, which never waits for a leftover. */
  release(): void {
    this.#releasedAt = this.#deps.table.log.nextAttempt;
  }

  /** Whether the hold has ended since the last call. */
  takeEnd(): boolean {
    const wasHeld = this.#wasHeld;
    this.#wasHeld = this.#isHeld;
    return wasHeld && !this.#wasHeld;
  }

  /** The state with only those pins that keep the process now. */
  inForce<State extends PinFields & Pick<Delta, 'unreplicated'>>(state: State): State {
    return this.#isHeld ? state : withoutLeftovers(state);
  }
}
