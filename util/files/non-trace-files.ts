import { NbosError } from '../../core/errors.ts';

const TO_CSV = (read: string): string =>
  `Save it as CSV: python -c "import pandas; pandas.${read}('FILE').to_csv('jobs.csv')"`;
const SAVE_SHEET = 'Save its sheet as CSV there.';

/** A file type that is not a trace, recognized so that the error can give advice. */
interface Kind {
  /** magic bytes that identify the file type, as latin1 text; compared case-insensitively */
  readonly starts: readonly string[];
  /** byte offset in the file at which the magic bytes (`starts`) are expected; default 0 */
  readonly at?: number;
  readonly name: string;
  readonly advice: string;
}

const KINDS: readonly Kind[] = [
  {
    starts: ['ustar'],
    at: 257,
    name: 'a tar archive',
    advice: 'Unpack it with "tar -xf FILE" and name a file of it.',
  },
  {
    starts: ['SQLite format 3'],
    name: 'a SQLite database',
    advice: 'Save its table as CSV: sqlite3 -header -csv FILE "SELECT * FROM jobs" > jobs.csv',
  },
  {
    starts: ['\x80\x02', '\x80\x03', '\x80\x04', '\x80\x05'],
    name: 'a Python pickle',
    advice: TO_CSV('read_pickle'),
  },
  { starts: ['ARROW1', 'FEA1'], name: 'an Arrow or Feather file', advice: TO_CSV('read_feather') },
  { starts: ['ORC\x08', 'ORC\x0a'], name: 'an ORC file', advice: TO_CSV('read_orc') },
  { starts: ['\x89HDF\r\n'], name: 'an HDF5 file', advice: TO_CSV('read_hdf') },
  {
    starts: ['\xd0\xcf\x11\xe0'],
    name: 'a spreadsheet workbook',
    advice: SAVE_SHEET,
  },
  {
    starts: ['\x89PNG', '\xff\xd8\xff', 'GIF87a', 'GIF89a'],
    name: 'an image',
    advice: 'Name the table of jobs.',
  },
  { starts: ['%PDF-'], name: 'a PDF document', advice: 'Name the table of jobs.' },
  {
    starts: ['<!doctype html', '<html'],
    name: 'a web page',
    advice: 'Download the file itself.',
  },
  {
    starts: ['version https://git-lfs'],
    name: 'only a Git LFS pointer',
    advice: 'Get the file with "git lfs pull".',
  },
];
const START_BYTES = 512;

/**
 * Rejects a file whose first decompressed bytes identify a known non-trace type.
 * @throws NbosError file-corrupt
 */
export function rejectNonTraceFile(path: string, bytes: Uint8Array): void {
  const text = Buffer.from(bytes.subarray(0, START_BYTES)).toString('latin1').toLowerCase();
  const kind = KINDS.find(({ starts, at = 0 }) =>
    starts.some((start) => text.startsWith(start.toLowerCase(), at)),
  );
  if (kind === undefined) return;
  const { name, advice } = kind;
  throw new NbosError(
    'file-corrupt',
    `${path} is ${name}`,
    advice.replace('FILE', () => path),
  );
}
