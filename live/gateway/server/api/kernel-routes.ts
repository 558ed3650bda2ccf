import { isAbsolute, relative } from 'node:path';
import { z } from 'zod';
import { withTimeout } from '../../../../util/async/with-timeout.ts';
import {
  KERNEL_ID_PATTERN,
  type KernelModel,
  type KernelService,
} from '../../control/kernels/service-interface.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, noSuchKernelError, type Route } from '../../http/responses.ts';
import { isInsideFolder, type WorkspaceSettings } from '../../users/folders.ts';
import {
  clientDisconnectSignal,
  createKernelOrAbort,
  kernelTimeoutError,
} from './client-disconnect.ts';

const ENV_VALUE_CHARS = 32_768;
const SUCCESSOR_CHARS = 256;
const MAX_ENV = 200;
/**
 * Limit on the total size of the environment variables that a client sets for a kernel. Each report
 * from a host repeats the variables of all its kernels.
 */
const ENV_CHARS = 131_072;

/** The variable in which Jupyter Server passes the notebook's path to kernels. */
const NOTEBOOK = 'JPY_SESSION_NAME';

/** Keeps only KERNEL_* and the notebook's path from a request's `env`. */
const ENV = z
  .record(z.string(), z.unknown())
  .transform((env) =>
    Object.fromEntries(
      Object.entries(env).filter(([name]) => name === NOTEBOOK || /^KERNEL_[A-Z0-9_]+$/.test(name)),
    ),
  )
  .pipe(
    z
      .record(
        z.string(),
        z
          .string()
          .max(ENV_VALUE_CHARS)
          .refine((value) => !value.includes('\0'), 'has a NUL'),
      )
      .refine((env) => Object.keys(env).length <= MAX_ENV, `has more than ${MAX_ENV} variables`)
      .refine(
        (env) => JSON.stringify(env).length <= ENV_CHARS,
        `has more than ${ENV_CHARS} characters`,
      ),
  );

export const CREATE_KERNEL_BODY = z.object({
  name: z.string().max(256).nullish(),
  path: z.string().max(4096).nullish(),
  env: ENV.nullish(),
  kernel_id: z.string().regex(KERNEL_ID_PATTERN, 'expected a UUID in lower case').nullish(),
  successor: z.string().max(SUCCESSOR_CHARS).optional(),
  notebook: z.object({ file: z.string().max(64), isBlank: z.boolean() }).optional(),
  temporary: z.boolean().optional(),
});
export const RENAME_NOTEBOOK_BODY = z.object({ path: z.string().min(1).max(4096) });

/** Dependencies of the routes /api/kernels and /api/sessions. */
export interface KernelRoutesDependencies {
  service: KernelService;
  workspace: WorkspaceSettings;
  limits: HttpLimits;
  /** @throws HttpError 503 while the gateway accepts no new kernels */
  takesWork: () => void;
}

/** /api/kernels: what a Jupyter server in gateway mode and direct clients use. */
export function kernelRoutes({
  service,
  workspace,
  limits,
  takesWork,
}: KernelRoutesDependencies): Route[] {
  const own = (context: ApiContext): string => requireOwnKernel(service, context).id;
  const create = async (context: ApiContext, isGuest: boolean): Promise<Response> => {
    const wanted = await readJsonBody(context, CREATE_KERNEL_BODY, limits.bodyBytes);
    takesWork();
    const spec = wanted.name || (await service.specs()).default;
    const { [NOTEBOOK]: notebook = '', ...env } = wanted.env ?? {};
    const about = {
      spec,
      user: context.get('user'),
      env,
      kernel: wanted.kernel_id ?? undefined,
      successor: wanted.successor,
      notebook: wanted.notebook,
      isTemporary: wanted.temporary,
      isGuest,
    };
    const path = wanted.path || pathInside(notebook, workspace.folder);
    const session = { path, name: '', type: '', id: '' };
    const model = await createKernelOrAbort(
      clientDisconnectSignal(context),
      limits.createMs,
      (signal) => service.create({ ...about, ...session, signal }),
    );
    return context.json(model, 201, { location: `/api/kernels/${model.id}` });
  };
  return [
    {
      method: 'GET',
      path: '/api/kernels',
      handle: (context) => {
        // JupyterLab would take jobs and terminals for unused kernels, and offer to shut them down.
        const isBrowser = context.req.header('sec-fetch-site') !== undefined;
        return context.json(service.list(context.get('user'), !isBrowser));
      },
    },
    {
      method: 'POST',
      path: '/api/kernels',
      handle: (context) => create(context, false),
    },
    { method: 'POST', path: '/nbos/kernels/join', handle: (context) => create(context, true) },
    {
      method: 'GET',
      path: '/api/kernels/:id',
      handle: (context) => context.json(requireOwnKernel(service, context)),
    },
    {
      method: 'DELETE',
      path: '/api/kernels/:id',
      handle: async (context) => {
        const { final, stop, gone, successor = '' } = context.req.query();
        if (final !== undefined || stop !== undefined)
          await service.remove(
            own(context),
            final !== undefined,
            successor.slice(0, SUCCESSOR_CHARS),
            context.get('user'),
          );
        else
          await service.leave(
            own(context),
            gone === undefined ? 'shutdown' : 'gone',
            context.get('user'),
          );
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/rename',
      handle: async (context) => {
        const id = own(context);
        const { path } = await readJsonBody(context, RENAME_NOTEBOOK_BODY, limits.bodyBytes);
        const fields = { ...service.sessionOf(id), path: pathInside(path, workspace.folder) };
        await service.annotate(id, fields, context.get('user'));
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/api/kernels/:id/interrupt',
      handle: async (context) => {
        const mayShutDown = context.req.query('may_shut_down') !== undefined;
        await service.interrupt(own(context), mayShutDown, context.get('user'));
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/cells/:message/interrupt',
      handle: (context) => {
        service.interruptCell(
          own(context),
          context.req.param('message') ?? '',
          context.get('user'),
        );
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/api/kernels/:id/restart',
      handle: async (context) => {
        const restarting = service.restart(own(context), context.get('user'));
        const { createMs } = limits;
        // The restart outlives this request, so on timeout return the kernel's current state.
        const pending = () =>
          service.get(context.req.param('id') ?? '', context.get('user')) ??
          kernelTimeoutError('restart', createMs);
        return context.json(await withTimeout(restarting, createMs, pending));
      },
    },
    {
      method: 'GET',
      path: '/api/kernels/:id/channels',
      handle: (context) => {
        own(context);
        throw new HttpError(400, 'Can "Upgrade" only to "WebSocket".');
      },
    },
  ];
}

/** Makes a path inside the workspace relative to it, like the paths that clients send. */
function pathInside(path: string, folder: string): string {
  return isAbsolute(path) && isInsideFolder(path, folder) ? relative(folder, path) : path;
}

/**
 * The kernel named in the URL.
 * @throws HttpError 404, also for another user's kernel
 */
export function requireOwnKernel(service: KernelService, context: ApiContext): KernelModel {
  const id = context.req.param('id') ?? '';
  const model = service.get(id, context.get('user'));
  if (model === undefined) throw noSuchKernelError(id);
  return model;
}
