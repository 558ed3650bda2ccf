import { PendingRequests } from '../../../util/async/pending-requests.ts';
import { hostUnreachableError, type SendToPeer } from './sender.ts';

/** A host's answer to an offer of blobs: the hashes that it does not have. */
export interface MissingBlobsReply {
  missing: readonly string[];
  /** True if the host could not hard-link any offered file, as when it is on another machine. */
  far?: boolean;
  /** The most that one save should write to the host's disk. Absent if unknown or unneeded. */
  spareBytes?: number | undefined;
}

/** Asks other hosts which blobs they lack. */
export class BlobOfferClient {
  readonly #carry: SendToPeer;
  readonly #open = new PendingRequests<string, MissingBlobsReply>();
  #made = 0;

  constructor(carry: SendToPeer) {
    this.#carry = carry;
  }

  /** Resolves with the offered blobs that the host lacks. Rejects `peer-unreachable`. */
  ask(
    host: string,
    offer: { kernel: string; hashes: readonly string[]; folder?: string; origin?: string },
    waitMs: number,
  ): Promise<MissingBlobsReply> {
    const id = ++this.#made;
    const silent = (): Error => hostUnreachableError(host, `silent for ${Math.round(waitMs)} ms`);
    return this.#open.expect(host, id, waitMs, silent, () => {
      if (!this.#carry(host, { t: 'offer-blobs', id, ...offer }))
        throw hostUnreachableError(host, 'there is no link');
    });
  }

  answered(host: string, id: number, lacks: MissingBlobsReply): void {
    this.#open.take(host, id)?.resolve(lacks);
  }

  /** Rejects the pending offers to one host, or to all if `host` is undefined. */
  fail(host: string | undefined, why: string): void {
    for (const { party, reject } of this.#open.takeAll(host))
      reject(hostUnreachableError(party, why));
  }
}
