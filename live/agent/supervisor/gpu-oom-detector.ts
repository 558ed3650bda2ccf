import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { mayBeOutOfMemoryError, OUT_OF_MEMORY_PATTERN } from '../../protocol/wire/gpu-memory.ts';

/** How programs report that a GPU is full. A plain "out of memory" may be about the host's RAM. */
const PRINTED = [
  'CUDA out of memory',
  'CUDA error: out of memory',
  'CUDA_ERROR_OUT_OF_MEMORY',
  'RESOURCE_EXHAUSTED: Out of memory',
  'OOM when allocating',
  'STATUS_ALLOC_FAILED',
  'cuda.memory.OutOfMemoryError',
];
const TRACEBACK = 'Traceback (most recent call last)';

/**
 * Decides whether a cell has run out of GPU memory. A script's failure does not fail the cell that
 * runs it, and shows only in the output. But a cell may also print an old log, so printed text
 * counts only together with a sign that a program has failed.
 */
export class GpuOomDetector {
  #hasPrintedError = false;
  #hasPrintedTraceback = false;

  /** Reads one of the cell's outputs, and returns whether it names a lack of GPU memory. */
  read({ header, content }: JupyterMessage): boolean {
    const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
    const isError = PRINTED.some((text) => bytes.includes(text));
    const isTraceback = bytes.includes(TRACEBACK);
    if (!(isError || isTraceback) || readField(header, 'msg_type') !== 'stream') return false;
    this.#hasPrintedError ||= isError;
    this.#hasPrintedTraceback ||= isTraceback;
    return isError;
  }

  /** Whether the reply or the output names the error, so that `hasFailed` could be true. */
  isNamedIn(reply: JupyterMessage): boolean {
    return this.#hasPrintedError || isOwnError(reply);
  }

  /**
   * `hasProgramLeft`: a program has taken GPU memory during the cell and has ended. That is the
   * only sign where its exit code is hidden, as in `python train.py | tee log`.
   */
  hasFailed(reply: JupyterMessage, usesCuda: boolean, hasProgramLeft: boolean): boolean {
    const { ename, nbos_exit_code: exitCode } = parseObject(reply.content) ?? {};
    const hasProgramFailed =
      exitCode !== undefined ||
      ename === 'CalledProcessError' ||
      (this.#hasPrintedTraceback && hasProgramLeft);
    return (usesCuda && isOwnError(reply)) || (this.#hasPrintedError && hasProgramFailed);
  }
}

/** Whether the cell or one of its commands has failed in a way that a full GPU can cause. */
export function mayBeGpuOomFailure(reply: JupyterMessage): boolean {
  const { status, ename, evalue, nbos_exit_code: exitCode } = parseObject(reply.content) ?? {};
  return status === 'error'
    ? mayBeOutOfMemoryError(String(ename), String(evalue))
    : exitCode !== undefined;
}

function isOwnError(reply: JupyterMessage): boolean {
  const { ename = '', evalue = '' } = parseObject(reply.content) ?? {};
  return OUT_OF_MEMORY_PATTERN.test(`${ename} ${evalue}`);
}
