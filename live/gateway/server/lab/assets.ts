import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { getMimeType } from 'hono/utils/mime';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { JupyterLabInstallation } from './installation.ts';
import { EXTENSION_NAME, loadNbosExtension } from './nbos-extension.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';

/** A file with the hash of its content in its name never changes. */
const HASHED = /\b[0-9a-f]{16,}\.\w+$/;

/** The scripts, styles and themes of JupyterLab and its extensions. None comes from a user. */
export function assetRoutes(lab: ServedJupyterLab): Route[] {
  const from = (
    path: string,
    pathsOf: (installed: JupyterLabInstallation, file: string) => string[],
  ): Route => ({
    method: 'GET',
    path: `${path}/:file{.+}`,
    handle: async (context) => {
      const file = context.req.param('file')!;
      if (file.startsWith(`${EXTENSION_NAME}/`))
        return send(context, file, loadNbosExtension().script);
      const installed = await lab.installation();
      for (const each of file.split(/[/\\]/).includes('..') ? [] : pathsOf(installed, file)) {
        const bytes = await readFile(each).catch(() => undefined);
        if (bytes !== undefined) return send(context, file, new Uint8Array(bytes));
      }
      throw new HttpError(404, `JupyterLab has no file ${file.slice(0, 200)}`);
    },
  });
  return [
    from('/lab/static', ({ share }, file) => [join(share, 'lab/static', file)]),
    from('/static/notebook', ({ notebook }, file) =>
      notebook ? [join(notebook.folder, file)] : [],
    ),
    from('/lab/extensions', ({ folders }, file) =>
      [...folders]
        .filter(([name]) => file.startsWith(`${name}/`))
        .map(([name, folder]) => join(folder, file.slice(name.length))),
    ),
    from('/lab/api/themes', ({ share, folders }, file) =>
      [join(share, 'lab'), ...folders.values()].map((folder) => join(folder, 'themes', file)),
    ),
  ];
}

function send(context: ApiContext, file: string, body: string | Uint8Array<ArrayBuffer>): Response {
  return context.body(body, 200, {
    'content-type': getMimeType(file) ?? 'application/octet-stream',
    'cache-control': HASHED.test(file) ? 'private, max-age=31536000, immutable' : 'no-cache',
  });
}
