import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { NbosError } from '../../../core/errors.ts';
import type { CellRecord } from '../../../live/api/admin-types.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import type { NotebookOutput } from '../../../live/jupyter/folded-outputs.ts';
import { interruption } from '../../arguments.ts';

const FOLLOW_MS = 300;

interface Reading {
  /** whether to go on until the cell ends, or until Ctrl-C */
  follows: boolean;
  onOutput(output: NotebookOutput): void;
}

export function isUnfinished({ state }: Pick<CellRecord, 'state'>): boolean {
  return state === 'waiting' || state === 'running';
}

/** Reads the outputs that the gateway keeps of a cell. Returns the cell's latest record. */
export async function readOutputs(
  client: Pick<AdminClient, 'cells' | 'outputs'>,
  kernel: string,
  id: string,
  { follows, onOutput }: Reading,
): Promise<CellRecord> {
  let seen: readonly NotebookOutput[] = [];
  for (;;) {
    // The state is read first, so that the outputs of a finished cell are complete.
    const cell = (await client.cells(kernel)).find(({ msgId }) => msgId === id);
    if (cell === undefined)
      throw new NbosError(
        'request-invalid',
        `the gateway knows no cell ${id} of this kernel`,
        "It keeps the outputs of a kernel's last 64 cells, until it restarts.",
      );
    const outputs = (await client.outputs(kernel, id)) as readonly NotebookOutput[];
    for (const [at, output] of outputs.entries())
      if (!isDeepStrictEqual(output, seen[at])) onOutput(newPartOf(output, seen[at]));
    seen = outputs;
    if (!follows || !isUnfinished(cell) || interruption.signal.aborted) return cell;
    await sleep(FOLLOW_MS);
  }
}

/** The text that a stream has gained. A progress bar rewrites its last line, which is repeated. */
function newPartOf(output: NotebookOutput, before: NotebookOutput | undefined): NotebookOutput {
  if (output.output_type !== 'stream' || before?.output_type !== 'stream') return output;
  const { text } = output;
  if (text.startsWith(before.text)) return { ...output, text: text.slice(before.text.length) };
  const lines = before.text.slice(0, before.text.lastIndexOf('\n') + 1);
  return text.startsWith(lines) ? { ...output, text: `\r${text.slice(lines.length)}` } : output;
}
