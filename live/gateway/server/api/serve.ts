import { createServer, type IncomingMessage, type Server } from 'node:http';
import { createServer as createTlsServer, Server as TlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { getRequestListener } from '@hono/node-server';
import type { Logger } from 'pino';
import type { Registry } from 'prom-client';
import { NbosError } from '../../../../core/errors.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import { bracketIpv6 } from '../../../protocol/wire/addresses.ts';
import type { AdminService } from '../../admin.ts';
import { UserFileAccess } from '../../contents/user-files.ts';
import type { KernelService } from '../../control/kernels/service-interface.ts';
import { RequestAuthenticator } from '../../http/authenticator.ts';
import { basePathOf, trailingSlashRedirect, withoutBasePath } from '../../http/base-path.ts';
import { InboundByteLimiter } from '../../http/inbound-limiter.ts';
import { type HubSettings, JupyterHub } from '../../http/jupyterhub.ts';
import { HTTP_LIMITS, type HttpLimits } from '../../http/limits.ts';
import { listen } from '../../http/listen.ts';
import { type HttpMetrics, registerHttpMetrics } from '../../http/metrics.ts';
import type { OneTimeAdminLink } from '../../http/one-time-link.ts';
import { unavailableError } from '../../http/responses.ts';
import { isLoopback } from '../../http/secret-in-url-path.ts';
import type { WorkspaceSettings } from '../../users/folders.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';
import type { WorkloadControl } from '../../workloads/workloads.ts';
import { AppServer } from '../app-proxy/app-server.ts';
import { ExtensionServers } from '../extensions/extension-servers.ts';
import { ExtensionProxy, relayToExtensionPage } from '../extensions/proxy.ts';
import { jupytextConverter } from '../extensions/text-notebooks.ts';
import { LabNonKernelSockets } from '../lab/non-kernel-sockets.ts';
import type { OpenIdSettings } from '../openid/client.ts';
import { OpenIdSignIn } from '../openid/sign-in.ts';
import { PageUpdates } from '../page-updates/page-updates.ts';
import { viewNamed } from '../page-updates/views.ts';
import { KernelChannelsEndpoint } from '../websocket/upgrade.ts';
import { type HttpAppDependencies, httpApp } from './app.ts';
import { JournalStreams } from './journal-streams.ts';

/** The address, authentication settings and services with which `serveHttp` starts the server. */
export interface HttpOptions
  extends Partial<
    Pick<
      HttpAppDependencies,
      | 'files'
      | 'accounts'
      | 'localLogin'
      | 'secrets'
      | 'jobs'
      | 'lab'
      | 'trustFile'
      | 'readersFolder'
    >
  > {
  service: KernelService;
  admin: AdminService;
  users: UserTokenStore;
  /** address to bind; beyond loopback it needs `tls` or `behindProxy` */
  host: string;
  /** port to listen on; 0 for any free port */
  port: number;
  log: Logger;
  metrics: Registry;
  workspace: WorkspaceSettings;
  enableFaults: boolean;
  leadership?: HttpAppDependencies['leadership'];
  workloads?: WorkloadControl;
  enrolment?: HttpAppDependencies['enrolment'];
  settings?: HttpAppDependencies['settings'];
  version: string;
  /** TLS certificate and private key, as PEM text */
  tls?: { cert: string; key: string };
  /** the gateway's public URL, without a trailing slash; it may have a path */
  publicUrl?: string;
  behindProxy?: boolean;
  /** where users' web apps are served; see `WebAppServerSettings` */
  appUrl?: string | undefined;
  appPort?: number | undefined;
  /** a JupyterHub whose tokens are accepted */
  jupyterhub?: HubSettings;
  /** an OpenID provider for logins */
  openid?: OpenIdSettings;
  oneTimeLink?: OneTimeAdminLink | undefined;
  limits?: Partial<HttpLimits>;
}

/** The gateway's running HTTP server, as `serveHttp` returns it. */
export interface HttpServer {
  readonly port: number;
  /** the URL for programs on this machine, without a trailing slash */
  readonly url: string;
  /** Replaces the TLS certificate for new connections. Throws if the key does not match it. */
  useCertificate(tls: { cert: string; key: string }): void;
  /**
   * Stops accepting connections, closes WebSockets with 1012, and gives running requests `closeMs`
   * to finish. Without `graceful`, everything is closed at once.
   */
  close(graceful: boolean): Promise<void>;
}

/**
 * Serves the Jupyter API, its WebSockets, and the admin API.
 * @throws NbosError bind-insecure, port-taken
 */
export async function serveHttp(options: HttpOptions): Promise<HttpServer> {
  const { service, admin, users, host, log } = options;
  const limits = { ...HTTP_LIMITS, ...options.limits };
  refuseInsecureBind(options);
  const metrics = registerHttpMetrics(options.metrics);
  const hub = options.jupyterhub && new JupyterHub(options.jupyterhub, users, limits);
  const behindProxy = options.behindProxy === true;
  const { openid: settings, publicUrl } = options;
  const basePath = basePathOf(publicUrl);
  const { accounts } = options;
  const admission = new RequestAuthenticator({
    users,
    limits,
    behindProxy,
    publicUrl,
    metrics,
    hub,
    links: options.localLogin,
    oneTimeLink: options.oneTimeLink,
    accounts,
    // Elsewhere a kernel can read the administrator's token from the disk.
    hasNotebookScripts: () =>
      (options.workspace.isContained || accounts !== undefined) && options.lab?.isServed === true,
  });
  const shared = {
    service,
    admission,
    // Raise the per-user limit on incoming bytes if necessary, so that one file or WebSocket
    // message of the largest allowed size always fits.
    receiving: new InboundByteLimiter(
      Math.max(limits.receivingBytes, limits.contentsBytes, 2 * limits.messageBytes),
    ),
    limits,
    metrics,
    log,
    checkHost: isLoopback(host) && !behindProxy,
    whenReady: () => whenReady(admin, limits.readyWaitMs),
  };
  const { jobs, lab } = options;
  const files = options.files ?? new UserFileAccess(options.workspace, (name) => users.has(name));
  const labSockets = jobs && new LabNonKernelSockets(jobs, limits.pingMs, log);
  const extensions =
    jobs &&
    lab &&
    new ExtensionServers({
      ...options,
      jobs,
      lab,
      files,
      limits,
      prefix: `${basePath}/jupyter`,
      usersWithPages: () => labSockets!.users(),
    });
  const apps: AppServer = new AppServer({
    ...options,
    extensionPages: extensions && {
      prefix: extensions.prefix,
      relay: (user, request) => relayToExtensionPage(extensions, user, request),
    },
    admission,
    gatewayPort: () => (server.address() as AddressInfo).port,
    newServer: (listener) => newServer(options, limits, listener),
  });
  const extensionProxy = extensions && new ExtensionProxy(extensions, apps);
  const sources = { ...options, files };
  const pageUpdates = new PageUpdates((name) => viewNamed(name, sources), limits.pingMs, log);
  const channels = new KernelChannelsEndpoint({
    ...shared,
    publicUrl,
    pageUpdates,
    labSockets,
    extensionProxy,
  });
  const streams = new JournalStreams(() => admin.parts, limits);
  const dropBrowsers = (user: string): void => {
    channels.connections.dropBrowsers(user);
    streams.drop(user);
    pageUpdates.dropUser(user);
    labSockets?.dropUser(user);
    apps.dropUser(user);
  };
  const dropUser = (user: string, why?: string): void => {
    channels.connections.dropUser(user, why);
    dropBrowsers(user);
  };
  const app = httpApp({
    ...options,
    ...shared,
    streams,
    basePath,
    registry: options.metrics,
    files,
    apps,
    extensions,
    extensionProxy,
    textNotebooks: extensions && jupytextConverter(extensions, limits.contentsBytes),
    signIn: settings && new OpenIdSignIn({ settings, users, accounts, admission, limits }),
    dropUser,
    dropBrowsers,
    refreshPages: (user) => pageUpdates.refresh(user),
  });
  const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false });
  const server = newServer(options, limits, (request, response) => {
    const location = trailingSlashRedirect(request.url ?? '', basePath);
    if (location !== undefined) return void response.writeHead(307, { location }).end();
    request.url = withoutBasePath(request.url ?? '', basePath);
    void listener(request, response);
  });
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    request.url = withoutBasePath(request.url ?? '', basePath);
    channels.upgrade(request, socket, head);
  });
  countGarbage(server, metrics);
  try {
    await listen(server, options);
    await apps.start(extensions?.hasServers === true);
  } catch (error) {
    apps.close();
    extensions?.disconnect();
    server.close();
    await channels.close(0);
    throw error;
  }
  const expireTrash = (): Promise<void> => {
    const all = new Map(users.list().map(({ name, admin }) => [name, { id: name, admin }]));
    return files.expireTrash([...all.values()], limits.folderEntries);
  };
  // With Unix accounts, this would start a process for each user while the site is starting.
  if (accounts === undefined) runInBackground(log, 'the trash was not checked', expireTrash());
  const trashTimer = repeated(limits.trashCheckMs, log, expireTrash);
  const accountTimer =
    accounts &&
    repeated(limits.accountCheckMs, log, async () => {
      const connected = [channels.connections, streams, pageUpdates, labSockets, apps];
      for (const user of new Set(connected.flatMap((each) => each?.users() ?? [])))
        await accounts.refuseDisabled(user).catch((error: Error) => {
          log.warn({ user }, `connections are closed: ${error.message}`);
          dropUser(user, 'the Unix account has expired or may not log in');
        });
    });
  const { port } = server.address() as AddressInfo;
  const direct = `${options.tls === undefined ? 'http' : 'https'}://${bracketIpv6(host)}:${port}${basePath}`;
  return {
    port,
    // The certificate is valid for the public host name, not for the bind address.
    url: options.tls !== undefined && !behindProxy ? (publicUrl ?? direct) : direct,
    useCertificate: (tls) => {
      for (const each of [server, apps.server])
        if (each instanceof TlsServer) each.setSecureContext(tls);
    },
    close: (graceful) => {
      clearInterval(trashTimer);
      clearInterval(accountTimer);
      streams.drop();
      apps.close();
      extensions?.disconnect();
      return close(server, channels, graceful ? limits.closeMs : 0);
    },
  };
}

/** Starts `check` every `ms`, unless its last run is still going. */
function repeated(ms: number, log: Logger, check: () => Promise<void>): NodeJS.Timeout {
  let running: Promise<void> | undefined;
  return setInterval(() => {
    if (running !== undefined) return;
    running = check().finally(() => (running = undefined));
    runInBackground(log, 'a periodic check failed', running);
  }, ms).unref();
}

/**
 * Refuses to serve plain HTTP beyond loopback without a proxy.
 * @throws NbosError bind-insecure
 */
export function refuseInsecureBind({
  host,
  tls,
  behindProxy,
}: Pick<HttpOptions, 'host' | 'tls' | 'behindProxy'>): void {
  if (isLoopback(host) || tls !== undefined || behindProxy === true) return;
  throw new NbosError(
    'bind-insecure',
    `${host} can be reached from elsewhere, and tokens would travel in the clear`,
    'Give --tls-cert and --tls-key, or --behind-proxy when a proxy in front does TLS.',
  );
}

function newServer(
  { tls }: HttpOptions,
  limits: HttpLimits,
  listener: Parameters<typeof createServer>[1] & {},
): Server {
  const settings = {
    headersTimeout: limits.headersMs,
    requestTimeout: limits.requestMs,
    connectionsCheckingInterval: Math.min(5_000, limits.headersMs),
    keepAliveTimeout: limits.keepAliveMs,
    maxHeaderSize: limits.headerBytes,
    noDelay: true,
  };
  const server: Server =
    tls === undefined
      ? createServer(settings, listener)
      : createTlsServer({ ...settings, ...tls }, listener);
  server.maxConnections = limits.connections;
  return server;
}

const GARBAGE_STATUS: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: '431 Headers Too Large',
  // Browsers open connections ahead, and repeat a request that meets this answer on one of them.
  ERR_HTTP_REQUEST_TIMEOUT: '408 Request Timeout',
};

/** Rejects and counts malformed HTTP, CONNECT requests and connections over the limit. */
function countGarbage(server: Server, metrics: HttpMetrics): void {
  const refuse = (error: NodeJS.ErrnoException, socket: Duplex): void => {
    metrics.refused.inc({ why: 'garbage' });
    if (error.code === 'ECONNRESET' || !socket.writable) return void socket.destroy();
    const status = GARBAGE_STATUS[error.code ?? ''] ?? '400 Bad Request';
    socket.once('finish', () => socket.destroy());
    socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
  };
  server.on('clientError', refuse);
  server.on('drop', () => metrics.refused.inc({ why: 'limit' }));
  server.on('connect', (_: IncomingMessage, socket: Duplex) => {
    metrics.refused.inc({ why: 'garbage' });
    socket.destroy();
  });
}

/** @throws HttpError 503 if the gateway is not ready within `waitMs` */
async function whenReady(admin: AdminService, waitMs: number): Promise<void> {
  if (!admin.health().ready) await admin.whenReady(waitMs);
  const { ready, reason } = admin.health();
  if (!ready) throw unavailableError(reason || 'The gateway is starting');
}

async function close(
  server: Server,
  channels: KernelChannelsEndpoint,
  withinMs: number,
): Promise<void> {
  const closed = new Promise<void>((resolve) => server.close(() => resolve()));
  const limit = setTimeout(() => server.closeAllConnections(), withinMs);
  await channels.close(withinMs);
  await closed;
  clearTimeout(limit);
}
