import { setTimeout as sleep } from 'node:timers/promises';
import { stripVTControlCharacters } from 'node:util';
import { pluralize } from '../../../core/number-text.ts';
import { AdminClient, findKernelByName } from '../../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../../live/client/running-systems.ts';
import { isCellUnfinished, readOutputs } from '../../../live/client/stored-outputs.ts';
import type { KernelStatus } from '../../../live/protocol/api/admin-types.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import {
  getNumber,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { outputsText } from './outputs-text.ts';
import { kernelsText, statusText } from './status-text.ts';

const WATCH_MS = 1_000;
const CLEAR_SCREEN = '\u001b[2J\u001b[H';

/** A client for the admin API of the running system. */
export function connectAdminClient(): AdminClient {
  return new AdminClient(findGatewayAddress());
}

/** Returns an admin API client, and the status of the kernel named by the KERNEL argument. */
export async function connectToKernel(
  given: ParsedArguments,
): Promise<{ client: AdminClient; kernel: KernelStatus }> {
  const client = connectAdminClient();
  const { kernels } = await client.status();
  return { client, kernel: findKernelByName(kernels, requireString(given, 'kernel')) };
}

/** `nbos status`: prints the GPUs, hosts and kernels, once or with `--watch` every second. */
export async function showStatus(given: ParsedArguments): Promise<void> {
  const client = connectAdminClient();
  const showsRaft = isFlagSet(given, 'raft');
  if (!isFlagSet(given, 'watch')) {
    const status = await client.status();
    printResult(given, statusText(status, showsRaft), status);
    return;
  }
  const screen = process.stdout.isTTY ? CLEAR_SCREEN : '';
  while (!interruptController.signal.aborted) {
    const status = await client.status();
    if (isFlagSet(given, 'json')) process.stdout.write(`${JSON.stringify(status)}\n`);
    else process.stdout.write(`${screen}${statusText(status, showsRaft)}\n`);
    await pause(WATCH_MS);
  }
  // Ctrl-C is the normal way to end --watch, so exit with success.
  process.exit(0);
}

/** Sleeps for `ms`, or until Ctrl-C. */
async function pause(ms: number): Promise<void> {
  await sleep(ms, undefined, { signal: interruptController.signal }).catch(() => undefined);
}

/** `nbos kernels`: prints a table of the kernels with their hosts and states. */
export async function showKernels(given: ParsedArguments): Promise<void> {
  const { kernels } = await connectAdminClient().status();
  printResult(given, kernels.length === 0 ? 'no kernels' : kernelsText(kernels), kernels);
}

/** `nbos logs KERNEL`: prints the output of the latest cells that started (`--cells`, default 1). */
export async function showKernelLogs(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const known = await client.cells(kernel.id);
  const follows = isFlagSet(given, 'follow') && !isFlagSet(given, 'json');
  // A cell that waits for a GPU is the one to follow, and not the finished cell before it.
  const next = follows ? known.find(isCellUnfinished) : undefined;
  const shown = known.filter((cell) => cell.state !== 'waiting' || cell === next);
  const wanted = shown.slice(-getNumber(given, 'cells')!);
  if (wanted.length === 0) printNote(given, 'no cell of this kernel has run yet');
  const all: unknown[] = [];
  for (const cell of wanted) {
    if (isFlagSet(given, 'json')) {
      all.push({ ...cell, outputs: await client.outputs(kernel.id, cell.msgId) });
      continue;
    }
    if (wanted.length > 1) process.stdout.write(`[${cell.count || cell.cell}] ${cell.state}\n`);
    await readOutputs(client, kernel.id, cell.msgId, {
      follows: follows && cell === wanted.at(-1),
      onOutput: (output) => {
        const text = outputsText([output]);
        // IPython colours tracebacks, whoever reads them.
        const isPlain = !process.stdout.isTTY && output.output_type === 'error';
        process.stdout.write(isPlain ? stripVTControlCharacters(text) : text);
      },
    });
  }
  if (isFlagSet(given, 'json')) printResult(given, '', all);
}

/** `nbos output`: writes a kernel's cell outputs into the notebook file given by `--into`. */
export async function saveOutput(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const file = requireString(given, 'into');
  const cells = await client.cells(kernel.id);
  const ran = cells.filter(({ state, lacksOutputs }) => state !== 'waiting' && !lacksOutputs);
  const gone = cells.filter(({ lacksOutputs }) => lacksOutputs).length;
  if (gone > 0)
    printNote(
      given,
      `left as in the file: ${pluralize(gone, 'cell')} from before a restart of the server`,
    );
  const withOutputs = await Promise.all(
    ran.map(async (cell) => ({ ...cell, outputs: await client.outputs(kernel.id, cell.msgId) })),
  );
  const { fillNotebookOutputs, LocalNotebook } = await import(
    '../../../live/client/notebook/notebook-file.ts'
  );
  const notebook = new LocalNotebook(file, client, (note) => printNote(given, note));
  const { filled, missed } = await notebook.change((text) =>
    fillNotebookOutputs(text, withOutputs),
  );
  const rest = missed === 0 ? '' : `; not in the file: ${pluralize(missed, 'cell')} that ran`;
  const text = `${file}: outputs of ${pluralize(filled, 'cell')}${rest}`;
  printResult(given, text, { file, filled, missed });
}
