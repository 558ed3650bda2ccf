import type { Registry } from 'prom-client';
import type { AdminService } from '../../admin.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import { HttpError, type Route } from '../../http/responses.ts';

/** The jupyter_server version whose API the gateway implements. Clients check it. */
const JUPYTER_API = '2.21.0';

/** Matches the lines of per-user metrics, which only administrators may see. */
const USERS_LINES = /^(# [A-Z]+ )?nbos_user_.*\n/gm;

/** /api, /api/status, /api/me and /metrics. */
export function serverInfoRoutes(
  service: KernelService,
  metrics: Registry,
  version: string,
  startedAt: Date,
): Route[] {
  const started = startedAt.toISOString();
  return [
    {
      method: 'GET',
      path: '/api',
      handle: (context) => context.json({ version: JUPYTER_API, gateway_version: version }),
    },
    {
      method: 'POST',
      path: '/api/security/csp-report',
      handle: (context) => context.body(null, 204),
    },
    {
      method: 'GET',
      path: '/api/status',
      handle: (context) => {
        const kernels = service.list(context.get('user'));
        const last = kernels.map(({ last_activity }) => last_activity).sort();
        return context.json({
          started,
          last_activity: last.at(-1) ?? started,
          connections: kernels.reduce((sum, { connections }) => sum + connections, 0),
          kernels: kernels.length,
        });
      },
    },
    {
      method: 'GET',
      path: '/api/me',
      handle: (context) => {
        const { id } = context.get('user');
        const identity = {
          username: id,
          name: id,
          display_name: id,
          initials: id.slice(0, 1).toUpperCase(),
          avatar_url: null,
          color: null,
        };
        return context.json({ identity, permissions: asked(context.req.query('permissions')) });
      },
    },
    {
      method: 'GET',
      path: '/metrics',
      handle: async (context) => {
        const text = await metrics.metrics();
        const seen = context.get('user').admin ? text : text.replaceAll(USERS_LINES, '');
        return context.body(seen, 200, { 'content-type': metrics.contentType });
      },
    },
  ];
}

/** Grants every permission that /api/me is asked about: any valid token has them all. */
function asked(permissions: string | undefined): unknown {
  if (permissions === undefined) return {};
  try {
    const parsed = JSON.parse(permissions) as unknown;
    if (typeof parsed === 'object' && parsed !== null) return parsed;
  } catch {
    // Invalid JSON gets the 400 error below.
  }
  throw new HttpError(400, 'permissions should be a JSON dict of {"resource": ["action",]}');
}

/** The response of /healthz, which needs no token. */
export function healthzResponse(admin: AdminService): { status: 200 | 503; body: object } {
  const { ready, draining, reason } = admin.health();
  if (ready && !draining) return { status: 200, body: { status: 'ok' } };
  return { status: 503, body: { status: ready ? 'draining' : 'starting', reason } };
}
