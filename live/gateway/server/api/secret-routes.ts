import { z } from 'zod';
import type { UserSecretStore } from '../../grants/user-secrets.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { HttpError, type Route } from '../../http/responses.ts';

export const SET_SECRET_BODY = z.strictObject({ value: z.string() });

/** /nbos/secrets: the caller's secrets. No route returns a value, not even to an administrator. */
export function secretRoutes(secrets: UserSecretStore | undefined, limits: HttpLimits): Route[] {
  if (secrets === undefined) return [];
  return [
    {
      method: 'GET',
      path: '/nbos/secrets',
      handle: (context) => context.json(secrets.list(context.get('user').id)),
    },
    {
      method: 'PUT',
      path: '/nbos/secrets/:name',
      handle: async (context) => {
        const { value } = await readJsonBody(context, SET_SECRET_BODY, limits.bodyBytes);
        const name = context.req.param('name') ?? '';
        return context.json(await secrets.set(context.get('user').id, name, value));
      },
    },
    {
      method: 'DELETE',
      path: '/nbos/secrets/:name',
      handle: async (context) => {
        if (await secrets.remove(context.get('user').id, context.req.param('name') ?? ''))
          return context.body(null, 204);
        throw new HttpError(404, 'You have no secret of this name', {
          reason: 'nbos secret list shows your secrets.',
        });
      },
    },
  ];
}
