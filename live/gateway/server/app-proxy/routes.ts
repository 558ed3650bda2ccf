import { jobIdOf } from '../../../protocol/api/job-name.ts';
import { withoutVsCodeIds } from '../../../protocol/api/vscode-session-path.ts';
import { isBrowserNavigation } from '../../http/authenticator.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import { splitSecretPath } from '../../http/secret-in-url-path.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import type { AppServer } from './app-server.ts';
import { SIGN_IN_BEGIN_PATH, SIGN_IN_FINISH_PATH, SIGN_IN_TICKET_PATH } from './app-sign-in.ts';

/** Linux assigns ports from here on. Kernels, debuggers and PyTorch listen on such ports. */
const FIRST_ASSIGNED_PORT = 32_768;

/** The path and query of a request to the gateway, without a token in either. */
export function withoutCredentials({ pathname, search, searchParams }: URL): string {
  const kept = [...searchParams].filter(([name]) => name.toLowerCase() !== 'token');
  const query = kept.length === searchParams.size ? search : `?${new URLSearchParams(kept)}`;
  return splitSecretPath(pathname).path + query;
}

async function originFor(context: ApiContext, apps: AppServer, path: string): Promise<string> {
  if (!apps.serves(path)) throw new HttpError(404, 'The address of an app is /proxy/PORT/');
  context.header('cache-control', 'no-store');
  return (await apps.addressesFor(context.env.incoming)).origin;
}

export async function redirectToApps(context: ApiContext, apps: AppServer, path: string) {
  // A browser always gets a new visit, because its last one may be another user's.
  const first = isBrowserNavigation(context.env.incoming)
    ? `${SIGN_IN_BEGIN_PATH}?${new URLSearchParams({ path })}`
    : path;
  return context.redirect((await originFor(context, apps, path)) + first, 307);
}

/** The gateway's part in web apps. It only redirects to their origin, and never serves one. */
export function appRoutes(apps: AppServer, jobs?: Pick<JobControl, 'list'>): Route[] {
  const open = (context: ApiContext): Promise<Response> =>
    redirectToApps(context, apps, withoutCredentials(new URL(context.req.url)));
  const issue = async (context: ApiContext): Promise<Response> => {
    const { state = '', path = '' } = context.req.query();
    if (!/^[\da-f]{64}$/.test(state)) throw new HttpError(400, 'state: expected a SHA-256 digest');
    const origin = await originFor(context, apps, path);
    const ticket = apps.visits.issue(context.get('pass'), state, path);
    return context.redirect(`${origin}${SIGN_IN_FINISH_PATH}?ticket=${ticket}`, 303);
  };
  const list = async (context: ApiContext): Promise<Response> => {
    await apps.addressesFor(context.env.incoming);
    const all = await apps.ports.list(context.get('user').id);
    const own = jobs?.list({ ...context.get('user'), admin: false }) ?? [];
    const titleOf = (owner: string): string => {
      const terminal = own.find(({ record }) => record.id === jobIdOf(owner))?.record;
      if (terminal?.labName === undefined) return withoutVsCodeIds(owner) || 'an unnamed notebook';
      return `Terminal ${terminal.labName}${terminal.isHungUp ? ' (closed)' : ''}`;
    };
    const shown = all.filter(({ port }) => port < FIRST_ASSIGNED_PORT);
    return context.json(shown.map((each) => ({ ...each, title: titleOf(each.owner) })));
  };
  return [
    { method: 'GET', path: '/proxy/:path{.+}', handle: open },
    { method: 'GET', path: SIGN_IN_TICKET_PATH, handle: issue },
    { method: 'GET', path: '/nbos/apps', handle: list },
  ];
}
