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
/** The extension's package name. The bundled script registers with JupyterLab under this name. */
const NAME = 'notebookos';

function folderOf(given: Arguments): string {
  return join(jupyterFolder(textOf(given, 'prefix')), 'labextensions', NAME);
}

/** `nbos extension install`: writes a prebuilt extension as JupyterLab 4 and Notebook 7 load it. */
export function installExtension(given: Arguments): void {
  if (!existsSync(SCRIPT))
    throw new NbosError('file-not-found', 'the extension is not built', 'Run npm run build.');
  // Wrap the bundle in a function: Jupyter loads it as a classic script, not as a module, so its
  // top-level names would otherwise become globals.
  const script = `(()=>{"use strict";${readFileSync(SCRIPT, 'utf8')}})();\n`;
  // Put a content hash in the script's file name, so that browsers do not use a stale cached copy.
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
    // Write package.json last: Jupyter finds the extension by this file, and must not find it half
    // installed.
    writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  } catch (error) {
    throw unwritable(folder, error);
  }
  printResult(given, `${folder}: installed; reload the page of JupyterLab or Notebook`, { folder });
}

/** `nbos extension uninstall`: deletes the JupyterLab extension from Jupyter's data directory. */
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
