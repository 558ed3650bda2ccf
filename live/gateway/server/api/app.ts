import { Hono } from 'hono';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import type { EffectiveSettings } from '../../../protocol/api/admin-types.ts';
import type { AdminService } from '../../admin.ts';
import { type ContentsDependencies, contentsRoutes } from '../../contents/routes.ts';
import type { HostEnroller } from '../../control/hosts/enrolment.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import type { LocalLogin } from '../../grants/local-login.ts';
import type { UnixAccounts } from '../../grants/unix-accounts.ts';
import type { UserSecretStore } from '../../grants/user-secrets.ts';
import {
  type AuthenticatedRequest,
  isBrowserNavigation,
  type RequestAuthenticator,
  urlWithoutSecrets,
} from '../../http/authenticator.ts';
import type { InboundByteLimiter } from '../../http/inbound-limiter.ts';
import { pageAfterLogin } from '../../http/lab-paths.ts';
import type { HttpLimits } from '../../http/limits.ts';
import type { HttpMetrics } from '../../http/metrics.ts';
import { isTopLevelPageRequest } from '../../http/plain-page.ts';
import {
  type ApiContext,
  type HonoRequestTypes,
  HttpError,
  type Route,
  respondWithError,
  toHttpError,
  unavailableError,
  wrongHostError,
} from '../../http/responses.ts';
import { isHostHeaderAllowed, redactUrl, routingPath } from '../../http/secret-in-url-path.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import { jobRoutes } from '../../jobs/routes.ts';
import type { LeaderElection } from '../../leadership/leader-election.ts';
import type { WorkspaceSettings } from '../../users/folders.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';
import { workloadRoutes } from '../../workloads/routes.ts';
import type { WorkloadControl } from '../../workloads/workloads.ts';
import type { AppServer } from '../app-proxy/app-server.ts';
import { appRoutes } from '../app-proxy/routes.ts';
import type { ExtensionServers } from '../extensions/extension-servers.ts';
import type { ExtensionProxy } from '../extensions/proxy.ts';
import { exportRoutes } from '../lab/export.ts';
import { hubLinkRoutes } from '../lab/hub-links.ts';
import { nbgitpullerRoutes } from '../lab/nbgitpuller.ts';
import { PythonToolRunner } from '../lab/python-tool-runner.ts';
import { labRoutes } from '../lab/routes.ts';
import type { ServedJupyterLab } from '../lab/served-jupyterlab.ts';
import { terminalRoutes } from '../lab/terminals.ts';
import { errorPage, signOutPage } from '../openid/pages.ts';
import type { OpenIdSignIn } from '../openid/sign-in.ts';
import { adminRoutes } from './admin-routes.ts';
import { dashboardRoutes } from './dashboard-routes.ts';
import { addPublicLoginRoute, frontPage, isFrontPageUrl } from './front-page.ts';
import { addPublicJoinRoute } from './join-route.ts';
import type { JournalStreams } from './journal-streams.ts';
import { kernelRoutes } from './kernel-routes.ts';
import { kernelspecRoutes } from './kernelspec-routes.ts';
import { addPublicLocalLoginRoute } from './local-login-route.ts';
import { secretRoutes } from './secret-routes.ts';
import { healthzResponse, serverInfoRoutes } from './server-info.ts';
import { sessionRoutes } from './sessions.ts';
import { tokenRoutes } from './token-routes.ts';

type App = Hono<HonoRequestTypes>;

function apiPolicy(basePath: string): string {
  return `frame-ancestors 'self'; report-uri ${basePath}/api/security/csp-report; default-src 'none'`;
}

/** The services and settings from which `httpApp` builds the gateway's HTTP routes. */
export interface HttpAppDependencies extends ContentsDependencies {
  accounts?: UnixAccounts | undefined;
  localLogin?: LocalLogin | undefined;
  secrets?: UserSecretStore | undefined;
  jobs?: JobControl | undefined;
  lab?: ServedJupyterLab | undefined;
  apps: AppServer;
  extensions?: ExtensionServers | undefined;
  extensionProxy?: ExtensionProxy | undefined;
  service: KernelService;
  admin: AdminService;
  users: UserTokenStore;
  admission: RequestAuthenticator;
  receiving: InboundByteLimiter;
  signIn?: OpenIdSignIn | undefined;
  limits: HttpLimits;
  registry: Registry;
  metrics: HttpMetrics;
  log: Logger;
  workspace: WorkspaceSettings;
  enableFaults: boolean;
  /** leader election; set only if the system has two gateways */
  leadership?: Pick<LeaderElection, 'check' | 'keep'> | undefined;
  workloads?: WorkloadControl;
  /** admits new hosts; set only if hosts may join by invitation */
  enrolment?: HostEnroller | undefined;
  settings?: (() => EffectiveSettings) | undefined;
  version: string;
  streams: JournalStreams;
  /** closes the connections of a user whose token was revoked */
  dropUser: (user: string) => void;
  /** closes the connections of a user's browsers */
  dropBrowsers: (user: string) => void;
  /** makes a user's pages show what she has just changed */
  refreshPages: (user: string) => void;
  /** URL prefix of the gateway; '' or omitted for none */
  basePath?: string;
  /** accept only loopback names in the Host header */
  checkHost: boolean;
  /**
   * Resolves once hosts have reported their kernels.
   * @throws HttpError 503
   */
  whenReady: () => Promise<void>;
}

/** The HTTP application, with all routes except the WebSockets. */
export function httpApp(parts: HttpAppDependencies): App {
  const app: App = new Hono({ getPath: (request) => routingPath(pathnameOf(request.url)) });
  app.onError((error, context) =>
    answerRefusal(context as ApiContext, toHttpError(error, parts.log)),
  );
  guard(app, parts);
  register(app, authenticatedRoutes(parts));
  app.all('*', async (context, next) =>
    (await parts.extensionProxy?.takes(context.req.path))
      ? parts.extensionProxy!.answer(context)
      : next(),
  );
  app.notFound((context) =>
    answerRefusal(
      context as ApiContext,
      new HttpError(404, `Not found: ${context.req.path.slice(0, 200)}`),
    ),
  );
  return app;
}

/** People get a page, and programs get JSON. */
function answerRefusal(context: ApiContext, refusal: HttpError): Response | Promise<Response> {
  if (!isTopLevelPageRequest(context.env.incoming) || context.req.path.startsWith('/api'))
    return respondWithError(context, refusal);
  const isSignedOut = refusal.extra['code'] === 'token-invalid' && !context.get('user');
  const shown = isSignedOut
    ? new HttpError(403, 'Sign in on the home page, and then open this address again.')
    : refusal;
  return errorPage(context, 'This page did not open', shown);
}

/** The routes that need a token. `npm run docs` describes them in the reference. */
export function authenticatedRoutes(parts: HttpAppDependencies): Route[] {
  const tools =
    parts.jobs && parts.lab && new PythonToolRunner(parts.jobs, parts.lab, parts.limits);
  return [
    ...dashboardRoutes(() => (parts.lab?.isServed ? 'lab' : 'live')),
    ...(tools
      ? [...exportRoutes(tools, parts.files), ...nbgitpullerRoutes(tools, parts.files)]
      : []),
    ...(parts.lab
      ? [...labRoutes({ ...parts, lab: parts.lab }), ...hubLinkRoutes(parts.files, parts.lab)]
      : []),
    ...(parts.jobs ? terminalRoutes(parts.jobs, parts.limits) : []),
    ...(parts.signIn?.routes() ?? []),
    ...serverInfoRoutes(parts.service, parts.registry, parts.version, new Date()),
    ...kernelspecRoutes(parts.service, parts.limits),
    ...kernelRoutes({ ...parts, takesWork: () => takesWork(parts.admin) }),
    ...sessionRoutes({ ...parts, takesWork: () => takesWork(parts.admin) }),
    ...contentsRoutes(parts),
    ...appRoutes(parts.apps, parts.jobs),
    ...(parts.extensionProxy?.routes() ?? []),
    ...adminRoutes(parts),
    ...tokenRoutes(parts),
    ...secretRoutes(parts.secrets, parts.limits),
    ...jobRoutes(parts.jobs, parts.limits),
    ...parts.streams.routes(),
    ...workloadRoutes(parts.workloads, parts.limits),
  ];
}

/** The URL's path, still percent-encoded. Routes decode their own parameters, exactly once. */
function pathnameOf(url: string): string {
  const start = url.indexOf('/', url.indexOf('//') + 2);
  const end = url.search(/[?#]/);
  return url.slice(start, end === -1 ? undefined : end);
}

/**
 * Installs the middleware. OPTIONS, /healthz, sign-in and join are open; the rest needs a token.
 */
function guard(app: App, parts: HttpAppDependencies): void {
  const {
    admin,
    admission,
    signIn,
    metrics,
    checkHost,
    leadership,
    whenReady,
    basePath = '',
  } = parts;
  app.use(async (context, next) => {
    context.set('basePath', basePath);
    await next();
    const location = context.res.headers.get('location');
    if (location?.startsWith('/')) context.header('location', basePath + location);
    context.header('referrer-policy', 'same-origin');
    context.header('x-content-type-options', 'nosniff');
    // As in Jupyter Server: API responses may not load resources or be framed by other sites.
    if (context.req.path.startsWith('/api'))
      context.header('content-security-policy', apiPolicy(basePath));
    observe(context, parts);
  });
  app.use(async (context, next) => {
    if (!checkHost || isHostHeaderAllowed(context.req.header('host') ?? '')) return next();
    metrics.refused.inc({ why: 'host' });
    throw wrongHostError();
  });
  if (leadership !== undefined)
    app.use(async (context, next) => {
      leadership.check();
      await next();
      // Replicate changes before responding, so that a new token also works after a failover.
      if (context.req.method !== 'GET') await leadership.keep();
    });
  app.options('*', (context) =>
    context.body(null, 204, { allow: 'GET, POST, PUT, PATCH, DELETE, OPTIONS' }),
  );
  app.get('/healthz', (context) => {
    context.set('route', '/healthz');
    const { status, body } = healthzResponse(admin);
    return context.json(body, status);
  });
  signIn?.open(app);
  addPublicLoginRoute(app, admission);
  addPublicJoinRoute(app, parts.enrolment);
  addPublicLocalLoginRoute(app, parts);
  app.use(async (context, next) => {
    const { incoming } = context.env;
    const url = new URL(context.req.url);
    let admitted: AuthenticatedRequest;
    try {
      admitted = await admission.admit(incoming, url);
    } catch (error) {
      const hasForm = isFrontPageUrl(url) || pageAfterLogin(url.href) !== '';
      const isPage = hasForm || url.pathname === '/nbos/account';
      if (!isPage || toHttpError(error, parts.log).status !== 403) throw error;
      const door = signIn?.door(context);
      if (door === undefined && !hasForm) throw error;
      return door ?? frontPage(context, 403);
    }
    context.set('user', admitted.user);
    context.set('pass', admitted);
    context.set('label', admitted.label);
    context.set('dashboardKey', admitted.dashboardKey);
    const share = parts.receiving.shareOf(admitted.user.id);
    context.set('share', share);
    if (!admitted.isInAddress || !isBrowserNavigation(incoming))
      return next().finally(() => {
        share.release();
        if (context.req.method !== 'GET') parts.refreshPages(admitted.user.id);
      });
    if (admission.changesUser(incoming, admitted))
      return signOutPage(
        context,
        `This link signs you in as ${admitted.user.id}. If that is you, sign out, and open it again.`,
      );
    // Swap the token in the URL for a cookie: browsers store, show and forward URLs.
    context.header('set-cookie', admission.cookie(incoming, admitted));
    return context.redirect(urlWithoutSecrets(url), 303);
  });
  // After the gateway's start, wait until the hosts have reported their kernels. Otherwise a
  // request for an existing kernel could get a 404.
  for (const path of ['/api/kernels/*', '/api/sessions/*', '/nbos/kernels/*'])
    app.use(path, async (_, next) => {
      await whenReady();
      return next();
    });
}

function register(app: App, routes: readonly Route[]): void {
  for (const { method, path, admin = false, handle } of routes)
    app.on(method, path, (context) => {
      context.set('route', path);
      if (admin && !context.get('user').admin)
        throw new HttpError(403, 'Only an admin may do this', {
          extra: { code: 'token-invalid', hint: 'Use the token that nbos up printed.' },
        });
      return handle(context);
    });
  for (const path of new Set(routes.map((route) => route.path)))
    app.all(path, (context) => {
      context.set('route', path);
      const allow = routes.filter((route) => route.path === path).map(({ method }) => method);
      throw new HttpError(405, `Not a method of ${path}: ${context.req.method}`, {
        headers: { allow: allow.join(', ') },
      });
    });
}

function observe(context: ApiContext, { metrics, log }: HttpAppDependencies): void {
  const { method } = context.req;
  const { status } = context.res;
  const route = context.get('route') ?? 'none';
  metrics.requests.inc({ method, route, status });
  if (status === 400 || status === 413) metrics.refused.inc({ why: 'body' });
  // /healthz stays at debug: during startup, probes get a 503 every few seconds.
  const level = status >= 500 && route !== '/healthz' ? 'info' : 'debug';
  log[level]({ method, url: redactUrl(context.req.url), status }, 'request');
}

function takesWork(admin: AdminService): void {
  const { draining, reason } = admin.health();
  if (draining) throw unavailableError(reason || 'The gateway takes no new kernels');
}
