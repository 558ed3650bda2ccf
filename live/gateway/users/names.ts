import { NbosError } from '../../../core/errors.ts';
import { SHARED_FOLDER } from './folders.ts';

/** Valid user names. They become directory names and object keys, so `__proto__` must not match. */
const NAME = /^(?!__)[\p{L}\p{N}_][\p{L}\p{M}\p{N}._@+'#-]*$/u;
const NAME_BYTES = 200;

/**
 * Converts a user name to lower case. A name that is not in Unicode's composed form (NFC) is left
 * unchanged, so that `assertValidUserName` refuses it. Otherwise the Kelvin sign would become the
 * letter k, and the name could match another user's.
 */
export function lowerCaseUserName(name: string): string {
  return name === name.normalize() ? name.toLowerCase() : name;
}

/** @throws NbosError request-invalid */
export function assertValidUserName(name: string): void {
  const isPlain = name === name.normalize().toLowerCase() && Buffer.byteLength(name) <= NAME_BYTES;
  if (isPlain && NAME.test(name) && name !== SHARED_FOLDER) return;
  throw new NbosError(
    'request-invalid',
    `"${name.slice(0, 80)}" is not a valid user name`,
    `Use up to ${NAME_BYTES} bytes of lower-case letters, digits and . _ @ + ' # -, with a letter, ` +
      `a digit or one _ first, and not "${SHARED_FOLDER}", which is the shared folder.`,
  );
}
