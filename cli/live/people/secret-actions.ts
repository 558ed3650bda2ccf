import { NbosError } from '../../../core/errors.ts';
import { VARIABLE_NAME_PATTERN } from '../../../live/protocol/grants/kernel-rights-and-secrets.ts';
import { textTable } from '../../../util/text/text-table.ts';
import { type ParsedArguments, printResult, requireString } from '../../arguments.ts';
import { connectAdminClient } from '../inspect/inspect-actions.ts';
import { promptForSecret } from '../read-secret.ts';

const APPLIES = 'kernels that run see the change after a restart, or after nbos sleep';

/** `nbos secret set NAME`. The value comes on stdin, since others can read a command line. */
export async function setSecret(given: ParsedArguments): Promise<void> {
  const name = nameOf(given);
  const client = connectAdminClient();
  const value = await promptForSecret(`Value of ${name}`);
  const record = await client.setSecret(name, value.replace(/\r?\n$/, ''));
  printResult(given, `${name}: set; ${APPLIES}`, record);
}

/** `nbos secret list`: prints the names of the user's secrets, and when each was last changed. */
export async function listSecrets(given: ParsedArguments): Promise<void> {
  const records = await connectAdminClient().secrets();
  const rows = records.map(({ name, changedAt }) => [name, changedAt]);
  printResult(given, textTable(['name', 'changed'], rows), records);
}

/** `nbos secret remove NAME`: deletes one of the user's secrets. */
export async function removeSecret(given: ParsedArguments): Promise<void> {
  const name = nameOf(given);
  await connectAdminClient().removeSecret(name);
  printResult(given, `${name}: removed; ${APPLIES}`, { name });
}

/**
 * Returns the validated name of the secret. The error does not quote an invalid name, because the
 * user may have typed NAME=VALUE and so included the secret.
 * @throws NbosError usage
 */
function nameOf(given: ParsedArguments): string {
  const name = requireString(given, 'name');
  if (VARIABLE_NAME_PATTERN.test(name)) return name;
  throw new NbosError(
    'usage',
    'expected the name of an environment variable, without its value',
    'nbos secret set HF_TOKEN asks for the value, or reads it from a pipe.',
  );
}
