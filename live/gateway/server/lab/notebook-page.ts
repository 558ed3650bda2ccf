import { findWorkspaceEntry, type UserWorkspace } from '../../contents/user-files.ts';
import { NOTEBOOK_PAGE_PATTERN } from '../../http/lab-paths.ts';
import type { ApiContext } from '../../http/responses.ts';
import type { JupyterLabInstallation } from './installation.ts';

/**
 * How a page of Notebook 7 differs from JupyterLab's, or a redirect to the file's own page.
 * Without Notebook 7, its links lead to JupyterLab.
 */
export async function notebookPageOf(
  context: ApiContext,
  { notebook }: JupyterLabInstallation,
  files: UserWorkspace,
) {
  const page = NOTEBOOK_PAGE_PATTERN.exec(context.req.path)?.[1] ?? 'tree';
  const path = context.req.param('path') ?? '';
  const redirect = (to: string, file = path): Response =>
    context.redirect(`/${to}/${file.split('/').map(encodeURIComponent).join('/')}`);
  if (notebook === undefined) return redirect('lab/tree', page === 'terminals' ? '' : path);
  if (path === '' && files.home !== '') return redirect('tree', files.home);
  if (page === 'tree' || page === 'notebooks') {
    const isFolder = (await findWorkspaceEntry(files, path))?.directory;
    if (isFolder === true && page !== 'tree') return redirect('tree');
    if (isFolder === false && page === 'tree')
      return redirect(path.endsWith('.ipynb') ? 'notebooks' : 'edit');
  }
  const base = context.get('basePath');
  const config = {
    appName: 'Jupyter Notebook',
    appNamespace: 'notebook',
    notebookPage: page,
    frontendUrl: `${base}/`,
    fullStaticUrl: `${base}/static/notebook`,
    treePath: page === 'tree' ? path : '',
  };
  return { main: notebook.main, config };
}
