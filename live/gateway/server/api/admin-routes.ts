import { z } from 'zod';
import { withTimeout } from '../../../../util/async/with-timeout.ts';
import type { EffectiveSettings } from '../../../protocol/api/admin-types.ts';
import { RESPOND_ASYNC } from '../../../protocol/api/hibernation-progress.ts';
import { WORKSPACE_MARKER_PATTERN } from '../../../protocol/wire/messages.ts';
import type { AdminService } from '../../admin.ts';
import { MAX_UNTOLD_INTERVENTIONS } from '../../control/delivery/admin-interventions.ts';
import { FORK_REQUEST_SCHEMA } from '../../control/kernel-actions/notebook-requests.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';
import { kernelTimeoutError } from './client-disconnect.ts';
import { requireOwnKernel } from './kernel-routes.ts';
import { outputsAsPlainText } from './output-text.ts';
import { usageRoutes } from './usage-routes.ts';

const NAME = z.string().min(1).max(256);
const MS = z.number().int().min(0).max(86_400_000);
export const PORT_FORWARD_BODY = z.discriminatedUnion('step', [
  z.strictObject({ step: z.literal('open'), port: z.number().int().min(1).max(65_535) }),
  z.strictObject({ step: z.literal('write'), connection: NAME, data: z.string() }),
  z.strictObject({ step: z.enum(['read', 'end', 'close']), connection: NAME }),
]);
export const INJECT_FAULT_BODY = z.discriminatedUnion('fault', [
  z.strictObject({ fault: z.literal('fail-next'), kernel: NAME }),
  z.strictObject({
    fault: z.literal('yield-next'),
    kernel: NAME,
    times: z.number().int().min(1).max(1000).exactOptional(),
  }),
  z.strictObject({
    fault: z.literal('kill-replica'),
    kernel: NAME,
    replica: NAME.exactOptional(),
  }),
  z.strictObject({ fault: z.literal('disconnect-host'), host: NAME, forMs: MS.exactOptional() }),
  z.strictObject({
    fault: z.literal('slow-host'),
    host: NAME,
    delayMs: MS,
    forMs: MS.exactOptional(),
  }),
  z.strictObject({ fault: z.literal('disk-full'), host: NAME, forMs: MS.exactOptional() }),
  z.strictObject({ fault: z.literal('move-every-cell'), on: z.boolean() }),
]);
export const MIGRATE_BODY = z.strictObject({
  replica: NAME.exactOptional(),
  to: NAME.exactOptional(),
});
export const HIBERNATE_BODY = z.strictObject({ force: z.boolean().exactOptional() });
export const IDLE_BATCH_BODY = z.strictObject({
  action: z.enum(['hibernate', 'shut-down']),
  kernels: z.array(NAME).min(1).max(MAX_UNTOLD_INTERVENTIONS),
  idleDays: z.number().min(0),
});
export const RECOVER_BODY = z.strictObject({ from: NAME });
export const WORKSPACE_MARKER_BODY = z.strictObject({
  mark: z.string().regex(WORKSPACE_MARKER_PATTERN),
});
const JOURNAL_CHUNK = 65_536;

/** Dependencies of the admin API's routes. */
export interface AdminRoutesDependencies {
  admin: AdminService;
  service: KernelService;
  users: UserTokenStore;
  limits: HttpLimits;
  enableFaults: boolean;
  settings?: (() => EffectiveSettings) | undefined;
}

/** The routes under /nbos: the admin API, which the `nbos` command line uses. */
export function adminRoutes(parts: AdminRoutesDependencies): Route[] {
  const { admin, limits } = parts;
  return [
    {
      method: 'GET',
      path: '/nbos/settings',
      admin: true,
      handle: (context) => {
        if (parts.settings !== undefined) return context.json(parts.settings());
        throw new HttpError(
          404,
          'This gateway was not started by nbos, and has no settings to show',
        );
      },
    },
    {
      method: 'GET',
      path: '/nbos/status',
      handle: (context) => {
        const hasAccount = context.get('label') === 'openid';
        return context.json({ ...admin.status(context.get('user')), hasAccount });
      },
    },
    {
      method: 'GET',
      path: '/nbos/kernels',
      admin: true,
      handle: (context) => context.json(admin.knownKernels()),
    },
    ...kernelAdminRoutes(parts),
    {
      method: 'POST',
      path: '/nbos/idle-kernels',
      admin: true,
      handle: async (context) => {
        const wanted = await readJsonBody(context, IDLE_BATCH_BODY, limits.bodyBytes);
        return context.json(admin.stopIdle(wanted, context.get('user')), 202);
      },
    },
    recoverRoute(parts),
    stopWaitingRoute(parts),
    ...hostRoutes(parts),
    {
      method: 'POST',
      path: '/nbos/faults',
      admin: true,
      handle: async (context) => {
        if (!parts.enableFaults)
          throw new HttpError(403, 'Faults are not enabled here', {
            reason: 'Start the gateway with --enable-faults.',
          });
        await admin.fault(await readJsonBody(context, INJECT_FAULT_BODY, limits.bodyBytes));
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/nbos/workspace',
      admin: true,
      handle: async (context) => {
        const { mark } = await readJsonBody(context, WORKSPACE_MARKER_BODY, limits.bodyBytes);
        return context.json(await admin.workspaceSights(mark));
      },
    },
    {
      method: 'POST',
      path: '/nbos/compare-hosts',
      admin: true,
      handle: async (context) => context.json(await admin.compareHosts()),
    },
    {
      method: 'POST',
      path: '/nbos/resume-renting',
      admin: true,
      handle: (context) => {
        admin.resumeRenting();
        return context.json({});
      },
    },
    {
      method: 'POST',
      path: '/nbos/drain',
      admin: true,
      handle: async (context) => {
        admin.recordChange(context.get('user'), { action: 'drain-gateway', subject: '' });
        return context.json(await admin.drain());
      },
    },
    {
      method: 'GET',
      path: '/nbos/journal',
      admin: true,
      handle: (context) => {
        const lines = ReadableStream.from(inChunks(admin.journal()));
        return context.body(lines, 200, { 'content-type': 'application/x-ndjson' });
      },
    },
    ...usageRoutes(parts),
  ];
}

function kernelAdminRoutes({ admin, service, limits }: AdminRoutesDependencies): Route[] {
  const own = (context: ApiContext): string => requireOwnKernel(service, context).id;
  return [
    {
      method: 'GET',
      path: '/nbos/kernels/:id/cells',
      handle: (context) => context.json(admin.cellsOf(own(context))),
    },
    {
      method: 'GET',
      path: '/nbos/kernels/:id/cells/:message',
      handle: (context) => {
        const kernel = own(context);
        const named = context.req.param('message') ?? '';
        const message = named === 'last' ? admin.cellsOf(kernel).at(-1)?.msgId : named;
        const forFile = context.req.query('for') === 'file';
        const outputs = service.outputsOf(kernel, message ?? '', { forFile });
        if (outputs === undefined) throw new HttpError(404, `No outputs of cell ${named} are kept`);
        return context.json({ message, outputs });
      },
    },
    {
      method: 'GET',
      path: '/nbos/kernels/:id/log',
      handle: (context) => {
        const kernel = own(context);
        const cells = admin.cellsOf(kernel);
        const texts = cells.map(({ msgId }) =>
          outputsAsPlainText(service.outputsOf(kernel, msgId) ?? []),
        );
        return context.text(texts.join(''));
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/migrate',
      handle: async (context) => {
        const kernel = own(context);
        const wanted = await readJsonBody(context, MIGRATE_BODY, limits.bodyBytes);
        return context.json(await admin.migrate(kernel, wanted));
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/forward',
      handle: async (context) => {
        const kernel = own(context);
        const step = await readJsonBody(context, PORT_FORWARD_BODY, limits.bodyBytes);
        return context.json(await admin.forward(kernel, context.get('user'), step));
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/fork',
      handle: async (context) => {
        const kernel = own(context);
        const wanted = await readJsonBody(context, FORK_REQUEST_SCHEMA, limits.bodyBytes);
        return context.json(await admin.fork(kernel, context.get('user'), wanted), 201);
      },
    },
    {
      method: 'POST',
      path: '/nbos/kernels/:id/sleep',
      handle: async (context) => {
        const kernel = own(context);
        const wanted = await readJsonBody(context, HIBERNATE_BODY, limits.bodyBytes);
        const ended = admin.sleep(kernel, wanted, context.get('user'));
        if (context.req.header('prefer') !== RESPOND_ASYNC.prefer)
          return ended.then(() => context.body(null, 204));
        // The status has the refusal.
        ended.catch(() => undefined);
        return context.json({}, 202);
      },
    },
  ];
}

function hostRoutes({ admin }: AdminRoutesDependencies): Route[] {
  return (['drain', 'enable', 'remove', 'revoke'] as const).map((verb) => ({
    method: 'POST',
    path: `/nbos/hosts/:id/${verb}`,
    admin: true,
    handle: async (context) => {
      const id = context.req.param('id') ?? '';
      const host = await admin[`${verb}Host`](id);
      admin.recordChange(context.get('user'), { action: `${verb}-host`, subject: id });
      return context.json(host);
    },
  }));
}

function recoverRoute({ admin, service, limits }: AdminRoutesDependencies): Route {
  return {
    method: 'POST',
    path: '/nbos/kernels/:id/recover',
    admin: true,
    handle: async (context) => {
      const wanted = await readJsonBody(context, RECOVER_BODY, limits.bodyBytes);
      // A kernel that is recovered from the store may be unknown to this gateway.
      const named = context.req.param('id') ?? '';
      const kernel = wanted.from === 'store' ? named : requireOwnKernel(service, context).id;
      const { createMs } = limits;
      const recovering = admin.recover(kernel, wanted, context.get('user').id);
      return context.json(
        await withTimeout(recovering, createMs, () => kernelTimeoutError('recover', createMs)),
      );
    },
  };
}

function stopWaitingRoute({
  admin,
  service,
  limits: { createMs },
}: AdminRoutesDependencies): Route {
  return {
    method: 'POST',
    path: '/nbos/kernels/:id/stop-waiting',
    handle: async (context) => {
      const recovering = admin.stopWaiting(
        requireOwnKernel(service, context).id,
        context.get('user').id,
      );
      return context.json(
        await withTimeout(recovering, createMs, () => kernelTimeoutError('recover', createMs)),
      );
    },
  };
}

/** Batches lines into chunks, because one write per line is too slow. */
async function* inChunks(lines: AsyncIterable<unknown>): AsyncGenerator<Uint8Array> {
  let text = '';
  for await (const line of lines) {
    text += `${JSON.stringify(line)}\n`;
    if (text.length < JOURNAL_CHUNK) continue;
    yield Buffer.from(text);
    text = '';
  }
  if (text !== '') yield Buffer.from(text);
}
