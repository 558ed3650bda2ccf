import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { isBrowserNavigation } from '../../http/authenticator.ts';
import { HttpError, type Route } from '../../http/responses.ts';
import { frontPage } from './front-page.ts';

/** Where `npm run build` puts the dashboard's bundle. */
const FOLDER = new URL('../../../../web/bundle/', import.meta.url);
const TYPES = {
  'page.js': 'text/javascript',
  'worker.js': 'text/javascript',
  'page.css': 'text/css',
} as const;
/**
 * The dashboard's Content-Security-Policy. It allows data: images, because figures in cell outputs
 * arrive in that form.
 */
const POLICY = "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'";

/** What the dashboard shows: a live system with JupyterLab or without, or a finished run. */
type DashboardKind = 'lab' | 'live' | 'finished';

/** With a `key`, all of the page's requests carry it, because their addresses are relative. */
const pageText = (key: string | undefined, kind: DashboardKind): string => `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>NotebookOS</title>${key ? `\n<base href="t/${key}/">` : ''}
<link rel="stylesheet" href="web/page.css">
<div id="page" data-${kind}></div>
<script type="module" src="web/page.js"></script>
<noscript>This page needs JavaScript. "nbos status" shows the same in a terminal.</noscript>
</html>
`;

/** Serves the dashboard to browsers, and connection instructions to other clients. */
export function dashboardRoutes(kindOf: () => DashboardKind): Route[] {
  const files = Object.entries(TYPES).map(
    ([name, type]): Route => ({
      method: 'GET',
      path: `/web/${name}`,
      handle: async (context) => {
        const file = await readFile(fileURLToPath(new URL(name, FOLDER))).catch(() => undefined);
        if (file === undefined) throw new HttpError(404, `${name} is missing: run npm run build`);
        return context.body(new Uint8Array(file), 200, {
          'content-type': `${type}; charset=utf-8`,
        });
      },
    }),
  );
  const page: Route = {
    method: 'GET',
    path: '/',
    handle: (context) => {
      if (!isBrowserNavigation(context.env.incoming)) return frontPage(context, 200);
      context.header('content-security-policy', POLICY);
      // A notebook's script must not read the key from a window that it opens, or from the cache.
      context.header('cross-origin-opener-policy', 'same-origin');
      context.header('cache-control', 'no-store');
      return context.html(pageText(context.get('dashboardKey'), kindOf()));
    },
  };
  // Browsers request the icon on their own.
  const icon: Route = {
    method: 'GET',
    path: '/favicon.ico',
    handle: (context) => context.body(null, 204),
  };
  return [page, icon, ...files];
}
