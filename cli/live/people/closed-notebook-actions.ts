import { NbosError } from '../../../core/errors.ts';
import { formatShortNumber, textTable } from '../../../util/text/text-table.ts';
import { getString, type ParsedArguments, printResult } from '../../arguments.ts';
import { connectAdminClient } from '../inspect/inspect-actions.ts';

/** `nbos closed`: lists the closed notebooks that still have variables, or deletes those of one. */
export async function runClosedCommand(given: ParsedArguments): Promise<void> {
  const client = connectAdminClient();
  const all = await client.closedNotebooks();
  const name = getString(given, 'delete');
  if (name === undefined) {
    const rows = all.map(({ id, user, path, mb, until }) => [
      id,
      user,
      path,
      formatShortNumber(mb),
      until.split('T')[0]!,
    ]);
    const table = textTable(['id', 'user', 'notebook', 'MB', 'kept until'], rows);
    return printResult(given, all.length === 0 ? 'no closed notebook has variables' : table, all);
  }
  const named = all.filter(({ id, path }) => id === name || path === name);
  if (named.length !== 1)
    throw new NbosError(
      'kernel-unknown',
      `--delete: ${named.length || 'no'} closed notebooks are called ${name}`,
      'Give one of the ids that nbos closed lists.',
    );
  const { id, path, mb } = named[0]!;
  await client.deleteClosed(id);
  printResult(given, `${path}: ${formatShortNumber(mb)} MB of variables are deleted`, named[0]);
}
