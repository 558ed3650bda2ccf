import { createReadStream, statSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import {
  AmbiguousColumnError,
  parseUserName,
  readClassTable,
  userNamesInClassList,
} from '../../../live/gateway/index.ts';
import { decodeText, readText } from '../../../traces/tables/text.ts';
import { pathKindOf } from '../../../util/files/input.ts';
import { getString, getStrings, type ParsedArguments, printNote } from '../../arguments.ts';

/**
 * The names on the command line and in the file of --from. All are checked before any is used.
 * @throws NbosError usage, file-not-found, file-corrupt
 */
export async function readUserNames(given: ParsedArguments): Promise<string[]> {
  const file = getString(given, 'from');
  const typed = getStrings(given, 'names').map((name) => parseUserName(name));
  const names = [...new Set([...typed, ...(file === undefined ? [] : await namesIn(file, given))])];
  if (names.length > 0) return names;
  throw new NbosError('usage', 'no user is named', 'Give names, or a list with --from FILE.');
}

async function namesIn(file: string, given: ParsedArguments): Promise<string[]> {
  // A pipe, such as /dev/stdin, can be read only once.
  const isPipe =
    statSync(file, { throwIfNoEntry: false })?.isFile() === false && pathKindOf(file) === 'file';
  const text = isPipe ? decodeText(file, createReadStream(file)) : readText(file);
  const table = await readClassTable(file, text, getString(given, 'column')).catch((error) => {
    if (!(error instanceof AmbiguousColumnError)) throw error;
    throw new NbosError(
      'usage',
      error.message,
      'Give --column HEADING, or --column NUMBER for a list without headings. Nothing was changed.',
    );
  });
  return userNamesInClassList(file, table, (note) => printNote(given, note));
}
