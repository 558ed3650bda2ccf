/** A deleted file or directory, as GET /nbos/trash lists it. */
export interface TrashEntry {
  /** its name before deletion, shortened if it was long */
  name: string;
  /** its path in the trash, relative to the workspace */
  path: string;
  /** its path before deletion, if that is known */
  from?: string;
  /** in ISO 8601 format */
  deletedAt: string;
}
