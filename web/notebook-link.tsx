/**
 * JupyterLab's address. It is absolute, because the page's base may hold an administrator's key.
 */
export function labUrl(path = ''): string {
  const tree = path && `/tree/${path.split('/').map(encodeURIComponent).join('/')}`;
  return new URL(`lab${tree}`, location.href).href;
}

/** A notebook's path, as a link if it lies in the workspace. */
export function NotebookLink({ path }: { path: string }) {
  return /^[^/].*\.ipynb$/.test(path) ? <a href={labUrl(path)}>{path}</a> : path;
}
