import { ERROR_CODES } from '../../../core/errors.ts';
import { code, page, table } from './markdown.ts';

export function errorsPage(): string {
  const rows = Object.entries(ERROR_CODES)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, meaning]) => [code(name), meaning]);
  return page('Error codes', [
    'A failed command prints `code: message` and exits with 1, or with 130 when interrupted. The ' +
      'codes on this page also appear as `NbosError.code` and in the `code` field of HTTP errors.',
    table(['Code', 'Meaning'], rows),
  ]);
}
