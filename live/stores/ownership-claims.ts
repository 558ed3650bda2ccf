import { randomBytes } from 'node:crypto';
import { NbosError } from '../../core/errors.ts';
import { assertSupportedVersion } from '../../util/files/format-version.ts';
import type { StoreCipher } from '../protocol/keys/store-encryption.ts';
import { contentOfBytes } from './checksummed-content.ts';
import type { RetryingStore } from './retrying-store.ts';
import { storeCorruptError } from './store-errors.ts';

/**
 * A Raft group's claim to own a kernel's state in the store. Each restore from the store claims a
 * new generation number; `OwnershipClaims` describes the protocol.
 */
export interface OwnershipClaim {
  /** The generation number that is claimed. A kernel's first claim has number 1. */
  readonly generation: number;
  /** True once the claimant has taken the kernel over, or the claim has been abandoned. */
  readonly ended: boolean;
  /** when the claim was last written, in ms since the epoch on the object store's clock */
  readonly at: number;
}

/**
 * A successful claim on a kernel: its generation number, and the key of the saved state table from
 * which the kernel was restored ('' for none).
 */
export interface AcquiredClaim {
  readonly generation: number;
  readonly from: string;
}

const CLAIM = /^kernels\/[^/]+\/claims\/(\d{16})(-end)?$/;
/** Most attempts to claim ownership of a kernel. An attempt fails if another host is faster. */
const MAX_TRIES = 8;

/**
 * Decides which Raft group owns a kernel's data in the object store. A group that restores the
 * kernel claims the next generation number, looks up the newest state snapshot, and then records
 * that it has begun with that snapshot. A host of an older generation checks for claims after
 * writing a snapshot, and before reporting the save or deleting anything. So either the new owner
 * sees that snapshot, or the old owner sees the claim.
 *
 * kernels/ID/claims/N and kernels/ID/claims/N-end can each be created only once. The latter settles
 * the race between the claimant and a host that gives the claim up on its behalf.
 */
export class OwnershipClaims {
  readonly #store: RetryingStore;
  readonly #seal: StoreCipher;

  constructor(store: RetryingStore, seal: StoreCipher) {
    this.#store = store;
    this.#seal = seal;
  }

  /** Lists the ownership claims on a kernel, oldest first. */
  async list(kernel: string): Promise<OwnershipClaim[]> {
    return claimsIn(await this.#store.list(`kernels/${kernel}/claims/`));
  }

  /**
   * Claims ownership of a stored kernel under the next unused generation number, and returns it.
   */
  async claim(kernel: string): Promise<number> {
    for (let tried = 0; tried < MAX_TRIES; tried++) {
      const next = ((await this.list(kernel)).at(-1)?.generation ?? 0) + 1;
      if (await this.claimThis(kernel, next)) return next;
    }
    throw new NbosError(
      'change-refused',
      `kernel ${kernel} is being restored by several hosts at the same time`,
      'One of them should succeed. If none does, try again.',
    );
  }

  /** Claims one specific generation of a kernel. False if another host has already claimed it. */
  async claimThis(kernel: string, generation: number): Promise<boolean> {
    return (await this.#decide(keyOf(kernel, generation), {})).ours;
  }

  /**
   * Completes a claim by recording `from`, the key of the saved state table that the kernel was
   * restored from ('' for none). Returns false if the claim was abandoned meanwhile.
   */
  async begin(kernel: string, generation: number, from: string): Promise<boolean> {
    return (await this.#decide(`${keyOf(kernel, generation)}-end`, { from })).ours;
  }

  /** Abandons a claim, so that its claimant can no longer complete it. False if it is complete. */
  async giveUp(kernel: string, generation: number): Promise<boolean> {
    const { said } = await this.#decide(`${keyOf(kernel, generation)}-end`, {});
    return said.from === undefined;
  }

  /** Finds the kernel's newest claim that was completed with `begin` and not abandoned, if any. */
  async begun(
    kernel: string,
    claims: readonly OwnershipClaim[],
  ): Promise<AcquiredClaim | undefined> {
    for (const { generation, ended } of [...claims].reverse()) {
      if (!ended) continue;
      const { from } = (await this.#read(`${keyOf(kernel, generation)}-end`)) ?? {};
      if (from !== undefined) return { generation, from };
    }
    return undefined;
  }

  /** Deletes the obsolete claims that are older than `generation`. */
  async forgetBefore(
    kernel: string,
    claims: readonly OwnershipClaim[],
    generation: number,
  ): Promise<void> {
    const old = claims.filter((claim) => claim.generation < generation);
    const keys = old.map((claim) => keyOf(kernel, claim.generation));
    await this.#store.remove(keys.flatMap((key) => [key, `${key}-end`]));
  }

  /** Creates the object unless it exists. Returns its content, and whether this call wrote it. */
  async #decide(key: string, said: Said): Promise<{ ours: boolean; said: Said }> {
    const token = randomBytes(12).toString('hex');
    const text = Buffer.from(JSON.stringify({ v: 1, token, ...said }));
    const content = contentOfBytes(Buffer.concat([...this.#seal.close(key, [text])]));
    if (await this.#store.put(key, content, 'create')) return { ours: true, said };
    const there = await this.#read(key);
    if (there === undefined) throw storeCorruptError(this.#store.name, key, 'it went away');
    // The object may be from an earlier attempt of this call, whose response was lost.
    return { ours: there.token === token, said: there };
  }

  async #read(key: string): Promise<(Said & { token: string }) | undefined> {
    const sealed = await this.#store.readWhole(key, '');
    if (sealed === undefined) return undefined;
    const text = this.#seal.open(key, sealed);
    if (text === undefined)
      throw storeCorruptError(this.#store.name, key, 'it was sealed by another system, or changed');
    const said = JSON.parse(text.toString());
    assertSupportedVersion(`${this.#store.name}: ${key}`, said, 1);
    return said;
  }
}

interface Said {
  readonly from?: string;
}

/** Extracts the claims from a listing of a kernel's objects, oldest first. */
export function claimsIn(
  objects: readonly { key: string; modifiedAt: number }[],
): OwnershipClaim[] {
  const claims = new Map<number, OwnershipClaim>();
  for (const { key, modifiedAt: at } of objects) {
    const [, number, end] = CLAIM.exec(key) ?? [];
    if (number === undefined) continue;
    const generation = Number(number);
    const ended = end !== undefined || claims.get(generation)?.ended === true;
    claims.set(generation, { generation, ended, at });
  }
  return [...claims.values()].sort((a, b) => a.generation - b.generation);
}

function keyOf(kernel: string, generation: number): string {
  return `kernels/${kernel}/claims/${String(generation).padStart(16, '0')}`;
}
