import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { EXTENSION_NAME, loadNbosExtension } from '../../../live/gateway/index.ts';
import { unwritableError } from '../../../util/files/output.ts';
import { getString, type ParsedArguments, printResult } from '../../arguments.ts';
import { jupyterDataDirFor } from './jupyter-folder.ts';

const MANIFEST = new URL('../../../../package.json', import.meta.url);

function folderOf(given: ParsedArguments): string {
  return join(jupyterDataDirFor(getString(given, 'prefix')), 'labextensions', EXTENSION_NAME);
}

/** `nbos extension install`: writes a prebuilt extension as JupyterLab 4 and Notebook 7 load it. */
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
  printResult(given, `${folder}: installed; reload the page of JupyterLab or Notebook`, { folder });
}

/** `nbos extension uninstall`: deletes the JupyterLab extension from Jupyter's data directory. */
export function uninstallExtension(given: ParsedArguments): void {
  const folder = folderOf(given);
  if (!existsSync(folder))
    throw new NbosError('file-not-found', `${folder}: no extension is there`);
  try {
    rmSync(folder, { recursive: true });
  } catch (error) {
    throw unwritableError(folder, error);
  }
  printResult(given, `${folder}: removed`, { folder });
}
