import { assert } from '../errors.ts';

interface Sent {
  /** log index of the last entry in this append message */
  readonly index: number;
  readonly bytes: number;
}

/** Unacknowledged appends to one member, oldest first, limited in count and bytes. */
export class InflightAppends {
  readonly #maxCount: number;
  readonly #maxBytes: number;
  #sent: Sent[] = [];
  #bytes = 0;

  constructor(maxCount: number, maxBytes: number) {
    this.#maxCount = maxCount;
    this.#maxBytes = maxBytes;
  }

  get count(): number {
    return this.#sent.length;
  }

  get full(): boolean {
    return this.#sent.length >= this.#maxCount || this.#bytes >= this.#maxBytes;
  }

  add(index: number, bytes: number): void {
    assert(!this.full, 'an append is only sent into a window with room');
    this.#sent.push({ index, bytes });
    this.#bytes += bytes;
  }

  /** Drops the appends that are acknowledged up to `index`. */
  freeTo(index: number): void {
    let freed = 0;
    while (freed < this.#sent.length && this.#sent[freed]!.index <= index)
      this.#bytes -= this.#sent[freed++]!.bytes;
    if (freed > 0) this.#sent.splice(0, freed);
  }

  /** Forgets the oldest unacknowledged append, so that another can be sent if replies were lost. */
  freeFirst(): void {
    const first = this.#sent[0];
    if (first !== undefined) this.freeTo(first.index);
  }

  clear(): void {
    this.#sent = [];
    this.#bytes = 0;
  }
}
