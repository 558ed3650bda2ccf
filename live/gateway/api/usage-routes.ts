import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import type { AdminService } from '../admin.ts';
import { readJson } from '../http/bodies.ts';
import type { HttpLimits } from '../http/limits.ts';
import type { Route } from '../http/responses.ts';
import type { Users } from '../users.ts';

const MOST = z.number().min(0).max(1e9).nullable().exactOptional();
export const CHANGE = z.strictObject({ kernels: MOST, gpus: MOST, gpuHours: MOST, stateMb: MOST });

/** /nbos/users: what users have, and how much they may have. */
export function usageRoutes(parts: {
  admin: AdminService;
  users: Users;
  limits: HttpLimits;
}): Route[] {
  const { admin, users, limits } = parts;
  return [
    {
      method: 'GET',
      path: '/nbos/users',
      handle: (context) => {
        const asker = context.get('user');
        const all = asker.admin ? users.list().map(({ name }) => name) : [asker.id];
        return context.json([...new Set(all)].map((name) => admin.usageOf(name)));
      },
    },
    {
      method: 'PUT',
      path: '/nbos/users/:name',
      admin: true,
      handle: async (context) => {
        const change = await readJson(context, CHANGE, limits.bodyBytes);
        const name = context.req.param('name') ?? '';
        if (users.has(name)) return context.json(admin.setQuota(name, change));
        throw new NbosError('user-unknown', `${name} has no token`, 'nbos users lists all users.');
      },
    },
  ];
}
