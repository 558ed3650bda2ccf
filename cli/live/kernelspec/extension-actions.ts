import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { EXTENSION_NAME, loadNbosExtension } from '../../../live/gateway/index.ts';
import { unwritableError } from '../../../util/files/output.ts';
import { getString, type ParsedArguments, printNote, printResult } from '../../arguments.ts';
import { jupyterDataDirFor } from './jupyter-folder.ts';
import {
  installServerExtension,
  removeServerExtension,
  serverExtensionPlace,
} from './server-extension.ts';

const MANIFEST = new URL('../../../../package.json', import.meta.url);

function folderOf(given: ParsedArguments): string {
  return join(jupyterDataDirFor(getString(given, 'prefix')), 'labextensions', EXTENSION_NAME);
}

/**
 * `nbos extension install`: writes a prebuilt extension as JupyterLab 4 and Notebook 7 load it, and
 * the extension for their server.
 */
export function installExtension(given: ParsedArguments): void {
  const { script, build } = loadNbosExtension();
  const { version, license } = JSON.parse(readFileSync(MANIFEST, 'utf8'));
  const manifest = {
    name: EXTENSION_NAME,
    version,
    license,
    description: 'Shows the GPUs and the saved state of NotebookOS kernels in the toolbar.',
    jupyterlab: { extension: true, _build: build },
  };
  const folder = folderOf(given);
  try {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(join(folder, 'static'), { recursive: true });
    writeFileSync(join(folder, build.load), script);
    // Write package.json last: Jupyter finds the extension by this file, and must not find it half
    // installed.
    writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  } catch (error) {
    throw unwritableError(folder, error);
  }
  const server = addServerExtension(given);
  printResult(given, `${folder}: installed; reload the page of JupyterLab or Notebook`, {
    folder,
    server,
  });
}

/** Returns its folder, or null. The toolbar works without it, so a failure is only a warning. */
function addServerExtension(given: ParsedArguments): string | null {
  const place = serverExtensionPlace(getString(given, 'prefix'));
  let why = "Jupyter's Python is not known";
  try {
    if (place !== undefined) installServerExtension(place);
    if (place !== undefined) return place.folder;
  } catch (error) {
    why = (error as Error).message;
  }
  printNote(
    given,
    `warning: the server extension, which a JupyterHub or jupyter --gateway-url needs, was not installed: ${why}. Name Jupyter's environment with --prefix.`,
  );
  return null;
}

/** `nbos extension uninstall`: deletes the extensions of JupyterLab and of its server. */
export function uninstallExtension(given: ParsedArguments): void {
  const folder = folderOf(given);
  if (!existsSync(folder))
    throw new NbosError('file-not-found', `${folder}: no extension is there`);
  try {
    const server = serverExtensionPlace(getString(given, 'prefix'));
    if (server !== undefined) removeServerExtension(server);
    rmSync(folder, { recursive: true });
  } catch (error) {
    throw unwritableError(folder, error);
  }
  printResult(given, `${folder}: removed`, { folder });
}
