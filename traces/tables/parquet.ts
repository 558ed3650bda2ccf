import { createReadStream } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { type OnProgress, pathKindOf } from '../../util/files/input.ts';

const MAGIC = 'PAR1';
/** A group of rows is unpacked as a whole, and a few bytes can stand for millions of equal values. */
const MAX_GROUP_VALUES = 1e8;
const MAX_GROUP_BYTES = 2e9;

/**
 * Whether a file is in the Apache Parquet format.
 * @throws NbosError file-not-found
 */
export async function isParquet(path: string): Promise<boolean> {
  if (pathKindOf(path) === 'folder') return false;
  const start: Buffer[] = [];
  const end = MAGIC.length - 1;
  for await (const chunk of createReadStream(path, { end })) start.push(chunk as Buffer);
  return Buffer.concat(start).toString('latin1') === MAGIC;
}

export interface ParquetSink {
  readonly onColumns: (names: readonly string[]) => void;
  /** called for each Parquet row, with its fields as strings and its row number, from 1 */
  readonly onRow: (texts: readonly string[], row: number) => void;
  readonly onProgress?: OnProgress | undefined;
}

/** Reads a Parquet file, one group of rows at a time. @throws NbosError file-corrupt */
export async function readParquet(path: string, sink: ParquetSink): Promise<void> {
  const names = await parquetColumns(path);
  sink.onColumns(names);
  const { asyncBufferFromFile, parquetMetadataAsync, parquetReadObjects } = await import(
    'hyparquet'
  );
  const { compressors } = await import('hyparquet-compressors');
  const file = await asyncBufferFromFile(path);
  const metadata = await parquetMetadataAsync(file);
  const total = Number(metadata.num_rows);
  let row = 0;
  for (const group of metadata.row_groups) {
    const values = Number(group.num_rows) * names.length;
    if (values > MAX_GROUP_VALUES || group.total_byte_size > MAX_GROUP_BYTES)
      throw new NbosError(
        'file-corrupt',
        `${path}: a group of ${group.num_rows} rows is too large to unpack at once`,
        'Save it again in smaller groups, as pandas does with to_parquet(row_group_size=100_000).',
      );
    const rowEnd = row + Number(group.num_rows);
    const options = { file, metadata, compressors, rowStart: row, rowEnd };
    const rows = await parquetReadObjects(options).catch((error) => damaged(path, error));
    for (const values of rows)
      sink.onRow(
        names.map((name) => textOf(values[name])),
        ++row,
      );
    sink.onProgress?.(row * (file.byteLength / total), file.byteLength);
  }
}

/** Names of the columns, in order. @throws NbosError file-corrupt */
export async function parquetColumns(path: string): Promise<string[]> {
  const { asyncBufferFromFile, parquetMetadataAsync, parquetSchema } = await import('hyparquet');
  const file = await asyncBufferFromFile(path);
  const metadata = await parquetMetadataAsync(file).catch((error) => damaged(path, error));
  return parquetSchema(metadata).children.map(({ element }) => element.name);
}

function damaged(path: string, error: Error): never {
  throw new NbosError(
    'file-corrupt',
    `${path}: damaged Parquet data: ${error.message}`,
    'Get it again.',
  );
}

function textOf(value: unknown): string {
  if (value === null || value === undefined) return '';
  return value instanceof Date ? value.toISOString() : String(value);
}
