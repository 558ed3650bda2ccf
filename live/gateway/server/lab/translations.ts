import { readdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { z } from 'zod';
import type { ApiContext, Route } from '../../http/responses.ts';
import { readJsonFile } from './json-file.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';

/**
 * Serves the operator's language packs. JupyterLab waits for them before it draws anything, and
 * shows some of their texts as HTML, so they do not come from the user's extension server.
 */
export function translationRoutes(lab: ServedJupyterLab): Route[] {
  const list = async (context: ApiContext): Promise<Response> => {
    const locales = ['en', ...(await lab.installation()).languagePacks.keys()];
    const names = locales.map((locale) => [
      locale,
      { displayName: nameOf(locale, 'en'), nativeName: nameOf(locale, locale) },
    ]);
    return context.json({ data: Object.fromEntries(names), message: '' });
  };
  const read = async (context: ApiContext): Promise<Response> => {
    const folder = (await lab.installation()).languagePacks.get(context.req.param('locale')!);
    const data: Record<string, unknown> = {};
    for (const name of folder === undefined ? [] : await readdir(folder))
      if (name.endsWith('.json'))
        data[basename(name, '.json')] = await readJsonFile(join(folder!, name), z.unknown());
    return context.json({ data, message: '' });
  };
  return [
    { method: 'GET', path: '/lab/api/translations', handle: list },
    { method: 'GET', path: '/lab/api/translations/:locale', handle: read },
  ];
}

function nameOf(locale: string, inLocale: string): string {
  const names = new Intl.DisplayNames(inLocale.replace('_', '-'), { type: 'language' });
  return names.of(locale.replace('_', '-')) ?? locale;
}
