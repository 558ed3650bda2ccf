import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import { findOrStartKernel } from '../../../live/client/exec/notebook-kernel.ts';
import { NotebookWriter } from '../../../live/client/exec/notebook-writer.ts';
import { withSenderPrefix } from '../../../live/protocol/jupyter/user-notes.ts';
import {
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { connectAdminClient } from '../inspect/inspect-actions.ts';

/**
 * `nbos shutdown`: stops the caller's kernel of a notebook, with its detached cells. It finds the
 * kernel as `nbos exec` does, so that it never deletes the variables of a namesake.
 */
export async function runShutdownCommand(given: ParsedArguments): Promise<void> {
  const client = connectAdminClient();
  const name = requireString(given, 'notebook');
  const wish = { mayCreate: false, onNote: (): void => undefined };
  const { kernels: before } = await client.status();
  const kernel = await findOrStartKernel(client, name, wish).catch((error: unknown) => {
    if (!(error instanceof NbosError) || error.code !== 'file-not-found') throw error;
    const hint = "Give the notebook's path, server:PATH, or an id that nbos kernels lists.";
    throw new NbosError(error.code, error.message, hint);
  });
  const keptDays = (await client.status()).kernels.find(({ id }) => id === kernel)?.keptDays;
  const deletes = isFlagSet(given, 'delete');
  const note = (text: string): void => printNote(given, withSenderPrefix(text));
  const noteFailure = (error: unknown): void => {
    if (!(error instanceof NbosError)) throw error;
    note(`the notebook is not up to date: ${error.message}.`);
  };
  // Write the results of cells that finished after their `nbos exec` exited. The shutdown deletes
  // these results.
  const writer = new NotebookWriter(
    client,
    kernel,
    name.endsWith('.ipynb') ? name : undefined,
    note,
  );
  await writer.update().catch(noteFailure);
  await client.shutDown(kernel, deletes);
  await writer.giveUp().catch(noteFailure);
  const kept = keptDays ? `are kept for ${pluralize(keptDays, 'day')}, for %undo` : 'are not kept';
  const hadKernel = keptDays !== undefined || before.some(({ id }) => id === kernel);
  const text = hadKernel
    ? `${name}: shut down; its variables ${deletes ? 'are deleted' : kept}`
    : `${name}: you had no kernel for it. An administrator shuts down another user's on the dashboard`;
  printResult(given, text, { kernel });
}
