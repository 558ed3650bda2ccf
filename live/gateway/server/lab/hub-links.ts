import type { UserFileAccess } from '../../contents/user-files.ts';
import { HUB_LINK_PREFIX } from '../../http/lab-paths.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { errorPage } from '../openid/pages.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';

/** The address of a file or folder in JupyterLab, Notebook or Voila. Captures the page and the path. */
const FILE =
  /^(?:(?:lab|doc|retro)\/)?(?:(tree|notebooks|edit|voila\/render)(?:\/(.*))?|lab|doc|)$/s;

/** JupyterHub's links, which open each visitor's own copy of a file. Course pages are full of them. */
export function hubLinkRoutes(files: UserFileAccess, lab: ServedJupyterLab): Route[] {
  const handle = async (context: ApiContext): Promise<Response> => {
    const target = context.req.param('path') ?? '';
    const names = (path: string): string => path.split('/').map(encodeURIComponent).join('/');
    const [isFile, kind = '', path = ''] = FILE.exec(target) ?? [];
    const installed = await lab.installation().catch(() => undefined);
    // Any other name may be a page of an extension, such as rstudio/.
    const isPage =
      /^proxy\/\d/.test(target) || (installed?.server.modules.length && /^\w/.test(target));
    if (/(^|\/)\.\.?(\/|$)/.test(target) || (isFile === undefined && !isPage)) {
      const why = 'It must lead to lab/tree/PATH, notebooks/PATH, proxy/PORT/ or git-pull.';
      return errorPage(context, 'This link does not work here', new HttpError(404, why));
    }
    const slash = new URL(context.req.url).pathname.endsWith('/') ? '/' : '';
    if (isFile === undefined) return context.redirect(`/${names(target)}${slash}`);
    if (path === '') return context.redirect('/lab');
    const { home } = await files.of(context.get('user'));
    const isOwnPage = kind === 'voila/render' || (installed?.notebook && target.startsWith(kind));
    const page = isOwnPage ? kind : 'lab/tree';
    return context.redirect(`/${page}/${names(home === '' ? path : `${home}/${path}`)}`);
  };
  return [HUB_LINK_PREFIX, `${HUB_LINK_PREFIX}/:path{.+}`].map((path) => ({
    method: 'GET',
    path,
    handle,
  }));
}
