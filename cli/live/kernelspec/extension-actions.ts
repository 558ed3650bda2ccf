import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { unwritable } from '../../../traces/files/output.ts';
import { type Arguments, printResult, textOf } from '../../arguments.ts';
import { jupyterFolder } from './jupyter-folder.ts';

/** The extension's bundle, written by `npm run build`. */
const SCRIPT = new URL('../../../web/bundle/extension.js', import.meta.url);
const MANIFEST = new URL('../../../../package.json', import.meta.url);
/** The name under which the script registers itself. */
const NAME = 'notebookos';

function folderOf(given: Arguments): string {
  return join(jupyterFolder(textOf(given, 'prefix')), 'labextensions', NAME);
}

/** `nbos extension install`: writes a prebuilt extension as JupyterLab 4 and Notebook 7 load it. */
export function installExtension(given: Arguments): void {
  if (!existsSync(SCRIPT))
    throw new NbosError('file-not-found', 'the extension is not built', 'Run npm run build.');
  // Jupyter loads a classic script, whose names would otherwise be global.
  const script = `(()=>{"use strict";${readFileSync(SCRIPT, 'utf8')}})();\n`;
  // Browsers cache the file by its name.
  const hash = createHash('sha256').update(script).digest('hex').slice(0, 16);
  const load = `static/remoteEntry.${hash}.js`;
  const { version, license } = JSON.parse(readFileSync(MANIFEST, 'utf8'));
  const manifest = {
    name: NAME,
    version,
    license,
    description: 'Shows the GPUs and the saved state of NotebookOS kernels in the toolbar.',
    jupyterlab: { extension: true, _build: { load, extension: './extension' } },
  };
  const folder = folderOf(given);
  try {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(join(folder, 'static'), { recursive: true });
    writeFileSync(join(folder, load), script);
    // Last, because Jupyter finds the extension by this file.
    writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  } catch (error) {
    throw unwritable(folder, error);
  }
  printResult(given, `${folder}: installed; reload the page of JupyterLab or Notebook`, { folder });
}

export function uninstallExtension(given: Arguments): void {
  const folder = folderOf(given);
  if (!existsSync(folder))
    throw new NbosError('file-not-found', `${folder}: no extension is there`);
  try {
    rmSync(folder, { recursive: true });
  } catch (error) {
    throw unwritable(folder, error);
  }
  printResult(given, `${folder}: removed`, { folder });
}
