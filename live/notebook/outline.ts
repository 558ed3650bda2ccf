import { type Cell, type Notebook, withSortedKeys } from './model.ts';

/** Shortens a text to a fingerprint. A client with memory to spare may return the text itself. */
export type Digest = (text: string) => string;

/** The fingerprint of each value in a `metadata` object, by key. */
export type MetadataOutline = [key: string, value: string][];

/** The fingerprints of the parts of a cell that are merged separately. */
export interface CellOutline {
  id?: string | undefined;
  /** the cell's type, source and attachments */
  source: string;
  /** the cell's outputs and execution count */
  result: string;
  metadata: MetadataOutline;
}

/** All that a merge needs to know about the version that an author has read. */
export interface Outline {
  cells: CellOutline[];
  metadata: MetadataOutline;
}

export function outlineOf({ cells, metadata }: Notebook, digest: Digest): Outline {
  const digestOf = (value: unknown): string => digest(JSON.stringify(withSortedKeys(value)));
  // The server adds `trusted` for each reader, and never stores it.
  const ofMetadata = (fields: Record<string, unknown>): MetadataOutline =>
    Object.entries(fields)
      .filter(([key, value]) => key !== 'trusted' && value !== undefined)
      .map(([key, value]) => [key, digestOf(value)]);
  const ofCell = (cell: Cell): CellOutline => ({
    id: typeof cell.id === 'string' ? digest(cell.id) : undefined,
    source: digestOf([cell.cell_type, cell.source, cell.attachments ?? {}]),
    result: digestOf([cell.outputs ?? [], cell.execution_count ?? null]),
    metadata: ofMetadata(cell.metadata),
  });
  return { cells: cells.map(ofCell), metadata: ofMetadata(metadata) };
}
