import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { NbosError } from '../../../../core/errors.ts';

/** Written by `npm run build`. */
const BUNDLE = new URL('../../../../web/bundle/extension.js', import.meta.url);
/** The name under which the bundle registers with JupyterLab. */
export const EXTENSION_NAME = 'notebookos';

/**
 * Our extension as JupyterLab loads it: its script, and the `_build` entry of its manifest.
 * @throws NbosError file-not-found
 */
export function loadNbosExtension(): {
  script: string;
  build: { load: string; extension: string };
} {
  if (!existsSync(BUNDLE))
    throw new NbosError('file-not-found', 'the extension is not built', 'Run npm run build.');
  // Jupyter loads a classic script, whose top-level names would become globals.
  const script = `(()=>{"use strict";${readFileSync(BUNDLE, 'utf8')}})();\n`;
  // The hash keeps browsers from using a stale copy.
  const hash = createHash('sha256').update(script).digest('hex').slice(0, 16);
  return { script, build: { load: `static/remoteEntry.${hash}.js`, extension: './extension' } };
}
