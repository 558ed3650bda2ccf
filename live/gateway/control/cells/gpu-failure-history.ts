import { createHash } from 'node:crypto';
import type { RerunCause } from '../../../../core/state/gpu.ts';

/** How a cell's code ended. `failed` is an error or a crash that may have come from a full GPU. */
export type CodeOutcome = 'fine' | RerunCause;

/** Remembers a notebook's last failure on a GPU, so that the same code gets a turn next time. */
export class GpuFailureHistory {
  #failure: { readonly hash: string; readonly repeat: RerunCause } | undefined;

  ended(code: string, outcome: CodeOutcome): void {
    if (outcome !== 'fine') this.#failure = { hash: hashCellCode(code), repeat: outcome };
    // After an error of unknown cause, a cell in between has probably removed that cause.
    else if (this.#failure?.repeat === 'failed' || this.repeatOf(code)) this.#failure = undefined;
  }

  repeatOf(code: string): RerunCause | undefined {
    return this.#failure && this.#failure.hash === hashCellCode(code)
      ? this.#failure.repeat
      : undefined;
  }
}

export function hashCellCode(code: string): string {
  return createHash('sha256').update(code.trim()).digest('base64');
}
