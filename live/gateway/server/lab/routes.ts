import { z } from 'zod';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { assetRoutes } from './assets.ts';
import { type LabPageDependencies, labPageRoutes } from './page.ts';
import { LAB_WORKSPACE_SCHEMA, type Preferences } from './preferences.ts';
import type { ServedJupyterLab } from './served-jupyterlab.ts';
import { LSP_MODULE } from './server-extensions.ts';
import { translationRoutes } from './translations.ts';

export const SAVE_SETTING_BODY = z.object({ raw: z.string() });

const NO_LANGUAGE_SERVERS = { version: 2, sessions: {}, specs: {} };

interface LabRoutesDependencies extends LabPageDependencies {
  limits: HttpLimits;
  extensionProxy?: { answer: Route['handle'] } | undefined;
}

/** What `jupyterlab_server` adds to the Jupyter API. */
export function labRoutes(parts: LabRoutesDependencies): Route[] {
  const languageServers = async (context: ApiContext): Promise<Response> =>
    parts.extensionProxy && (await parts.lab.serverExtensions()).modules.includes(LSP_MODULE)
      ? parts.extensionProxy.answer(context)
      : context.json(NO_LANGUAGE_SERVERS);
  return [
    ...assetRoutes(parts.lab),
    ...preferenceRoutes(parts.lab, parts.limits),
    ...translationRoutes(parts.lab),
    { method: 'GET', path: '/api/config/:section', handle: (context) => context.json({}) },
    { method: 'GET', path: '/lsp/status', handle: languageServers },
    ...labPageRoutes(parts),
  ];
}

function preferenceRoutes(lab: ServedJupyterLab, { bodyBytes }: HttpLimits): Route[] {
  const idOf = (context: ApiContext): string => context.req.param('id')!;
  const read = (context: ApiContext) => lab.preferences.read(context.get('user').id);
  const change = async (context: ApiContext, edit: (own: Preferences) => void) => {
    await lab.preferences.change(context.get('user').id, edit);
    return context.body(null, 204);
  };
  // JupyterLab itself parses and validates the text.
  const plugins = async (context: ApiContext) => {
    const [{ schemas }, { settings }] = await Promise.all([lab.installation(), read(context)]);
    return schemas.map((each) => ({ ...each, raw: settings.get(each.id) ?? '{}', settings: {} }));
  };
  const plugin = async (context: ApiContext) => {
    const found = (await plugins(context)).find(({ id }) => id === idOf(context));
    if (found !== undefined) return found;
    throw new HttpError(404, `Schema not found: ${idOf(context).slice(0, 200)}`);
  };
  const route = (method: Route['method'], path: string, handle: Route['handle']): Route => ({
    method,
    path: `/lab/api/${path}`,
    handle,
  });
  return [
    route('GET', 'settings', async (context) => {
      const all = await plugins(context);
      const idsOnly = context.req.query('ids_only') === 'true';
      return context.json({ settings: idsOnly ? all.map(({ id }) => ({ id })) : all });
    }),
    route('GET', 'settings/:id{.+}', async (context) => context.json(await plugin(context))),
    route('PUT', 'settings/:id{.+}', async (context) => {
      const { id } = await plugin(context);
      const { raw } = await readJsonBody(context, SAVE_SETTING_BODY, bodyBytes);
      return change(context, ({ settings }) => settings.set(id, raw));
    }),
    route('GET', 'workspaces', async (context) => {
      const all = (await read(context)).workspaces;
      return context.json({ workspaces: { ids: [...all.keys()], values: [...all.values()] } });
    }),
    route('GET', 'workspaces/:id', async (context) => {
      const empty = { data: {}, metadata: { id: idOf(context) } };
      return context.json((await read(context)).workspaces.get(idOf(context)) ?? empty);
    }),
    route('PUT', 'workspaces/:id', async (context) => {
      const { data } = await readJsonBody(context, LAB_WORKSPACE_SCHEMA, bodyBytes);
      const metadata = { id: idOf(context), last_modified: new Date().toISOString() };
      return change(context, ({ workspaces }) => workspaces.set(metadata.id, { data, metadata }));
    }),
    route('DELETE', 'workspaces/:id', (context) =>
      change(context, ({ workspaces }) => workspaces.delete(idOf(context))),
    ),
  ];
}
