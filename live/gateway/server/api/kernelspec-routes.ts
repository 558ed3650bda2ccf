import { readdir } from 'node:fs/promises';
import { extname } from 'node:path';
import { withTimeout } from '../../../../util/async/with-timeout.ts';
import { WorkspaceFileOperations } from '../../contents/workspace.ts';
import type { KernelService, KernelSpecs } from '../../control/kernels/service-interface.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { splitSecretPath } from '../../http/secret-in-url-path.ts';

type Spec = KernelSpecs['specs'][string];

const OWN_SPECS_MS = 10_000;
const FILE_TYPES: Readonly<Record<string, string>> = {
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.json': 'application/json',
};

/** /api/kernelspecs, and the files of a spec's folder under /kernelspecs. */
export function kernelspecRoutes(service: KernelService, limits: HttpLimits): Route[] {
  return [
    {
      method: 'GET',
      path: '/api/kernelspecs',
      handle: async (context) => {
        const { default: standard, specs } = await offered(service, context);
        const models = await Promise.all(
          Object.entries(specs).map(async ([name, spec]) => [name, await model(context, spec)]),
        );
        return context.json({ default: standard, kernelspecs: Object.fromEntries(models) });
      },
    },
    {
      method: 'GET',
      path: '/api/kernelspecs/:name',
      handle: async (context) => context.json(await model(context, await specOf(service, context))),
    },
    {
      method: 'GET',
      path: '/kernelspecs/:name/:file{.+}',
      handle: async (context) => {
        const { folder } = await specOf(service, context);
        const file = context.req.param('file') ?? '';
        const notFound = new HttpError(404, `Kernel spec resource not found: ${file}`);
        if (folder === '') throw notFound;
        const files = new WorkspaceFileOperations(folder, { hidden: [], isOfOthers: () => false });
        const bytes = await files.read(file, limits.contentsBytes).catch((error) => {
          throw error instanceof HttpError && error.status === 404 ? notFound : error;
        });
        const type = FILE_TYPES[extname(file).toLowerCase()] ?? 'application/octet-stream';
        // Sandbox the kernelspec's file, so that scripts in an SVG cannot run in the gateway's
        // origin.
        const headers = { 'content-type': type, 'content-security-policy': 'sandbox' };
        return context.body(new Uint8Array(bytes), 200, headers);
      },
    },
  ];
}

/** A user whose files are out of reach still gets the site's kernelspecs. */
async function offered(service: KernelService, context: ApiContext): Promise<KernelSpecs> {
  const asker = { user: context.get('user'), near: context.req.query('near') };
  const all = service.specs(asker).catch(() => undefined);
  return (await withTimeout(all, OWN_SPECS_MS, () => undefined)) ?? service.specs();
}

async function specOf(service: KernelService, context: ApiContext): Promise<Spec> {
  const name = (context.req.param('name') ?? '').toLowerCase();
  const site = await service.specs();
  const { specs } = Object.hasOwn(site.specs, name) ? site : await offered(service, context);
  const spec = Object.hasOwn(specs, name) ? specs[name] : undefined;
  if (spec === undefined) throw new HttpError(404, `Kernel spec not found: ${name}`);
  return spec;
}

async function model(context: ApiContext, { name, spec, folder, isOwn }: Spec): Promise<object> {
  const { secret } = splitSecretPath(new URL(context.req.url).pathname);
  const top = `${context.get('basePath')}${secret === '' ? '' : `/t/${secret}`}`;
  const base = `${top}/kernelspecs/${encodeURIComponent(name)}`;
  const resources: Record<string, string> = {};
  const files = folder === '' ? [] : await readdir(folder).catch(() => []);
  for (const file of files.sort())
    if (file === 'kernel.js' || file === 'kernel.css') resources[file] = `${base}/${file}`;
    else if (file.startsWith('logo-'))
      resources[file.slice(0, -extname(file).length || undefined)] =
        `${base}/${encodeURIComponent(file)}`;
  return { name, spec, resources, ...(isOwn && { own: true }) };
}
