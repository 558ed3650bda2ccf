import { constants, existsSync } from 'node:fs';
import { copyFile, rm } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join, resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import { NotebookWriter } from '../../../live/client/exec/notebook-writer.ts';
import { SERVER_PATH_PREFIX } from '../../../live/client/notebook/open-notebook.ts';
import {
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { connectToKernel } from '../inspect/inspect-actions.ts';

/** Deletes the copied notebook file; called when forking the kernel fails. */
type Discard = () => Promise<unknown>;

/** `nbos fork`: copies a notebook, and gives the copy a kernel with the same variables. */
export async function forkNotebook(given: ParsedArguments): Promise<void> {
  const { client, kernel } = await connectToKernel(given).catch((error) => {
    if (error.code !== 'kernel-unknown') throw error;
    throw new NbosError(
      error.code,
      error.message,
      `${error.hint} If the notebook is closed, open it first, as with: nbos exec NOTEBOOK pass`,
    );
  });
  const [word, to] = [requireString(given, 'kernel'), requireString(given, 'to')];
  const local = [isAbsolute(kernel.path) ? kernel.path : '', word].find(
    (path) => path.endsWith('.ipynb') && existsSync(path),
  );
  const from = local ?? kernel.path;
  const name = basename(to);
  if (from === '') throw new NbosError('request-refused', `kernel ${kernel.id} has no notebook`);
  if (!name.endsWith('.ipynb') || (to !== name && resolve(dirname(to)) !== resolve(dirname(from))))
    throw new NbosError(
      'request-invalid',
      `--to ${to}: expected an .ipynb file in the directory of ${from}`,
      'A fork keeps the working directory, because its variables may hold relative paths.',
    );
  const writer = new NotebookWriter(client, kernel.id, undefined, (text) => printNote(given, text));
  // Write the results of appended cells that finished after their `nbos exec` exited, so that the
  // copy includes them.
  await writer.update();
  const copy = join(dirname(from), name);
  const discard = await (local ? copyHere(from, copy) : copyInWorkspace(client, from, copy));
  const at = getString(given, 'at');
  const request = { name, force: isFlagSet(given, 'force'), ...(at !== undefined && { at }) };
  const answer = await client.fork(kernel.id, request).catch(async (error: unknown) => {
    await discard().catch(() => undefined);
    throw error;
  });
  if (answer.lastCell !== undefined)
    await writer.adjustFork(local ? copy : SERVER_PATH_PREFIX + copy, answer.lastCell);
  const done = `${copy}: open it to get a kernel with the variables as they were ${answer.when}`;
  printResult(given, [done, ...answer.notes].join('\n'), answer);
}

async function copyHere(from: string, to: string): Promise<Discard> {
  await copyFile(from, to, constants.COPYFILE_EXCL).catch(({ code, message }) => {
    throw code === 'EEXIST' ? exists(to) : new NbosError('file-unwritable', `${to}: ${message}`);
  });
  return () => rm(to);
}

/**
 * Copies a notebook through the gateway's contents API. The API chooses the copy's name, so the
 * copy is then renamed to `to`. The rename never overwrites an existing file.
 */
async function copyInWorkspace(client: AdminClient, from: string, to: string): Promise<Discard> {
  const url = (path: string): string =>
    `/api/contents/${path.split('/').map(encodeURIComponent).join('/')}`;
  const discard = (path: string) => client.send(url(path), { method: 'DELETE' });
  const { path } = await client
    .json<{ path: string }>(url(dirname(from)), { method: 'POST', body: { copy_from: from } })
    .catch(({ message }: Error) => {
      throw new NbosError(
        'file-not-found',
        `${from} is not here, and the gateway cannot copy it: ${message}`,
        `Run nbos fork ${basename(from)} in the notebook's directory.`,
      );
    });
  if (path !== to)
    await client.send(url(path), { method: 'PATCH', body: { path: to } }).catch(async (error) => {
      await discard(path);
      throw error;
    });
  return () => discard(to);
}

function exists(path: string): NbosError {
  return new NbosError('file-unwritable', `${path} already exists`, 'Give --to another name.');
}
