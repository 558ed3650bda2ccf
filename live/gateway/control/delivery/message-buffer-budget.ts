import type { GatewayLimits } from '../../limits.ts';
import type { ReplayBuffer, ReplayEntry } from '../kernels/replay-buffer.ts';

/** Limits on the messages that are buffered for reconnecting clients. */
export type ReplayLimits = Pick<
  GatewayLimits,
  'replayBytes' | 'kernelReplayBytes' | 'kernelReplayMessages'
>;

/**
 * How many messages are evicted from a replay buffer at once. Eviction is batched, because finding
 * the oldest buffer takes a scan of all of them.
 */
const ENTRIES_AT_ONCE = 256;
/** Once all replay buffers together exceed `replayBytes`, they are cut to this fraction of it. */
const KEPT_SHARE = 0.9;
/**
 * Fraction of a kernel's replay buffer limit that may hold the outputs of evicted messages, merged
 * as a notebook would show them.
 */
const FOLDED_SHARE = 0.25;

/** Enforces the replay buffers' limits, per kernel and in total. Evicts the oldest first. */
export class ReplayBudget {
  readonly #limits: ReplayLimits;
  readonly #buffers = new Set<ReplayBuffer>();
  /** upper bound on the bytes in all replay buffers; inexact, as buffers drop entries themselves */
  #bytes = 0;

  constructor(limits: ReplayLimits) {
    this.#limits = limits;
  }

  add(buffer: ReplayBuffer, entry: Parameters<ReplayBuffer['add']>[0]): ReplayEntry {
    const before = buffer.bytes;
    const added = buffer.add(entry);
    const { replayBytes, kernelReplayBytes, kernelReplayMessages } = this.#limits;
    while (buffer.length > (buffer.bytes > kernelReplayBytes ? 0 : kernelReplayMessages))
      buffer.evictOldest(kernelReplayBytes * FOLDED_SHARE);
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
