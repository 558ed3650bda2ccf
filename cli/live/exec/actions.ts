import { randomBytes } from 'node:crypto';
import { text as readAll } from 'node:stream/consumers';
import { NbosError } from '../../../core/errors.ts';
import {
  formatCellSelection,
  type SelectedCell,
} from '../../../live/client/exec/cell-selection.ts';
import { findOrStartKernel } from '../../../live/client/exec/notebook-kernel.ts';
import { NotebookWriter } from '../../../live/client/exec/notebook-writer.ts';
import { RemainingNotebookCells } from '../../../live/client/exec/remaining-cells.ts';
import { isCellUnfinished, readOutputs } from '../../../live/client/stored-outputs.ts';
import { withSenderPrefix } from '../../../live/protocol/jupyter/user-notes.ts';
import { EXEC_CELL_ID_DIGITS } from '../../../live/protocol/notebook/model.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { connectAdminClient, connectToKernel } from '../inspect/inspect-actions.ts';
import { CellPrinter } from './cell-printer.ts';
import {
  buildCellResult,
  CellRunner,
  type ExecCellResult,
  followLogsCommandText,
} from './cell-runner.ts';

/** EX_TEMPFAIL of sysexits.h: the cell has not ended yet. */
const UNFINISHED = 75;
const INTERRUPTED = 130;
const EXCLUSIVE_FLAGS = [
  ['detach', 'wait'],
  ['cells', 'append'],
  ['cells', 'detach'],
  ['cells', 'interrupt'],
  ['append', 'interrupt'],
] as const;
const STOPS: Record<ExecCellResult['state'], string> = {
  ok: 'has ended',
  error: 'has failed',
  aborted: 'was cancelled',
  waiting: 'is still waiting',
  running: 'is still running',
};

/** `nbos exec`: runs code or a notebook's cells in the notebook's kernel, and prints outputs. */
export async function execCode(given: ParsedArguments): Promise<void> {
  // Remove the signal handlers, so that a signal ends this command at once until a cell is sent.
  process.removeAllListeners('SIGINT').removeAllListeners('SIGTERM');
  checkFlags(given);
  const code = await codeOf(given);
  const client = connectAdminClient();
  const name = requireString(given, 'notebook');
  const firstId = newCellId();
  const printer = new CellPrinter(given, firstId);
  const onNote = (text: string): void => printer.note(text);
  const kernel = await findOrStartKernel(client, name, {
    mayCreate: isFlagSet(given, 'create'),
    onNote,
  });
  if (isFlagSet(given, 'interrupt')) {
    const running = (await client.cells(kernel)).find(isCellUnfinished);
    await client.send(`/api/kernels/${kernel}/interrupt`, { method: 'POST' });
    const text = running ? 'the cell is being interrupted' : 'no cell is running';
    return printResult(given, text, { kernel, id: running?.msgId ?? null });
  }
  const choice = getString(given, 'cells');
  const writes = choice !== undefined || isFlagSet(given, 'append');
  const writer = new NotebookWriter(client, kernel, isFile(name) ? name : undefined, onNote);
  if (writes) await writer.catchUp();
  const file = writer.open(name);
  // Read the notebook now, so that a damaged file is rejected before any code runs.
  const notebook = writes ? await file.read() : undefined;
  const queue =
    choice === undefined ? undefined : new RemainingNotebookCells(file, notebook!, choice, onNote);
  let cell: SelectedCell | undefined = queue ? queue.take() : { code };
  if (cell === undefined) printer.note(`--cells ${choice}: ${name} has no code to run there.`);
  const run = new CellRunner({ given, client, kernel, printer, writer, writes });
  const results: (ExecCellResult & { cell: number | undefined })[] = [];
  let stop = '';
  try {
    for (; cell !== undefined; cell = queue?.take()) {
      if (results.length > 0) printer.nextCell();
      const result = await run.run(cell, results.length === 0 ? firstId : newCellId());
      results.push({ ...result, cell: cell.place && cell.place.at + 1 });
      await queue?.reread();
      const goesOn = result.state === 'ok' || (result.state === 'error' && cell.mayFail);
      if (goesOn && !result.hasExited && !run.isInterrupted) continue;
      stop = stopText(name, cell, result, queue?.rest ?? []);
      break;
    }
  } catch (error) {
    // The earlier cells' outputs belong in the file, but the first error is the one to report.
    await succeeds(run.finish());
    throw error;
  }
  await run.finish();
  const last = results.at(-1) ?? { id: firstId, state: 'ok', count: 0 };
  const isComplete = choice !== undefined && stop === '';
  const ran = choice && results.map(({ cell, id, state, count }) => ({ cell, id, state, count }));
  const state = isComplete ? 'ok' : last.state;
  conclude(given, { kernel, ...last, state, ...(ran && { cells: ran }) }, printer);
  queue?.noteMissed();
  if (stop !== '') printer.note(stop);
  if (run.isInterrupted && (process.exitCode === 1 || queue?.rest.length))
    process.exitCode = INTERRUPTED;
  if (isFlagSet(given, 'detach') && isCellUnfinished(last)) process.exitCode = 0;
}

function newCellId(): string {
  return randomBytes(EXEC_CELL_ID_DIGITS / 2).toString('hex');
}

function isFile(name: string): boolean {
  return name.endsWith('.ipynb');
}

function checkFlags(given: ParsedArguments): void {
  const has = (flag: string): boolean => given[flag] !== undefined && given[flag] !== false;
  for (const [one, other] of EXCLUSIVE_FLAGS)
    if (has(one) && has(other))
      throw new NbosError('usage', `expected either --${one} or --${other}`);
  const writing = ['cells', 'append'].find(has);
  if (writing !== undefined && !isFile(requireString(given, 'notebook')))
    throw new NbosError('usage', `--${writing} needs an .ipynb file, not the id of a kernel`);
}

async function codeOf(given: ParsedArguments): Promise<string> {
  // yargs reads a lone "-" as ''.
  const typed = getString(given, 'code') || undefined;
  if (isFlagSet(given, 'interrupt') || given['cells'] !== undefined) {
    if (typed === undefined) return '';
    throw new NbosError(
      'usage',
      `--${isFlagSet(given, 'interrupt') ? 'interrupt' : 'cells'} takes no code`,
    );
  }
  const isPiped = !process.stdin.isTTY && !process.argv.includes('');
  const code = typed ?? (isPiped ? await readAll(process.stdin) : '');
  // Drop a here-document's final line break, which would add an empty line to the notebook's cell.
  if (code.trim() !== '') return isFlagSet(given, 'append') ? code.replace(/\r?\n$/, '') : code;
  const hint = `Give it as an argument or on standard input: nbos exec NOTEBOOK 'print(1)'`;
  throw new NbosError('usage', 'there is no code to run', hint);
}

/**
 * Says at which cell `--cells` stopped, and why. Returns '' for code that is not from `--cells`.
 */
function stopText(
  name: string,
  { place }: SelectedCell,
  { state, hasExited }: ExecCellResult,
  rest: readonly SelectedCell[],
): string {
  if (place === undefined) return '';
  const why = hasExited ? 'has called exit()' : STOPS[state];
  const next = rest.length === 0 ? '' : ` Not run: --cells ${formatCellSelection(rest)}`;
  return `cell ${place.at + 1} of ${name} ${why}.${next}`;
}

/** `nbos logs KERNEL --id ID`: prints a cell from its start, as `nbos exec` would have. */
export async function showCellOutput(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given);
  const id = requireString(given, 'id');
  const printer = new CellPrinter(given, encodeURIComponent(id).replaceAll('.', '_'));
  const cell = await readOutputs(client, kernel.id, id, {
    follows: isFlagSet(given, 'follow'),
    onOutput: (output) => printer.add(output),
  });
  conclude(given, { kernel: kernel.id, ...buildCellResult(id, cell, printer) }, printer);
  const writer = new NotebookWriter(client, kernel.id, undefined, (text) => printer.note(text));
  await writer.update().catch((error: unknown) => {
    if (!(error instanceof NbosError)) throw error;
    printer.note(`the notebook is not up to date: ${error.message}.`);
  });
}

function conclude(
  given: ParsedArguments,
  {
    kernel,
    id,
    state,
    count,
    cells,
  }: ExecCellResult & { kernel: string; cells?: readonly object[] },
  printer: CellPrinter,
): void {
  const printed = printer.close();
  if (isFlagSet(given, 'json'))
    printResult(given, '', { kernel, id, state, count, ...printed, cells });
  else if (isCellUnfinished({ state })) {
    const command = followLogsCommandText(kernel, id);
    printNote(given, withSenderPrefix(`the cell is still ${state}. To see its output: ${command}`));
  } else if (state === 'aborted' && !printer.hasError)
    printer.note(
      'the cell was cancelled: a cell before it failed, or its kernel or server was stopped.',
    );
  else if (state === 'error' && !printer.hasError)
    printer.note('the cell has failed or was interrupted. Its output is gone, as after a restart.');
  process.exitCode = isCellUnfinished({ state }) ? UNFINISHED : Number(state !== 'ok');
}
