import { createHash } from 'node:crypto';
import type { Repeat } from '../../../core/state/gpu.ts';

/** How a cell's code ended. `failed` is an error or a crash that may have come from a full GPU. */
export type CodeOutcome = 'fine' | Repeat;

/** Errors that more GPU memory would not prevent. An out-of-memory error is judged by the host. */
const NOT_FOR_MEMORY =
  /^(KeyboardInterrupt|(Name|UnboundLocal|Syntax|Indentation|Import|ModuleNotFound|Attribute|Type|Key|Index|FileNotFound|ZeroDivision|OutOfMemory)Error)$/;
/** PyTorch raises RuntimeError or ValueError for everyday mistakes, so only the text tells them. */
const TENSOR_MISTAKE =
  /shape|size|dimension|dtype|scalar type|input type|same device|requires? grad|backward through|inplace|state_dict/i;
const NAMES_MEMORY = /memory|alloc|\bOOM\b|\bV?RAM\b|KV cache|cublas|cudnn|nccl/i;

/** Whether a full GPU can have caused this error, as when a library checks the free memory. */
export function mayBeForMemory(name: string, text: string): boolean {
  if (NOT_FOR_MEMORY.test(name)) return false;
  const isMistake = /^(Runtime|Value)Error$/.test(name) && TENSOR_MISTAKE.test(text);
  return !isMistake || NAMES_MEMORY.test(text);
}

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
