import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';
import {
  isNewer,
  type LeadershipRequest,
  type LeaderVoteAnswer,
  NO_STATE_VERSION,
  type SealedGatewayState,
} from '../../protocol/wire/gateway-leadership.ts';

type Ask = Extract<LeadershipRequest, { t: 'follow' }>;

const FILE = 'gateway-state.json';
const MEMORY = z.object({
  v: z.literal(1),
  claimed: z.int(),
  term: z.int(),
  change: z.int(),
  sealed: z.string(),
});
type Memory = z.infer<typeof MEMORY>;
const NOTHING: Memory = { v: 1, claimed: 0, ...NO_STATE_VERSION, sealed: '' };

/**
 * This host's vote on which of two gateways leads. The host supports one gateway at a time, and
 * keeps a durable copy of the gateways' state.
 */
export class GatewayVoter {
  readonly #path: string;
  readonly #now: () => number;
  readonly #startedAt: number;
  #memory: Memory;
  #by = '';
  /**
   * Time until which this host has promised to follow only the gateway `#by`. Undefined if it has
   * made no promise since the agent started.
   */
  #until: number | undefined;
  readonly #queue = pLimit(1);

  private constructor(path: string, memory: Memory, now: () => number) {
    this.#path = path;
    this.#memory = memory;
    this.#now = now;
    this.#startedAt = now();
  }

  /**
   * Loads this host's copy of the gateways' state from `folder`, if there is one.
   * @throws NbosError file-corrupt, format-version
   */
  static async open(folder: string, now = () => performance.now()): Promise<GatewayVoter> {
    const path = join(folder, FILE);
    const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
    if (text === undefined) return new GatewayVoter(path, NOTHING, now);
    const memory = MEMORY.safeParse(parseVersionedJson(path, text, 1));
    if (memory.success) return new GatewayVoter(path, memory.data, now);
    throw new NbosError(
      'file-corrupt',
      `${path} does not hold what this host keeps for its gateways`,
      'Remove it while the other voters run: they keep the same.',
    );
  }

  follow({ by, forMs }: Ask): LeaderVoteAnswer {
    const now = this.#now();
    // Before its restart, this agent may have promised to follow another gateway.
    const until = this.#until ?? this.#startedAt + forMs;
    const follows = by === this.#by || now >= until;
    if (follows) {
      this.#by = by;
      this.#until = now + forMs;
    }
    const { claimed, term, change } = this.#memory;
    return { follows, kept: { term, change }, claimed };
  }

  kept(): SealedGatewayState {
    const { term, change, sealed } = this.#memory;
    return { term, change, sealed };
  }

  /**
   * Reserves a leadership term for a gateway, and resolves once that is on disk.
   * @throws NbosError change-refused if the term is already claimed
   */
  claim(term: number): Promise<void> {
    return this.#change((memory) => {
      if (term > memory.claimed) return { ...memory, claimed: term };
      throw new NbosError('change-refused', `term ${term} of the gateways is claimed already`);
    });
  }

  /** Stores a copy of the gateways' state. Resolves once it, or a newer state, is on disk. */
  keep({ term, change, sealed }: SealedGatewayState): Promise<void> {
    return this.#change((memory) =>
      isNewer({ term, change }, memory) ? { ...memory, term, change, sealed } : memory,
    );
  }

  /** Applies and persists changes one at a time. */
  #change(change: (memory: Memory) => Memory): Promise<void> {
    return this.#queue(async () => {
      const next = change(this.#memory);
      if (next === this.#memory) return;
      await writeFileAtomically(this.#path, `${JSON.stringify(next)}\n`);
      this.#memory = next;
    });
  }
}
