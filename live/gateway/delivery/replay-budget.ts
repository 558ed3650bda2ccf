import type { ReplayBuffer, ReplayEntry } from '../kernels/replay-buffer.ts';
import type { GatewayLimits } from '../limits.ts';

export type ReplayLimits = Pick<
  GatewayLimits,
  'replayBytes' | 'kernelReplayBytes' | 'kernelReplayMessages'
>;

/** Dropped at once, so that not every further message looks at all buffers. */
const ENTRIES_AT_ONCE = 256;
/** Room is made down to this share of the budget. */
const KEPT_SHARE = 0.9;

/** What the replay buffers may take, each and together. The oldest messages go first. */
export class ReplayBudget {
  readonly #limits: ReplayLimits;
  readonly #buffers = new Set<ReplayBuffer>();
  /** at least what the buffers hold: they drop entries by themselves */
  #bytes = 0;

  constructor(limits: ReplayLimits) {
    this.#limits = limits;
  }

  add(buffer: ReplayBuffer, entry: Parameters<ReplayBuffer['add']>[0]): ReplayEntry {
    const before = buffer.bytes;
    const added = buffer.add(entry);
    const { replayBytes, kernelReplayBytes, kernelReplayMessages } = this.#limits;
    while (buffer.bytes > kernelReplayBytes || buffer.length > kernelReplayMessages)
      buffer.dropOldest(1);
    this.#buffers.add(buffer);
    this.#bytes += Math.max(0, buffer.bytes - before);
    if (this.#bytes > replayBytes) this.#bytes = this.#held();
    if (this.#bytes > replayBytes) this.#makeRoom();
    return added;
  }

  forget(buffer: ReplayBuffer): void {
    this.#buffers.delete(buffer);
  }

  #held(): number {
    let bytes = 0;
    for (const buffer of this.#buffers) bytes += buffer.bytes;
    return bytes;
  }

  #makeRoom(): void {
    while (this.#bytes > this.#limits.replayBytes * KEPT_SHARE) {
      let oldest: ReplayBuffer | undefined;
      for (const buffer of this.#buffers)
        if (buffer.oldestAt < (oldest?.oldestAt ?? Number.POSITIVE_INFINITY)) oldest = buffer;
      if (oldest === undefined) return;
      this.#bytes -= oldest.dropOldest(ENTRIES_AT_ONCE);
    }
  }
}
