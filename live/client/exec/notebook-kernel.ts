import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, posix, resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { unwritableError } from '../../../util/files/output.ts';
import { languageInfoOf } from '../../protocol/jupyter/language-info.ts';
import { readNotebookIdentity } from '../../protocol/notebook/notebook-identity.ts';
import type { AdminClient } from '../admin-client.ts';
import { HttpFailure } from '../http-errors.ts';
import type { NotebookFile } from '../notebook/notebook-file.ts';
import {
  isSaveConflict,
  openNotebookByName,
  SERVER_PATH_PREFIX,
  serverNotebookLocation,
} from '../notebook/open-notebook.ts';
import { KERNEL_CREATE_TIMEOUT_MS } from '../remote-kernel.ts';

const MIN_ID_CHARS = 4;
const EMPTY_NOTEBOOK = { cells: [], metadata: {}, nbformat: 4, nbformat_minor: 5 };

/** How the gateway finds a notebook. */
interface Place {
  request: object;
  /** the notebook's directory, if this command has created the notebook */
  createdIn?: string | undefined;
}

interface Joined {
  id: string;
  /** the name of the kernelspec */
  name: string;
}

interface Wish {
  mayCreate: boolean;
  onNote(text: string): void;
}

/**
 * The id of the caller's kernel for a notebook, which the gateway starts if there is none. Unlike
 * other commands, this takes no suffix of a path: code must never run in a namesake's kernel.
 */
export async function findOrStartKernel(
  client: AdminClient,
  name: string,
  wish: Wish,
): Promise<string> {
  if (!name.endsWith('.ipynb')) return ownKernelWithId(client, name);
  const file = openNotebookByName(client, name, wish.onNote);
  const { request, createdIn } = name.startsWith(SERVER_PATH_PREFIX)
    ? await placeOnServer(client, name, wish)
    : await placeHere(name, wish);
  const kernel = await joinKernel(client, file, request, wish);
  if (createdIn !== undefined) {
    const metadata = await metadataOf(client, kernel.name, createdIn);
    await file.change((notebook) => notebook.setMetadata({ ...metadata, ...notebook.metadata }));
  }
  return kernel.id;
}

/**
 * Builds the metadata that Jupyter writes into a new notebook. Without this metadata, JupyterLab
 * asks the user to select a kernel.
 */
async function metadataOf(client: AdminClient, name: string, folder: string): Promise<object> {
  const url = `/api/kernelspecs/${encodeURIComponent(name)}?near=${encodeURIComponent(folder)}`;
  const { spec } = await client
    .json<{ spec: { display_name: string; language: string } }>(url)
    .catch((error: unknown) => {
      if (!(error instanceof HttpFailure)) throw error;
      // The gateway leaves out a user's own Python environments if it cannot list them in time.
      return { spec: { display_name: name, language: 'python' } };
    });
  const { display_name, language } = spec;
  return { kernelspec: { display_name, language, name }, language_info: languageInfoOf(language) };
}

async function joinKernel(
  client: AdminClient,
  file: NotebookFile,
  request: object,
  wish: Wish,
): Promise<Joined> {
  const join = (spec: string) =>
    client.json<Joined>('/nbos/kernels/join', {
      method: 'POST',
      body: { ...request, name: spec },
      timeoutMs: KERNEL_CREATE_TIMEOUT_MS,
    });
  // The kernel's variables are of use even if the file is damaged, or too large to be opened.
  const notebook = await file.read().catch(() => undefined);
  const named: unknown = Object(notebook?.metadata['kernelspec']).name;
  // Notebooks that were saved on a laptop name its default kernelspec, or our relay.
  const spec = typeof named === 'string' && named !== 'nbos' ? named : '';
  try {
    return await join(spec);
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    // A gateway without the route takes its last word for the id of a kernel.
    if (error.code === 'kernel-unknown') throw tooOld(client);
    if (error.code !== 'spec-unknown') throw error;
  }
  const kernel = await join('');
  if (spec !== 'python3')
    wish.onNote(`the server has no kernelspec ${spec}, so ${file.name} runs in ${kernel.name}.`);
  return kernel;
}

/** Administrators see everybody's kernels, and must not run code in another's by a slip. */
async function ownKernelWithId(client: AdminClient, start: string): Promise<string> {
  const { identity } = await client.json<{ identity: { username: string } }>('/api/me');
  const found = (await client.status()).kernels.filter(
    ({ id, user, job }) => user === identity.username && !job && id.startsWith(start),
  );
  if (found.length === 1 && start.length >= MIN_ID_CHARS) return found[0]!.id;
  throw new NbosError(
    'kernel-unknown',
    `"${start}" is neither an .ipynb file nor the id of one kernel of yours`,
    'For example: nbos exec train.ipynb "print(1)". nbos kernels lists the ids.',
  );
}

async function placeHere(name: string, { mayCreate }: Wish): Promise<Place> {
  const path = resolve(name);
  const isNew = mayCreate && !existsSync(path);
  if (isNew) createEmpty(path);
  const notebook = await readNotebookIdentity(path);
  if (notebook === undefined)
    throw new NbosError(
      'file-not-found',
      `${name}: no such notebook`,
      `--create makes it. For a notebook on the server, write ${SERVER_PATH_PREFIX}USER/${posix.basename(name)}.`,
    );
  const env = { JPY_SESSION_NAME: path, KERNEL_WORKING_DIR: dirname(path) };
  return { request: { env, notebook }, createdIn: isNew ? dirname(path) : undefined };
}

function createEmpty(path: string): void {
  try {
    writeFileSync(path, `${JSON.stringify(EMPTY_NOTEBOOK, null, 1)}\n`, { flag: 'wx' });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return;
    // A full disk still has room for the file's name.
    if (existsSync(path)) rmSync(path);
    throw unwritableError(path, error);
  }
}

async function placeOnServer(client: AdminClient, name: string, wish: Wish): Promise<Place> {
  const { path, url } = serverNotebookLocation(name);
  try {
    await client.send(`${url}?content=0`);
    return { request: { path } };
  } catch (error) {
    if (!(error instanceof HttpFailure)) throw error;
    // A file that cannot be read may have a kernel.
    if (error.httpStatus !== 404) return { request: { path } };
  }
  if (!wish.mayCreate)
    throw new NbosError(
      'file-not-found',
      `the server has no notebook ${path}`,
      'Give its path as JupyterLab shows it, or add --create.',
    );
  const body = { type: 'notebook', content: EMPTY_NOTEBOOK, replaces: '' };
  await client.send(url, { method: 'PUT', body }).catch((error: unknown) => {
    // Another command may have created the notebook at the same time.
    if (!isSaveConflict(error)) throw error;
  });
  return { request: { path }, createdIn: posix.dirname(path) };
}

function tooOld({ url }: AdminClient): NbosError {
  const message = `the gateway at ${url} is too old for nbos exec`;
  return new NbosError(
    'request-refused',
    message,
    'Ask its operator to upgrade to 0.7.0 or later.',
  );
}
