import { basename, isAbsolute } from 'node:path';
import { unescape as percentDecoded } from 'node:querystring';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';

/** Reads what VS Code's Jupyter extension sends to a kernel that it has started. */

const NOTEBOOK_VARIABLE = /^__vsc_ipynb_file__ = "(.*)"$/m;
const CELL_URI = /^vscode-notebook-cell:(?:\/\/[^/]*)?([^#?]*)/;

export type VsCodeRequest =
  /** `probe` asks for a version, such as that of ipywidgets; `other` runs no code */
  | { kind: 'probe' | 'other' }
  /** `setup` is code that the user does not see; `notebook` is '' unless a saved file is named */
  | { kind: 'cell' | 'setup'; notebook: string };

/** Jupyter calls its connection files kernel-UUID.json, and VS Code kernel-v3HEX.json. */
export function isVsCodeConnectionFile(connectionFile: string): boolean {
  return /^kernel-v\d/.test(basename(connectionFile));
}

export function classifyVsCodeRequest({
  header,
  content,
  metadata,
}: JupyterMessage): VsCodeRequest {
  if (readField(header, 'msg_type') !== 'execute_request') return { kind: 'other' };
  const { code, silent, store_history: isStored } = parseObject(content) ?? {};
  if (silent !== true && isStored !== false) {
    const path = CELL_URI.exec(String(parseObject(metadata)?.['cellId']))?.[1] ?? '';
    return { kind: 'cell', notebook: savedFile(percentDecoded(path)) };
  }
  const path = NOTEBOOK_VARIABLE.exec(String(code))?.[1];
  if (path === undefined && /import \w+ as _VSCODE_/.test(String(code))) return { kind: 'probe' };
  return { kind: 'setup', notebook: savedFile(path?.replaceAll('\\\\', '\\') ?? '') };
}

/** Untitled notebooks have no directory, and a script can have several interactive windows. */
function savedFile(path: string): string {
  return isAbsolute(path) && path.endsWith('.ipynb') ? path : '';
}
