import { dashboardQueryString } from '../../protocol/api/dashboard-query.ts';
import { routingPath } from './secret-in-url-path.ts';

/** Matches the path of a JupyterLab page, and captures its mode and its workspace. */
export const LAB_PAGE_PATTERN =
  /^\/(lab|doc)(?:\/workspaces\/([\w%.~-]+))?(?:\/tree(?:\/[!-~]*)?)?$/;

/** The same paths for the router. */
export const LAB_PAGE_ROUTE_PATHS = ['/lab', '/doc']
  .flatMap((mode) => [mode, `${mode}/workspaces/:name`])
  .flatMap((page) => [page, `${page}/tree`, `${page}/tree/:path{.+}`]);

/** Matches the path of a page of Notebook 7, and captures the kind of page. */
export const NOTEBOOK_PAGE_PATTERN = /^\/(tree|notebooks|edit|consoles|terminals)(?:\/[!-~]*)?$/;

export const NOTEBOOK_PAGE_ROUTE_PATHS = [
  '/tree',
  ...['tree', 'notebooks', 'edit', 'consoles'].map((page) => `/${page}/:path{.+}`),
  '/terminals/:path',
];

/** JupyterHub's links to the visitor's own server begin with this. */
export const HUB_LINK_PREFIX = '/hub/user-redirect';

/** The paths of nbgitpuller's links. Its generator writes the second. */
export const NBGITPULLER_PATHS = ['/git-pull', `${HUB_LINK_PREFIX}/git-pull`];

/**
 * The path and query of `target` if a login may lead there, and otherwise ''. Only some of the
 * gateway's own pages qualify, so that the login is no open redirect.
 */
export function pageAfterLogin(target: string): string {
  if (!URL.canParse(target, 'http://gateway')) return '';
  const { pathname, searchParams } = new URL(target, 'http://gateway');
  const path = routingPath(pathname);
  if (LAB_PAGE_PATTERN.test(path) || NOTEBOOK_PAGE_PATTERN.test(path)) return path;
  if (path === '/' && dashboardQueryString(searchParams) !== '')
    return `/${dashboardQueryString(searchParams)}`;
  // For an app's ticket request, return to the app's address, which restarts the app's sign-in.
  const app = path === '/nbos/apps/ticket' ? (searchParams.get('path') ?? '') : path;
  const [prefix] = /^\/proxy\/[\w-]+/.exec(app) ?? [];
  if (prefix !== undefined) return `${prefix}/`;
  const kept = [...searchParams].filter(([name]) => name.toLowerCase() !== 'token');
  if (NBGITPULLER_PATHS.includes(path)) return `${path}?${new URLSearchParams(kept)}`;
  return `${path}/`.startsWith(`${HUB_LINK_PREFIX}/`) ? path : '';
}
