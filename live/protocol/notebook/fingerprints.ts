import {
  type ContentsCell,
  type ContentsNotebook,
  originOfCellId,
  withSortedKeys,
} from './model.ts';

/** Shortens a text to a fingerprint. A client with memory to spare may return the text itself. */
export type DigestFunction = (text: string) => string;

/** The fingerprint of each value in a `metadata` object, by key. */
export type MetadataFingerprints = [key: string, value: string][];

/** The fingerprints of the parts of a cell that are merged separately. */
export interface CellFingerprints {
  id?: string | undefined;
  /** the id of the cell of which this one is a version, if that is not its own id */
  origin?: string;
  /** the cell's type, source and attachments */
  source: string;
  isEmpty?: true;
  /** the cell's outputs and execution count */
  result: string;
  metadata: MetadataFingerprints;
}

/** All that a merge needs to know about the version that an author has read. */
export interface NotebookFingerprints {
  cells: CellFingerprints[];
  metadata: MetadataFingerprints;
}

export function fingerprintNotebook(
  { cells, metadata }: ContentsNotebook,
  digest: DigestFunction,
): NotebookFingerprints {
  const digestOf = (value: unknown): string => digest(JSON.stringify(withSortedKeys(value)));
  // The server adds `trusted` for each reader, and never stores it.
  const ofMetadata = (fields: Record<string, unknown>): MetadataFingerprints =>
    Object.entries(fields)
      .filter(([key, value]) => key !== 'trusted' && value !== undefined)
      .map(([key, value]) => [key, digestOf(value)]);
  const ofId = (id: string) =>
    originOfCellId(id) === id
      ? { id: digest(id) }
      : { id: digest(id), origin: digest(originOfCellId(id)) };
  const ofCell = (cell: ContentsCell): CellFingerprints => ({
    ...(typeof cell.id === 'string' && ofId(cell.id)),
    source: digestOf([cell.cell_type, cell.source, cell.attachments ?? {}]),
    ...(cell.source === '' && { isEmpty: true }),
    result: digestOf([cell.outputs ?? [], cell.execution_count ?? null]),
    metadata: ofMetadata(cell.metadata),
  });
  return { cells: cells.map(ofCell), metadata: ofMetadata(metadata) };
}
