import { pathToFileURL } from 'node:url';
import { html, raw } from 'hono/html';
import { NbosError } from '../../../../core/errors.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import { isBrowserNavigation } from '../../http/authenticator.ts';
import {
  LAB_PAGE_PATTERN,
  LAB_PAGE_ROUTE_PATHS,
  NOTEBOOK_PAGE_ROUTE_PATHS,
} from '../../http/lab-paths.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { ExtensionServerSettings } from '../../jobs/job-record.ts';
import type { User } from '../../users/known-users.ts';
import { FIRST_ADMIN_NAME } from '../../users/user-tokens.ts';
import { errorPage, signOutPage } from '../openid/pages.ts';
import { EXTENSION_NAME, loadNbosExtension } from './nbos-extension.ts';
import { notebookPageOf } from './notebook-page.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';
import { LSP_MODULE } from './server-extensions.ts';

/** JupyterLab plugins to disable: they need services of Jupyter Server or JupyterHub. */
const CANNOT_WORK = [
  '@jupyterlab/apputils-extension:announcements',
  '@jupyterlab/extensionmanager-extension',
  '@jupyterlab/apputils-extension:licenses-plugin',
  '@jupyterlab/hub-extension',
  '@jupyterlab/pluginmanager-extension',
];

export interface LabPageDependencies {
  lab: ServedJupyterLab;
  files: UserFileAccess;
  /** present if users have Unix accounts */
  accounts?: object | undefined;
  extensions?:
    | {
        of(user: User): Promise<unknown>;
        foldersOf(user: User): Promise<Pick<ExtensionServerSettings, 'root' | 'virtualDocuments'>>;
      }
    | undefined;
}

/** The pages of JupyterLab and Notebook 7, at each address that they write into links. */
export function labPageRoutes(parts: LabPageDependencies): Route[] {
  const handle = (context: ApiContext) =>
    labPage(context, parts).catch((error) => {
      if (error instanceof NbosError)
        return errorPage(
          context,
          'JupyterLab did not open',
          new HttpError(503, `${error.message}. ${error.hint}`),
        );
      throw error;
    });
  return [
    ...[...LAB_PAGE_ROUTE_PATHS, ...NOTEBOOK_PAGE_ROUTE_PATHS].map(
      (path): Route => ({ method: 'GET', path, handle }),
    ),
    { method: 'GET', path: '/logout', handle: (context) => signOutPage(context) },
  ];
}

async function labPage(context: ApiContext, parts: LabPageDependencies) {
  const { lab, files, accounts } = parts;
  const installation = await lab.installation();
  const { version, extensions, pageConfig, server, languagePacks } = installation;
  const [user, base] = [context.get('user'), context.get('basePath')];
  // The guards between users need the Sec-Fetch headers, which browsers send only to secure sites.
  if (!isBrowserNavigation(context.env.incoming))
    throw new HttpError(400, 'Open JupyterLab in a browser, over HTTPS or on localhost');
  if (accounts !== undefined && user.id === FIRST_ADMIN_NAME)
    throw new NbosError(
      'account-refused',
      `The kernels of "${FIRST_ADMIN_NAME}" run as the gateway, and could read its keys`,
      'Sign in under the name of your Unix account: sudo nbos token add NAME --admin',
    );
  const [, mode, workspace = 'default'] = LAB_PAGE_PATTERN.exec(context.req.path) ?? [];
  const own = await files.of(user);
  const { home, showsHidden } = own;
  const simple = mode === undefined ? await notebookPageOf(context, installation, own) : undefined;
  if (simple instanceof Response) return simple;
  // The server starts while the browser loads the page, which reports a failure by itself.
  if (installation.needsServer) parts.extensions?.of(user).catch(() => undefined);
  const folders = server.modules.includes(LSP_MODULE) && (await parts.extensions?.foldersOf(user));
  const config = {
    ...pageConfig,
    appName: 'JupyterLab',
    appNamespace: 'lab',
    appVersion: version,
    appUrl: '/lab',
    baseUrl: `${base}/`,
    wsUrl: '',
    fullAppUrl: `${base}/lab`,
    fullStaticUrl: `${base}/lab/static`,
    fullLabextensionsUrl: `${base}/lab/extensions`,
    themesUrl: '/lab/api/themes',
    treeUrl: '/lab/tree',
    mode: mode === 'doc' ? 'single-document' : 'multiple-document',
    workspace,
    treePath: context.req.param('path') ?? '',
    // Older servers cannot take a file in chunks, so JupyterLab asks for the version.
    notebookVersion: '[2, 21, 0]',
    terminalsAvailable: true,
    buildAvailable: false,
    quitButton: false,
    delete_to_trash: true,
    federated_extensions: [...extensions, { name: EXTENSION_NAME, ...loadNbosExtension().build }],
    disabledExtensions: [
      ...pageConfig.disabledExtensions,
      ...CANNOT_WORK,
      ...(installation.notebook ? [] : ['@jupyter-notebook/lab-extension']),
      ...(languagePacks.size > 0 ? [] : ['@jupyterlab/translation-extension:plugin']),
    ],
    // No setting of the page comes from the extension server, which its user controls.
    ...(folders && {
      rootUri: pathToFileURL(folders.root).href,
      virtualDocumentsUri: pathToFileURL(folders.virtualDocuments).href,
    }),
    nbosHasExtensionServer: server.modules.length > 0,
    nbosUser: user.id,
    nbosHome: home,
    allow_hidden_files: showsHidden,
    ...simple?.config,
  };
  context.header('content-security-policy', "frame-ancestors 'none'");
  context.header('cache-control', 'no-store');
  return context.html(
    html`<!doctype html>
      <html lang="en">
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width,initial-scale=1" />
        <title>${config.appName}</title>
        <link rel="icon" href="data:," />
        <script id="jupyter-config-data" type="application/json">
          ${raw(JSON.stringify(config).replaceAll('<', '\\u003c'))}
        </script>
        <script defer src="${config.fullStaticUrl}/${simple?.main ?? installation.main}"></script>
        <body class="jp-ThemedContainer" ${simple && html`data-notebook="${simple.config.notebookPage}"`}></body>
      </html>`,
  );
}
