import { randomBytes } from 'node:crypto';
import type { AddressInfo } from 'node:net';
import { createAdaptorServer, type HttpBindings } from '@hono/node-server';
import { Hono } from 'hono';
import { getCookie, setCookie } from 'hono/cookie';
import { NbosError } from '../../../core/errors.ts';
import type { ServedRun, ViewedRunInfo } from '../../../core/record/recorded-run-history.ts';
import {
  type ApiContext,
  dashboardRoutes,
  type HonoRequestTypes,
  HTTP_LIMITS,
  isHostHeaderAllowed,
  JournalChunkReader,
  JournalStreams,
  listen,
} from '../../../live/gateway/index.ts';
import { dashboardQueryString } from '../../../live/protocol/api/dashboard-query.ts';
import { basisToJson, type WhatIfBasis } from '../../../sim/recorded/what-if-input.ts';

const NO_ACCESS = {
  message: 'This browser has no access to the run that is served here now',
  reason: 'Open the address that "nbos view" has printed, and then this one again.',
};

/** The local HTTP server of `nbos view`. */
export interface ViewServer {
  /** URL of the dashboard, including the access token */
  readonly url: string;
  close(): void;
}

/**
 * Serves the dashboard for the journal in a folder. Listens on loopback only and requires the
 * token, which the browser exchanges for a cookie.
 */
export async function serveView(
  folder: string,
  port: number,
  run: ViewedRunInfo,
  basis: () => Promise<WhatIfBasis>,
): Promise<ViewServer> {
  const token = randomBytes(24).toString('hex');
  const app = new Hono<HonoRequestTypes & { Bindings: HttpBindings }>();
  const cookie = `nbos-view-${token.slice(0, 8)}`;
  app.use(async (context, next) => {
    if (!isHostHeaderAllowed(context.req.header('host') ?? ''))
      return context.text('wrong host', 403);
    if (context.req.query('token') === token) {
      setCookie(context, cookie, token, { httpOnly: true, sameSite: 'Lax', path: '/' });
      return context.redirect(
        `./${dashboardQueryString(new URL(context.req.url).searchParams)}`,
        303,
      );
    }
    if (getCookie(context, cookie) !== token)
      return context.req.path === '/'
        ? context.text(`${NO_ACCESS.message}. ${NO_ACCESS.reason}`, 403)
        : context.json(NO_ACCESS, 403);
    context.set('user', { id: 'viewer', admin: true });
    return next();
  });
  app.get('/nbos/run', (context) => context.json({ ...run, token } satisfies ServedRun));
  app.get('/nbos/what-if-basis', async (context) => {
    try {
      return context.body(basisToJson(await basis()), 200, { 'content-type': 'application/json' });
    } catch (error) {
      if (!(error instanceof NbosError)) throw error;
      return context.text(error.message, 404);
    }
  });
  const parts = new JournalChunkReader(folder);
  const streams = new JournalStreams(() => parts, HTTP_LIMITS, { isOver: true });
  for (const { method, path, handle } of [
    ...dashboardRoutes(() => 'finished'),
    ...streams.routes(),
  ])
    app.on(method, path, (context) => handle(context as ApiContext));
  const server = createAdaptorServer({ fetch: app.fetch });
  await listen(server, { host: '127.0.0.1', port });
  const { port: given } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${given}/?token=${token}`,
    close: () => {
      streams.drop();
      server.close();
    },
  };
}
