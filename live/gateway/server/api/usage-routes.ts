import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { mapQuotaKinds } from '../../../protocol/api/quotas.ts';
import type { AdminService } from '../../admin.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import type { Route } from '../../http/responses.ts';
import { monthlyUsageSeenBy, usersSeenBy } from '../../usage-queries.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';

const MAX = z.number().min(0).max(1e9).nullable().exactOptional();
export const CHANGE_QUOTA_BODY = z.strictObject({
  ...mapQuotaKinds(() => MAX),
  weight: z.number().min(0.001).max(1e6).nullable().exactOptional(),
  priority: z.number().min(-1e6).max(1e6).nullable().exactOptional(),
});

/** /nbos/users, /nbos/closed and /nbos/usage: quotas, current usage and usage history. */
export function usageRoutes(parts: {
  admin: AdminService;
  users: UserTokenStore;
  limits: HttpLimits;
}): Route[] {
  const { admin, users, limits } = parts;
  return [
    {
      method: 'GET',
      path: '/nbos/users',
      handle: (context) => context.json(usersSeenBy(context.get('user'), parts)),
    },
    {
      method: 'GET',
      path: '/nbos/interventions',
      handle: (context) => context.json(admin.interventions(context.get('user'))),
    },
    {
      method: 'GET',
      path: '/nbos/site-changes',
      handle: (context) => context.json(admin.siteChanges(context.get('user'))),
    },
    {
      method: 'GET',
      path: '/nbos/closed',
      handle: (context) => context.json(admin.closedNotebooks(context.get('user'))),
    },
    {
      method: 'DELETE',
      path: '/nbos/closed/:id',
      handle: (context) => {
        admin.deleteClosed(context.req.param('id') ?? '', context.get('user'));
        return context.body(null, 204);
      },
    },
    {
      method: 'GET',
      path: '/nbos/usage',
      handle: (context) =>
        context.json(monthlyUsageSeenBy(context.get('user'), admin, context.req.query())),
    },
    {
      method: 'PUT',
      path: '/nbos/users/:name',
      admin: true,
      handle: async (context) => {
        const change = await readJsonBody(context, CHANGE_QUOTA_BODY, limits.bodyBytes);
        const name = users.nameFor(context.req.param('name') ?? '');
        if (!users.has(name))
          throw new NbosError(
            'user-unknown',
            `${name} has no token`,
            'nbos users lists all users.',
          );
        const usage = admin.setQuota(name, change);
        if (Object.keys(change).length > 0)
          admin.recordChange(context.get('user'), {
            action: 'set-quota',
            subject: name,
            quota: change,
          });
        return context.json(usage);
      },
    },
  ];
}
