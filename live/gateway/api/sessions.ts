import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { readJson } from '../http/bodies.ts';
import { type ApiContext, Refusal, type Route } from '../http/responses.ts';
import {
  KERNEL_ID,
  type KernelModel,
  type KernelService,
  type SessionFields,
  type User,
} from '../kernels/service.ts';
import { clientGone, kernelFor } from './client-gone.ts';
import type { KernelParts } from './kernel-routes.ts';

const TEXT = z.string().max(4096);
const KERNEL = z.object({ id: TEXT.nullish(), name: TEXT.nullish() });
const PLACE = z.object({ path: TEXT.nullish(), name: TEXT.nullish() });

/** Older clients nest path and name in `notebook`. */
function flattened(body: unknown): unknown {
  const { notebook, ...rest } = Object(body) as Record<string, unknown>;
  const place = PLACE.safeParse(notebook);
  return place.success ? { type: 'notebook', ...place.data, ...rest } : rest;
}

export const CREATE = z.preprocess(
  flattened,
  z.object({ path: TEXT, type: TEXT, name: TEXT.nullish(), kernel: KERNEL.nullish() }),
);
export const PATCH = z.preprocess(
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

/** A session that is being made, and those who wait for it. */
interface Making {
  readonly made: Promise<object>;
  readonly stop: AbortController;
  clients: number;
}

/**
 * Jupyter sessions: a kernel with a notebook's path. A kernel's first session is kept with it and
 * lives as long; further ones (a console on a notebook's kernel) live as long as this server.
 * Clients look for a notebook's session by its path. So nobody is shown the sessions of others, not
 * even an administrator, whose notebook would else run in the kernel of somebody else's.
 */
class Sessions {
  readonly #mostFurther: number;
  readonly #service: KernelService;
  /** further sessions by id */
  readonly #further = new Map<string, { kernel: string; fields: SessionFields }>();
  /** paths for which a session is being made, by user */
  readonly #making = new Map<string, Making>();

  constructor(service: KernelService, mostFurther: number) {
    this.#mostFurther = mostFurther;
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
   * One path has one session of a user, however many ask for it at once. `make` is told when all of
   * them are `gone` before it is there.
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

  /** Gives the fields to the kernel, or keeps them here when it has another session. */
  async store(kernel: string, fields: SessionFields): Promise<void> {
    const has = this.#service.sessionOf(kernel).id;
    if (has === '' || has === fields.id) {
      this.#further.delete(fields.id);
      await this.#service.annotate(kernel, fields);
    } else this.#add(kernel, fields);
  }

  #add(kernel: string, fields: SessionFields): void {
    this.#further.set(fields.id, { kernel, fields });
    const same = [...this.#further].filter(([, each]) => each.kernel === kernel);
    if (same.length > this.#mostFurther) this.#further.delete(same[0]![0]);
  }

  forget(id: string): void {
    this.#further.delete(id);
  }

  /** Sessions whose kernels are gone go too. */
  prune(): void {
    for (const [id, { kernel }] of this.#further)
      if (this.#service.get(kernel, EVERYONE) === undefined) this.#further.delete(id);
  }
}

/** /api/sessions: what JupyterLab, VS Code and others use that connect directly. */
export function sessionRoutes(parts: KernelParts): Route[] {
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
        const wanted = await readJson(context, PATCH, limits.bodyBytes);
        const changed = {
          id: fields.id,
          path: wanted.path ?? fields.path,
          name: wanted.name ?? fields.name,
          type: wanted.type ?? fields.type,
        };
        const next = await otherKernel(parts, context, wanted.kernel, changed, kernel);
        await sessions.store(next.id, changed);
        if (next.id !== kernel.id && service.get(kernel.id, ownerOf(context)) !== undefined)
          await service.remove(kernel.id);
        const now = service.get(next.id, EVERYONE) ?? next;
        return context.json(sessionModel({ fields: changed, kernel: now }));
      },
    },
    {
      method: 'DELETE',
      path: '/api/sessions/:session',
      handle: async (context) => {
        const { fields, kernel } = named(sessions, context);
        sessions.forget(fields.id);
        try {
          await service.remove(kernel.id);
        } catch (error) {
          if (!(error instanceof NbosError && error.code === 'kernel-unknown')) throw error;
          throw new Refusal(410, 'Kernel deleted before session');
        }
        return context.body(null, 204);
      },
    },
  ];
}

/** Who asks, as somebody who sees their own kernels only. */
function ownerOf(context: ApiContext): User {
  return { ...context.get('user'), admin: false };
}

/** To look whether a kernel exists at all. */
const EVERYONE: User = { id: '', admin: true };

async function post(
  parts: KernelParts,
  sessions: Sessions,
  context: ApiContext,
): Promise<Response> {
  const user = context.get('user');
  const owner = ownerOf(context);
  const wanted = await readJson(context, CREATE, parts.limits.bodyBytes);
  sessions.prune();
  const gone = clientGone(context);
  const model = await sessions.getOrMake(owner, wanted.path, gone, async (signal) => {
    const fields = {
      id: randomUUID(),
      path: wanted.path,
      name: wanted.name ?? '',
      type: wanted.type,
    };
    const id = wanted.kernel?.id || undefined;
    const kernel = id === undefined ? undefined : parts.service.get(id, owner);
    if (kernel === undefined) {
      if (id !== undefined && !KERNEL_ID.test(id)) throw notThere(id);
      const made = await makeKernel(parts, user, wanted.kernel?.name, fields, signal, id);
      return sessionModel({ fields, kernel: made });
    }
    await sessions.store(kernel.id, fields);
    return sessionModel({ fields, kernel });
  });
  const { id } = model as { id: string };
  return context.json(model, 201, { location: `/api/sessions/${id}` });
}

/** The kernel that a session is to have: another by id, a new one by name, or the one it has. */
async function otherKernel(
  parts: KernelParts,
  context: ApiContext,
  wanted: z.output<typeof KERNEL> | null | undefined,
  fields: SessionFields,
  current: KernelModel,
): Promise<KernelModel> {
  const user = context.get('user');
  if (wanted?.id) {
    const kernel = parts.service.get(wanted.id, ownerOf(context));
    if (kernel === undefined) throw new Refusal(400, `No such kernel: ${wanted.id}`);
    return kernel;
  }
  if (!wanted?.name) return current;
  return makeKernel(parts, user, wanted.name, fields, clientGone(context));
}

async function makeKernel(
  { service, limits, takesWork }: KernelParts,
  user: User,
  spec: string | null | undefined,
  fields: SessionFields,
  gone: AbortSignal,
  kernel?: string,
): Promise<KernelModel> {
  takesWork();
  const name = spec || (await service.specs()).default;
  try {
    return await kernelFor(gone, limits.createMs, (signal) =>
      service.create({ spec: name, user, env: {}, ...fields, kernel, signal }),
    );
  } catch (error) {
    const code = error instanceof NbosError ? error.code : '';
    if (code === 'kernel-exists') throw notThere(kernel ?? '');
    throw code === 'spec-unknown' ? noKernel(name) : error;
  }
}

/** No new kernel can have this id: it is no UUID, another user's, or that of one that has ended. */
function notThere(id: string): Refusal {
  return new Refusal(501, `Kernel does not exist: ${id}`);
}

function noKernel(name: string): Refusal {
  const message =
    `The '${name}' kernel is not available. Please pick another suitable kernel instead, ` +
    'or install that kernel.';
  return new Refusal(501, message, { extra: { short_message: `${name} not found` } });
}

/** @throws Refusal 404 */
function named(sessions: Sessions, context: ApiContext): Session {
  const id = context.req.param('session') ?? '';
  const session = sessions.list(ownerOf(context)).findLast(({ fields }) => fields.id === id);
  if (session === undefined) throw new Refusal(404, `Session not found: session_id='${id}'`);
  return session;
}

function sessionModel({ fields, kernel }: Session): object {
  const { id, path, name, type } = fields;
  const notebook = type === 'notebook' ? { notebook: { path, name } } : {};
  return { id, path, name, type, kernel, ...notebook };
}
