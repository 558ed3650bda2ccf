import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { NbosError } from '../../core/errors.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import type { CellRecord } from '../protocol/api/admin-types.ts';
import type { NotebookOutput } from '../protocol/jupyter/output-collector.ts';
import type { AdminClient } from './admin-client.ts';

const FOLLOW_MS = 300;
const MAX_NESTED_BARS = 8;
const MIN_UPDATE_MS = 30_000;

interface Reading {
  /** whether to go on until the cell ends, or until Ctrl-C */
  follows: boolean;
  onOutput(output: NotebookOutput): void;
}

export function isCellUnfinished({ state }: Pick<CellRecord, 'state'>): boolean {
  return state === 'waiting' || state === 'running';
}

/** Reads the outputs that the gateway keeps of a cell. Returns the cell's latest record. */
export async function readOutputs(
  client: Pick<AdminClient, 'cells' | 'outputs'>,
  kernel: string,
  id: string,
  { follows, onOutput }: Reading,
): Promise<CellRecord> {
  const seen: NotebookOutput[] = [];
  let nextUpdateAt = 0;
  for (;;) {
    // The state is read first, so that the outputs of a finished cell are complete.
    const cell = (await client.cells(kernel)).find(({ msgId }) => msgId === id);
    if (cell === undefined)
      throw new NbosError(
        'request-invalid',
        `the gateway knows no cell ${id} of this kernel`,
        "It keeps the outputs of a kernel's last 64 cells.",
      );
    const outputs = (await client.outputs(kernel, id)) as readonly NotebookOutput[];
    seen.length = Math.min(seen.length, outputs.length);
    const isLast = !follows || !isCellUnfinished(cell) || interruptController.signal.aborted;
    for (const [at, output] of outputs.entries()) {
      if (isDeepStrictEqual(output, seen[at])) continue;
      const isUpdate = 'data' in output && seen[at]?.output_type === output.output_type;
      // A notice or a table of progress can be rewritten every second.
      if (isUpdate && !isLast && performance.now() < nextUpdateAt) continue;
      if ('data' in output) nextUpdateAt = performance.now() + MIN_UPDATE_MS;
      onOutput(newPartOf(output, seen[at]));
      seen[at] = output;
    }
    if (isLast) return cell;
    await sleep(FOLLOW_MS);
  }
}

/**
 * Returns the text that was added to a stream output since `before`. If a progress bar has
 * rewritten the last lines, the result moves the cursor back and repeats these lines.
 */
function newPartOf(output: NotebookOutput, before: NotebookOutput | undefined): NotebookOutput {
  if (output.output_type !== 'stream' || before?.output_type !== 'stream') return output;
  const { text } = output;
  if (text.startsWith(before.text)) return { ...output, text: text.slice(before.text.length) };
  let end = before.text.length;
  for (let up = 0; up < (before.text.endsWith('\n') ? 1 : MAX_NESTED_BARS); up++) {
    const start = before.text.slice(0, end).lastIndexOf('\n') + 1;
    if (text.startsWith(before.text.slice(0, start)))
      return { ...output, text: `${'\u001b[A'.repeat(up)}\r${text.slice(start)}` };
    end = start - 1;
  }
  return output;
}
