/** A session's path without the random ids that VS Code adds to a notebook's name. */
export function withoutVsCodeIds(path: string): string {
  return path.replace(/-jvsc-[\da-f-]+(?=\.ipynb$)/, '');
}
