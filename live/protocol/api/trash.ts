/** A deleted file or directory, as GET /nbos/trash lists it. */
export interface TrashEntry {
  /** its name before deletion, shortened if it was long */
  name: string;
  /** identifies the entry for POST /nbos/trash/restore */
  path: string;
  /** the path that the file or folder had before it was deleted, if known */
  from?: string;
  /** in ISO 8601 format */
  deletedAt: string;
}
