/** A deleted directory, as GET /nbos/trash lists it. */
export interface TrashEntry {
  /** the directory's name before deletion, shortened if it was long */
  name: string;
  /** the directory's path in the trash, relative to the workspace */
  path: string;
  /** in ISO 8601 format */
  deletedAt: string;
}
