import { HTTP_LIMITS } from '../../../live/gateway/http/limits.ts';
import {
  authenticatedRoutes,
  type HttpAppDependencies,
  httpApp,
} from '../../../live/gateway/server/api/app.ts';
import { JournalStreams } from '../../../live/gateway/server/api/journal-streams.ts';
import { ExtensionProxy } from '../../../live/gateway/server/extensions/proxy.ts';
import { OpenIdSignIn } from '../../../live/gateway/server/openid/sign-in.ts';
import { assertAllDescribed } from './markdown.ts';
import { ROUTE_SECTIONS, type RouteDescription } from './route-descriptions.ts';

export type Access = 'open' | 'user' | 'admin';

export interface DescribedRoute extends RouteDescription {
  readonly section: string;
  readonly method: string;
  /** With parameters in OpenAPI's form, such as `/api/kernels/{id}`. */
  readonly path: string;
  readonly access: Access;
}

/** Who may use each route that a gateway with all optional parts registers, by `METHOD path`. */
export function registeredRoutes(): Map<string, Access> {
  // Routes use their services only when a request comes, so empty ones are enough.
  const unused = {} as never;
  const parts: HttpAppDependencies = {
    service: unused,
    admin: unused,
    users: unused,
    files: unused,
    secrets: unused,
    jobs: unused,
    lab: unused,
    apps: unused,
    extensionProxy: new ExtensionProxy(unused, unused),
    admission: unused,
    receiving: unused,
    signIn: new OpenIdSignIn({
      settings: unused,
      users: unused,
      admission: unused,
      limits: HTTP_LIMITS,
    }),
    limits: HTTP_LIMITS,
    registry: unused,
    metrics: unused,
    log: unused,
    workspace: unused,
    enableFaults: true,
    workloads: unused,
    version: '',
    streams: new JournalStreams(unused, HTTP_LIMITS),
    dropBrowsers: unused,
    dropUser: unused,
    refreshPages: unused,
    checkHost: false,
    whenReady: unused,
  };
  const guarded = new Map(authenticatedRoutes(parts).map((route) => [keyOf(route), route]));
  // Middleware and the answers for wrong methods are registered for ALL.
  const keys = httpApp(parts)
    .routes.filter(({ method }) => method !== 'ALL' && method !== 'OPTIONS')
    .map(keyOf);
  const accessTo = (key: string): Access => {
    const route = guarded.get(key);
    if (route === undefined) return 'open';
    return route.admin ? 'admin' : 'user';
  };
  return new Map(keys.map((key) => [key, accessTo(key)]));
}

function keyOf({ method, path }: { method: string; path: string }): string {
  return `${method} ${path.replaceAll(/:(\w+)(\{[^}]*\})?/g, '{$1}')}`;
}

/** Joins routes with their descriptions. Throws when one lacks the other. */
export function describedRoutes(registered = registeredRoutes()): DescribedRoute[] {
  const described = Object.values(ROUTE_SECTIONS).flatMap((routes) => Object.keys(routes));
  assertAllDescribed('route-descriptions.ts', described, [...registered.keys()]);
  return Object.entries(ROUTE_SECTIONS).flatMap(([section, routes]) =>
    Object.entries(routes).map(([key, description]) => {
      const [method, path] = key.split(' ') as [string, string];
      return { ...description, section, method, path, access: registered.get(key)! };
    }),
  );
}
