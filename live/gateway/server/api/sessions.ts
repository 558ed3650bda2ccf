import { randomUUID } from 'node:crypto';
import { posix } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import {
  KERNEL_ID_PATTERN,
  type KernelModel,
  type KernelService,
  type SessionFields,
} from '../../control/kernels/service-interface.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { User } from '../../users/known-users.ts';
import { clientDisconnectSignal, createKernelOrAbort } from './client-disconnect.ts';
import type { KernelRoutesDependencies } from './kernel-routes.ts';

const TEXT = z.string().max(4096);
const UUID = z.guid();
const KERNEL = z.object({ id: TEXT.nullish(), name: TEXT.nullish() });
const PLACE = z.object({ path: TEXT.nullish(), name: TEXT.nullish() });

/** Older clients nest path and name in `notebook`. */
function flattened(body: unknown): unknown {
  const { notebook, ...rest } = Object(body) as Record<string, unknown>;
  const place = PLACE.safeParse(notebook);
  return place.success ? { type: 'notebook', ...place.data, ...rest } : rest;
}

export const CREATE_SESSION_BODY = z.preprocess(
  flattened,
  z.object({ path: TEXT, type: TEXT, name: TEXT.nullish(), kernel: KERNEL.nullish() }),
);
export const PATCH_SESSION_BODY = z.preprocess(
  flattened,
  z.object({
    path: TEXT.nullish(),
    type: TEXT.nullish(),
    name: TEXT.nullish(),
    kernel: KERNEL.nullish(),
  }),
);

interface Session {
  fields: SessionFields;
  kernel: KernelModel;
}

/** A session that is being created, and the number of clients waiting for it. */
interface Making {
  readonly made: Promise<object>;
  readonly stop: AbortController;
  clients: number;
}

/**
 * Jupyter sessions, each a kernel plus a notebook's path. A kernel's first session is stored with
 * the kernel and lives as long. Further sessions (a console on a notebook's kernel) are kept only
 * in this server's memory.
 *
 * Clients look up sessions by path, so even an administrator sees only their own. Otherwise their
 * notebook could attach to another user's kernel.
 */
class Sessions {
  readonly #maxFurther: number;
  readonly #service: KernelService;
  /** sessions other than each kernel's first, by session id */
  readonly #further = new Map<string, { kernel: string; fields: SessionFields }>();
  /** sessions being created, by user and path */
  readonly #making = new Map<string, Making>();

  constructor(service: KernelService, maxFurther: number) {
    this.#maxFurther = maxFurther;
    this.#service = service;
  }

  list(user: User): Session[] {
    const kernels = this.#service.list(user);
    const first = kernels.map((kernel) => ({ fields: this.#service.sessionOf(kernel.id), kernel }));
    const further = [...this.#further.values()].flatMap(({ kernel: id, fields }) => {
      const kernel = this.#service.get(id, user);
      return kernel === undefined ? [] : [{ fields, kernel }];
    });
    return [...first.filter(({ fields }) => fields.id !== ''), ...further];
  }

  /**
   * Returns the user's session for `path`, or creates it. Concurrent requests share one `make`,
   * whose signal aborts once all of their clients are `gone`.
   */
  async getOrMake(
    user: User,
    path: string,
    gone: AbortSignal,
    make: (signal: AbortSignal) => Promise<object>,
  ): Promise<object> {
    const key = `${user.id} ${path}`;
    let making = this.#making.get(key);
    if (making === undefined) {
      const known = this.list(user).find(({ fields }) => fields.path === path);
      if (known !== undefined) return sessionModel(known);
      const stop = new AbortController();
      const made = make(stop.signal).finally(() => this.#making.delete(key));
      making = { made, stop, clients: 0 };
      this.#making.set(key, making);
    }
    const shared = making;
    shared.clients++;
    gone.addEventListener('abort', () => {
      if (--shared.clients === 0) shared.stop.abort();
    });
    return shared.made;
  }

  /** Stores the session with the kernel, or in memory if the kernel has another session. */
  async store(kernel: string, fields: SessionFields, user: User): Promise<void> {
    const has = this.#service.sessionOf(kernel).id;
    if (has === '' || has === fields.id) {
      this.#further.delete(fields.id);
      await this.#service.annotate(kernel, fields, user);
    } else this.#add(kernel, fields);
  }

  #add(kernel: string, fields: SessionFields): void {
    this.#further.set(fields.id, { kernel, fields });
    const same = [...this.#further].filter(([, each]) => each.kernel === kernel);
    if (same.length > this.#maxFurther) this.#further.delete(same[0]![0]);
  }

  /** Finds the kernel that another browser tab uses for this notebook, so that both share it. */
  inOtherTab(user: User, path: string, spec: string | null | undefined): KernelModel | undefined {
    const kernels = this.list(user).flatMap((each) =>
      each.fields.path === path ? each.kernel : [],
    );
    return kernels.find(({ name, connections }) => name === spec && connections > 0);
  }

  /**
   * Ends the unused sessions that a notebook had with other kernelspecs, or a reload would find one
   * of those. JupyterLab leaves one behind when a change of the kernel fails. Its kernel stays.
   */
  async supersede(user: User, { fields, kernel }: Session): Promise<void> {
    for (const old of this.list(user)) {
      const isRival = old.fields.path === fields.path && old.kernel.name !== kernel.name;
      if (isRival && old.kernel.connections === 0 && !this.#further.delete(old.fields.id))
        await this.#service.annotate(old.kernel.id, { ...old.fields, id: '' });
    }
  }

  forget(id: string): void {
    this.#further.delete(id);
  }

  /** Drops the sessions whose kernels no longer exist. */
  prune(): void {
    for (const [id, { kernel }] of this.#further)
      if (this.#service.get(kernel, EVERYONE) === undefined) this.#further.delete(id);
  }
}

/** /api/sessions: used by clients that connect directly, such as JupyterLab and VS Code. */
export function sessionRoutes(parts: KernelRoutesDependencies): Route[] {
  const { service, limits } = parts;
  const sessions = new Sessions(service, limits.kernelSessions);
  return [
    {
      method: 'GET',
      path: '/api/sessions',
      handle: (context) => context.json(sessions.list(ownerOf(context)).map(sessionModel)),
    },
    {
      method: 'POST',
      path: '/api/sessions',
      handle: (context) => post(parts, sessions, context),
    },
    {
      method: 'GET',
      path: '/api/sessions/:session',
      handle: (context) => context.json(sessionModel(named(sessions, context))),
    },
    {
      method: 'PATCH',
      path: '/api/sessions/:session',
      handle: async (context) => {
        const { fields, kernel } = named(sessions, context);
        const wanted = await readJsonBody(context, PATCH_SESSION_BODY, limits.bodyBytes);
        const changed = {
          id: fields.id,
          path: wanted.path ?? fields.path,
          name: wanted.name ?? fields.name,
          type: wanted.type ?? fields.type,
        };
        const next = await otherKernel(parts, context, wanted.kernel, changed, kernel);
        await sessions.store(next.id, changed, context.get('user'));
        if (next.id !== kernel.id && service.get(kernel.id, ownerOf(context)) !== undefined)
          await service.remove(kernel.id, false, '', context.get('user'));
        const now = { fields: changed, kernel: service.get(next.id, EVERYONE) ?? next };
        await sessions.supersede(ownerOf(context), now);
        return context.json(sessionModel(now));
      },
    },
    {
      method: 'DELETE',
      path: '/api/sessions/:session',
      handle: async (context) => {
        const { fields, kernel } = named(sessions, context);
        sessions.forget(fields.id);
        try {
          await service.leave(kernel.id, 'shutdown', context.get('user'));
        } catch (error) {
          if (!(error instanceof NbosError && error.code === 'kernel-unknown')) throw error;
          throw new HttpError(410, 'Kernel deleted before session');
        }
        return context.body(null, 204);
      },
    },
  ];
}

/** The caller without admin rights, so that lookups find only the caller's own kernels. */
function ownerOf(context: ApiContext): User {
  return { ...context.get('user'), admin: false };
}

/** A pseudo-admin, for checking whether a kernel exists regardless of its owner. */
const EVERYONE: User = { id: '', admin: true };

async function post(
  parts: KernelRoutesDependencies,
  sessions: Sessions,
  context: ApiContext,
): Promise<Response> {
  const user = context.get('user');
  const owner = ownerOf(context);
  const wanted = await readJsonBody(context, CREATE_SESSION_BODY, parts.limits.bodyBytes);
  sessions.prune();
  const gone = clientDisconnectSignal(context);
  const model = await sessions.getOrMake(owner, wanted.path, gone, async (signal) => {
    const fields = {
      id: randomUUID(),
      path: wanted.path,
      name: wanted.name ?? '',
      type: wanted.type,
    };
    const id = wanted.kernel?.id || undefined;
    const kernel =
      id === undefined
        ? sessions.inOtherTab(owner, notebookPath(fields), wanted.kernel?.name)
        : parts.service.get(id, owner);
    if (kernel === undefined) {
      if (id !== undefined && !KERNEL_ID_PATTERN.test(id)) throw notThere(id);
      const made = await makeKernel(parts, user, wanted.kernel?.name, fields, signal, id);
      return sessionModel({ fields, kernel: made });
    }
    await sessions.store(kernel.id, fields, user);
    return sessionModel({ fields, kernel });
  });
  const { id } = model as { id: string };
  return context.json(model, 201, { location: `/api/sessions/${id}` });
}

/** The kernel for a PATCH: an existing one by id, a new one by spec name, or the current one. */
async function otherKernel(
  parts: KernelRoutesDependencies,
  context: ApiContext,
  wanted: z.output<typeof KERNEL> | null | undefined,
  fields: SessionFields,
  current: KernelModel,
): Promise<KernelModel> {
  const user = context.get('user');
  if (wanted?.id) {
    const kernel = parts.service.get(wanted.id, ownerOf(context));
    if (kernel === undefined) throw new HttpError(400, `No such kernel: ${wanted.id}`);
    return kernel;
  }
  if (!wanted?.name) return current;
  return makeKernel(parts, user, wanted.name, fields, clientDisconnectSignal(context));
}

async function makeKernel(
  { service, limits, takesWork }: KernelRoutesDependencies,
  user: User,
  spec: string | null | undefined,
  fields: SessionFields,
  gone: AbortSignal,
  kernel?: string,
): Promise<KernelModel> {
  takesWork();
  const name = spec || (await service.specs()).default;
  const path = notebookPath(fields);
  try {
    return await createKernelOrAbort(gone, limits.createMs, (signal) =>
      service.create({ spec: name, user, env: {}, ...fields, path, kernel, signal }),
    );
  } catch (error) {
    const code = error instanceof NbosError ? error.code : '';
    if (code === 'kernel-exists') throw notThere(kernel ?? '');
    throw code === 'spec-unknown' ? noKernel(name) : error;
  }
}

/**
 * JupyterLab starts a session under a random name in the notebook's directory, and sends the real
 * path only once the kernel is up. That is too late to give the notebook its earlier kernel.
 */
function notebookPath({ path, name, type }: SessionFields): string {
  const isPlaceholder = type === 'notebook' && UUID.safeParse(posix.basename(path)).success;
  return isPlaceholder && /^[^/]+\.\w+$/.test(name) ? posix.join(posix.dirname(path), name) : path;
}

/**
 * The error for a requested kernel id that a new session cannot use: the id is not a UUID, or
 * belongs to another user's kernel or to a kernel that has ended.
 */
function notThere(id: string): HttpError {
  return new HttpError(501, `Kernel does not exist: ${id}`);
}

function noKernel(name: string): HttpError {
  const message =
    `The '${name}' kernel is not available. Please pick another suitable kernel instead, ` +
    'or install that kernel.';
  return new HttpError(501, message, { extra: { short_message: `${name} not found` } });
}

/**
 * The session named in the URL.
 * @throws HttpError 404
 */
function named(sessions: Sessions, context: ApiContext): Session {
  const id = context.req.param('session') ?? '';
  const session = sessions.list(ownerOf(context)).findLast(({ fields }) => fields.id === id);
  if (session === undefined) throw new HttpError(404, `Session not found: session_id='${id}'`);
  return session;
}

function sessionModel({ fields, kernel }: Session): object {
  const { id, path, name, type } = fields;
  const notebook = type === 'notebook' ? { notebook: { path, name } } : {};
  return { id, path, name, type, kernel, ...notebook };
}
