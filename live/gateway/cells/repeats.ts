import { createHash } from 'node:crypto';
import type { Repeat } from '../../../core/state/gpu.ts';

/** How a cell's code ended. `failed` is an error or a crash that may have come from a full GPU. */
export type CodeOutcome = 'fine' | Repeat;

/** Remembers a notebook's last failure on a GPU, so that the same code gets a turn next time. */
export class Repeats {
  #failure: { readonly hash: string; readonly repeat: Repeat } | undefined;

  ended(code: string, outcome: CodeOutcome): void {
    if (outcome !== 'fine') this.#failure = { hash: hashOf(code), repeat: outcome };
    // After an error of unknown cause, a cell in between has probably removed that cause.
    else if (this.#failure?.repeat === 'failed' || this.repeatOf(code)) this.#failure = undefined;
  }

  repeatOf(code: string): Repeat | undefined {
    return this.#failure && this.#failure.hash === hashOf(code) ? this.#failure.repeat : undefined;
  }
}

export function hashOf(code: string): string {
  return createHash('sha256').update(code.trim()).digest('base64');
}
