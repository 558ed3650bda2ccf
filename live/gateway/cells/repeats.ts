import { createHash } from 'node:crypto';
import type { Repeat } from '../../../core/state/gpu.ts';

/** How a cell's code ended. `failed` is any other error or crash of a process that uses CUDA. */
export type CodeOutcome = 'fine' | 'failed' | 'lacked-memory';

/** Remembers a notebook's last failure on a GPU, so that the same code gets more room next time. */
export class Repeats {
  #failure: { readonly hash: string; readonly lacks: number; isLatest: boolean } | undefined;

  ended(code: string, outcome: CodeOutcome): void {
    const same = this.#failureOf(code);
    if (outcome !== 'fine') {
      const lacks = outcome === 'lacked-memory' ? (same?.lacks ?? 0) + 1 : 0;
      this.#failure = { hash: hashOf(code), lacks, isLatest: true };
    } else if (same !== undefined) this.#failure = undefined;
    else if (this.#failure !== undefined) this.#failure.isLatest = false;
  }

  repeatOf(code: string): Repeat | undefined {
    const failure = this.#failureOf(code);
    if (failure === undefined) return undefined;
    if (failure.lacks === 0) return 'failed';
    // A cell in between may have lowered the batch size, so that a turn would be for nothing.
    return failure.lacks > 1 && failure.isLatest ? 'keeps-lacking-memory' : 'lacked-memory';
  }

  #failureOf(code: string) {
    return this.#failure && this.#failure.hash === hashOf(code) ? this.#failure : undefined;
  }
}

export function hashOf(code: string): string {
  return createHash('sha256').update(code.trim()).digest('base64');
}
