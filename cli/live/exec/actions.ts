import { randomBytes } from 'node:crypto';
import { text as readAll } from 'node:stream/consumers';
import { NbosError } from '../../../core/errors.ts';
import {
  type Arguments,
  demandedText,
  isSet,
  numberOf,
  printNote,
  printResult,
  textOf,
} from '../../arguments.ts';
import { connect, connectToKernel } from '../inspect/inspect-actions.ts';
import { isUnfinished, readOutputs } from '../inspect/kept-outputs.ts';
import { CellPrinter } from './cell-printer.ts';
import { kernelOf } from './notebook-kernel.ts';
import { type Outcome, SentCell } from './sent-cell.ts';

/** EX_TEMPFAIL of sysexits.h: the cell has not ended yet. */
const UNFINISHED = 75;
const INTERRUPTED = 130;
const KERNEL_ID_CHARS = 8;
/** Node's timers fire at once for longer times. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** `nbos exec`: runs one cell in a notebook's kernel, and prints its outputs. */
export async function execCode(given: Arguments): Promise<void> {
  // Until the cell is sent, a signal ends this command at once.
  process.removeAllListeners('SIGINT').removeAllListeners('SIGTERM');
  if (isSet(given, 'detach') && given['wait'] !== undefined)
    throw new NbosError('usage', 'expected either --detach or --wait');
  const code = await codeOf(given);
  const client = connect();
  const id = randomBytes(6).toString('hex');
  const printer = new CellPrinter(given, id);
  const kernel = await kernelOf(client, demandedText(given, 'notebook'), {
    mayCreate: isSet(given, 'create'),
    onNote: (text) => printer.note(text),
  });
  if (isSet(given, 'interrupt')) {
    const running = (await client.cells(kernel)).find(isUnfinished);
    await client.send(`/api/kernels/${kernel}/interrupt`, { method: 'POST' });
    const text = running ? 'the cell is being interrupted' : 'no cell is running';
    return printResult(given, text, { kernel, id: running?.msgId ?? null });
  }
  const cell = new SentCell(client, kernel, id, printer);
  let isInterrupted = false;
  // After the first Ctrl-C no listener is left, so a second one ends this command.
  process.once('SIGINT', () => {
    isInterrupted = true;
    cell.interrupt().catch((error: Error) => printer.note(`not interrupted: ${error.message}`));
  });
  const waitMs = isSet(given, 'detach') ? 0 : numberOf(given, 'wait');
  const leaving = new Promise((resolve) => {
    // A program that limits the time of its commands must not end a training by that.
    process.once('SIGTERM', resolve);
    if (waitMs !== undefined) setTimeout(resolve, Math.min(waitMs, MAX_TIMER_MS)).unref();
  });
  const outcome = await cell.run(code, leaving).catch((error: unknown) => {
    printer.close();
    if (!(error instanceof NbosError) || error.code !== 'gateway-unreachable') throw error;
    const hint = `The cell may still run, so do not send it again. When the server is back: ${logsCommand(kernel, id)}`;
    throw new NbosError(error.code, error.message, hint);
  });
  conclude(given, { kernel, id }, outcome, printer);
  if (isInterrupted && process.exitCode === 1) process.exitCode = INTERRUPTED;
  if (isSet(given, 'detach') && isUnfinished(outcome)) process.exitCode = 0;
}

async function codeOf(given: Arguments): Promise<string> {
  // yargs reads a lone "-" as ''.
  const typed = textOf(given, 'code') || undefined;
  if (isSet(given, 'interrupt')) {
    if (typed === undefined) return '';
    throw new NbosError('usage', '--interrupt takes no code');
  }
  const isPiped = !process.stdin.isTTY && !process.argv.includes('');
  const code = typed ?? (isPiped ? await readAll(process.stdin) : '');
  if (code.trim() !== '') return code;
  const hint = `Give it as an argument or on standard input: nbos exec NOTEBOOK 'print(1)'`;
  throw new NbosError('usage', 'there is no code to run', hint);
}

/** `nbos logs KERNEL --id ID`: prints a cell from its start, as `nbos exec` would have. */
export async function showCell(given: Arguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const id = demandedText(given, 'id');
  const printer = new CellPrinter(given, encodeURIComponent(id).replaceAll('.', '_'));
  const cell = await readOutputs(client, kernel.id, id, {
    follows: isSet(given, 'follow'),
    onOutput: (output) => printer.add(output),
  });
  conclude(given, { kernel: kernel.id, id }, cell, printer);
}

function logsCommand(kernel: string, id: string): string {
  return `nbos logs ${kernel.slice(0, KERNEL_ID_CHARS)} --id ${id} --follow`;
}

function conclude(
  given: Arguments,
  { kernel, id }: { kernel: string; id: string },
  { state, count }: Outcome,
  printer: CellPrinter,
): void {
  const printed = printer.close();
  if (isSet(given, 'json')) printResult(given, '', { kernel, id, state, count, ...printed });
  else if (isUnfinished({ state })) {
    const command = logsCommand(kernel, id);
    printNote(given, `NotebookOS: the cell is still ${state}. To see its output: ${command}`);
  } else if (state === 'aborted' && !printer.hasError)
    printer.note('the cell was cancelled: a cell before it failed, or the kernel was stopped.');
  else if (state === 'error' && !printer.hasError)
    printer.note('the cell has failed or was interrupted. Its output is gone, as after a restart.');
  process.exitCode = isUnfinished({ state }) ? UNFINISHED : Number(state !== 'ok');
}
