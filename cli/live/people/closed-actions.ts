import { NbosError } from '../../../core/errors.ts';
import { shortNumber, textTable } from '../../../traces/files/text-table.ts';
import { type Arguments, printResult, textOf } from '../../arguments.ts';
import { connect } from '../inspect/inspect-actions.ts';

/** `nbos closed`: lists the closed notebooks that still have variables, or deletes those of one. */
export async function showClosed(given: Arguments): Promise<void> {
  const client = connect();
  const all = await client.closedNotebooks();
  const name = textOf(given, 'delete');
  if (name === undefined) {
    const rows = all.map(({ id, user, path, mb, until }) => [
      id,
      user,
      path,
      shortNumber(mb),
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
  printResult(given, `${path}: ${shortNumber(mb)} MB of variables are deleted`, named[0]);
}
