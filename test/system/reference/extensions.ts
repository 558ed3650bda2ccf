import { EXTENSION_CHECKS } from '../clients/extension-checks.ts';
import { code, page, table } from './markdown.ts';

export function extensionsPage(): string {
  const rows = EXTENSION_CHECKS.map(({ extension, tested }) => [code(extension), tested]);
  return page('Tested extensions', [
    'A browser test tries each of these [Jupyter extensions](../extensions.md) on a site with Unix accounts. `.ci/parts/extensions` lists the versions that are tested.',
    table(['Package', 'Result'], rows),
  ]);
}
