/** A deleted directory, as GET /nbos/trash lists it. */
export interface TrashEntry {
  /** the start of its former name */
  name: string;
  /** where it lies now, relative to the workspace */
  path: string;
  /** in ISO 8601 format */
  deletedAt: string;
}
