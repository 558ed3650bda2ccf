import { pageQuery } from '../../protocol/api/page-address.ts';
import { routingPath } from './secret-path.ts';

/** Matches the path of a JupyterLab page, and captures its mode and its workspace. */
export const LAB_PAGE = /^\/(lab|doc)(?:\/workspaces\/([\w%.~-]+))?(?:\/tree(?:\/[!-~]*)?)?$/;

/** The same paths for the router. */
export const LAB_PAGE_ROUTES = ['/lab', '/doc']
  .flatMap((mode) => [mode, `${mode}/workspaces/:name`])
  .flatMap((page) => [page, `${page}/tree`, `${page}/tree/:path{.+}`]);

/** The paths of nbgitpuller's links. Its generator writes the second. */
export const COURSE_ROUTES = ['/git-pull', '/hub/user-redirect/git-pull'];

/**
 * The path and query of `target` if a login may lead there, and otherwise ''. Only some of the
 * gateway's own pages qualify, so that the login is no open redirect.
 */
export function pageAfterLogin(target: string): string {
  if (!URL.canParse(target, 'http://gateway')) return '';
  const { pathname, searchParams } = new URL(target, 'http://gateway');
  const path = routingPath(pathname);
  if (LAB_PAGE.test(path)) return path;
  if (path === '/' && pageQuery(searchParams) !== '') return `/${pageQuery(searchParams)}`;
  // For an app's ticket request, return to the app's address, which restarts the app's sign-in.
  const app = path === '/nbos/apps/ticket' ? (searchParams.get('path') ?? '') : path;
  const [prefix] = /^\/proxy\/[\w-]+/.exec(app) ?? [];
  if (prefix !== undefined) return `${prefix}/`;
  const kept = [...searchParams].filter(([name]) => name.toLowerCase() !== 'token');
  return COURSE_ROUTES.includes(path) ? `${path}?${new URLSearchParams(kept)}` : '';
}
