/** Matches the path of a JupyterLab page, and captures its mode and its workspace. */
export const LAB_PAGE = /^\/(lab|doc)(?:\/workspaces\/([\w%.~-]+))?(?:\/tree(?:\/[!-~]*)?)?$/;

/** The same paths for the router. */
export const LAB_PAGE_ROUTES = ['/lab', '/doc']
  .flatMap((mode) => [mode, `${mode}/workspaces/:name`])
  .flatMap((page) => [page, `${page}/tree`, `${page}/tree/:path{.+}`]);
