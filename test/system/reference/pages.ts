import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { columnsPage } from './columns.ts';
import { commandsPage } from './commands.ts';
import { errorsPage } from './errors.ts';
import { extensionsPage } from './extensions.ts';
import { httpPage, openApi } from './http-api.ts';
import { librariesPage, libraryCases } from './libraries.ts';
import { optionsPage } from './options.ts';
import { describedRoutes } from './routes.ts';
import { siteJsonSchema, sitePage } from './site-file.ts';
import { formatsPage } from './stored-formats.ts';

export const REFERENCE_FOLDER = join(PROJECT_ROOT, 'docs', 'reference');

/** The files of docs/reference by name, as the present code describes itself. */
export function referenceFiles(): Record<string, string> {
  const { version } = JSON.parse(readFileSync(join(PROJECT_ROOT, 'package.json'), 'utf8'));
  const routes = describedRoutes();
  return {
    'columns.md': columnsPage(),
    'commands.md': commandsPage(),
    'errors.md': errorsPage(),
    'extensions.md': extensionsPage(),
    'http-api.md': httpPage(routes),
    'libraries.md': librariesPage(libraryCases()),
    'openapi.json': openApi(routes, version),
    'options.md': optionsPage(),
    'site-file.md': sitePage(),
    'site.schema.json': siteJsonSchema(),
    'stored-formats.md': formatsPage(),
  };
}
