import type { UserFileAccess } from '../../contents/user-files.ts';
import { HUB_LINK_PREFIX } from '../../http/lab-paths.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { errorPage } from '../openid/pages.ts';

/** JupyterLab's and Notebook's addresses of a file or folder, which this captures. */
const FILE = /^(?:(?:lab|doc|retro)\/)?(?:(?:tree|notebooks|edit)(?:\/(.*))?|lab|doc|)$/s;

/** JupyterHub's links, which open each visitor's own copy of a file. Course pages are full of them. */
export function hubLinkRoutes(files: UserFileAccess): Route[] {
  const handle = async (context: ApiContext): Promise<Response> => {
    const target = context.req.param('path') ?? '';
    const names = (path: string): string => path.split('/').map(encodeURIComponent).join('/');
    const [isFile, path = ''] = FILE.exec(target) ?? [];
    if (/(^|\/)\.\.?(\/|$)/.test(target) || (isFile === undefined && !/^proxy\/\d/.test(target))) {
      const why = 'It must lead to lab/tree/PATH, notebooks/PATH, proxy/PORT/ or git-pull.';
      return errorPage(context, 'This link does not work here', new HttpError(404, why));
    }
    const slash = new URL(context.req.url).pathname.endsWith('/') ? '/' : '';
    if (isFile === undefined) return context.redirect(`/${names(target)}${slash}`);
    if (path === '') return context.redirect('/lab');
    const { home } = await files.of(context.get('user'));
    return context.redirect(`/lab/tree/${names(home === '' ? path : `${home}/${path}`)}`);
  };
  return [HUB_LINK_PREFIX, `${HUB_LINK_PREFIX}/:path{.+}`].map((path) => ({
    method: 'GET',
    path,
    handle,
  }));
}
