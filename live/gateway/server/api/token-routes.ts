import { z } from 'zod';
import { tooManyDaysText } from '../../../protocol/api/sign-in-links-and-csv.ts';
import type { SiteChange } from '../../../protocol/api/site-changes.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import type { UnixAccounts } from '../../grants/unix-accounts.ts';
import type { RequestAuthenticator } from '../../http/authenticator.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { readJsonBody } from '../../http/request-bodies.ts';
import { type ApiContext, HttpError, type Route } from '../../http/responses.ts';
import {
  type RemoveUserDependencies,
  refuseNameWithLeftoverData,
  releaseUserName,
  removeUser,
} from '../../users/remove-user.ts';
import { isExternallyAuthenticated, refuseReservedName } from '../../users/user-tokens.ts';
import { classListRoute } from './class-list-route.ts';

const TOKEN = z.strictObject({
  name: z.string(),
  label: z.string().max(64).default(''),
  admin: z.boolean().default(false),
});
export const RELEASE_NAME_BODY = z.strictObject({ keepFiles: z.boolean().default(false) });

/** The body of a request for a new token. */
export function newTokenBodySchema(limits: Pick<HttpLimits, 'mostTokenDays' | 'tokenDays'>) {
  return TOKEN.extend({
    days: z
      .number()
      .int()
      .min(1)
      .max(limits.mostTokenDays, tooManyDaysText(limits.mostTokenDays))
      .default(limits.tokenDays),
    replaces: z.boolean().default(false).describe('revoke the token with this label first'),
  });
}

/** The body of a request to extend a token. */
export function renewTokenBodySchema(limits: Parameters<typeof newTokenBodySchema>[0]) {
  return newTokenBodySchema(limits).pick({ label: true, days: true });
}

interface TokenParts extends Omit<RemoveUserDependencies, 'whenKernelsKnown'> {
  files: UserFileAccess;
  accounts?: UnixAccounts | undefined;
  limits: HttpLimits;
  admission: RequestAuthenticator;
  /** Ends the connections that a user's browsers have opened with a cookie. */
  dropBrowsers: (user: string) => void;
}

/** @throws HttpError 503, which says that the kernels of a user without access may still run */
function refuseHalfRemoved(name: string, { message, headers }: HttpError): never {
  const done = `${name} has no access any more: tokens, logins and secrets are deleted`;
  throw new HttpError(503, `${done}. The user's kernels and processes may still run: ${message}`, {
    reason: 'Run this command again when nbos hosts shows the hosts as up.',
    headers,
  });
}

/** /nbos/tokens and /nbos/sign-out: adding and removing users and tokens. */
export function tokenRoutes(given: TokenParts): Route[] {
  const whenKernelsKnown = (name: string): Promise<void> =>
    given.whenReady().catch((refusal) => refuseHalfRemoved(name, refusal));
  const parts = { ...given, whenKernelsKnown };
  const { users, limits, files, accounts, admission, dropUser } = parts;
  const schema = newTokenBodySchema(limits);
  const userIn = (context: ApiContext): string => users.nameFor(context.req.param('name') ?? '');
  const recordChange = (context: ApiContext, change: Omit<SiteChange, 'at' | 'by'>): void =>
    parts.admin.recordChange(context.get('user'), change);
  return [
    classListRoute(limits),
    {
      method: 'GET',
      path: '/nbos/tokens',
      admin: true,
      handle: (context) => context.json(users.list()),
    },
    {
      method: 'POST',
      path: '/nbos/tokens',
      admin: true,
      handle: async (context) => {
        const body = await readJsonBody(context, schema, limits.bodyBytes);
        const { name, admin, days, label, replaces } = body;
        refuseReservedName(users.nameFor(name), admin);
        await accounts?.of(users.nameFor(name));
        await refuseNameWithLeftoverData(parts, users.nameFor(name));
        const usual = users.has(users.nameFor(name)) ? 'add-token' : 'add-user';
        const action = replaces ? 'replace-token' : usual;
        if (replaces) {
          await users.remove(users.nameFor(name), label);
          await dropUser(users.nameFor(name));
        }
        const record = await users.add(name, admin, days, label);
        recordChange(context, { action, subject: record.name, label, isAdmin: admin });
        const folders = await files.welcome({ id: record.name, admin });
        return context.json({ ...record, ...folders }, 201);
      },
    },
    {
      method: 'DELETE',
      path: '/nbos/tokens/:name',
      admin: true,
      handle: async (context) => {
        const { label, keepKernels } = context.req.query();
        const name = userIn(context);
        if (label === undefined)
          await removeUser(parts, name, keepKernels !== undefined, context.get('user'));
        else await users.remove(name, label).then(() => dropUser(name));
        if (label !== undefined)
          recordChange(context, { action: 'revoke-token', subject: name, label });
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/nbos/tokens/:name/renew',
      admin: true,
      handle: async (context) => {
        const { label, days } = await readJsonBody(
          context,
          renewTokenBodySchema(limits),
          limits.bodyBytes,
        );
        const renewed = await users.renew(userIn(context), label, days);
        recordChange(context, { action: 'renew-token', subject: renewed.name, label });
        return context.json(renewed);
      },
    },
    {
      method: 'POST',
      path: '/nbos/tokens/:name/release',
      admin: true,
      handle: async (context) => {
        const { keepFiles } = await readJsonBody(context, RELEASE_NAME_BODY, limits.bodyBytes);
        const name = userIn(context);
        await releaseUserName(parts, name, keepFiles);
        recordChange(context, { action: 'release-name', subject: name });
        return context.body(null, 204);
      },
    },
    {
      method: 'POST',
      path: '/nbos/sign-out',
      handle: async (context) => {
        const [{ id }, label] = [context.get('user'), context.get('label')];
        if (isExternallyAuthenticated({ label }))
          await users.signOut(id, label).then(() => dropUser(id));
        context.header('set-cookie', await admission.signOut(context.env.incoming));
        parts.dropBrowsers(id);
        return context.redirect('/', 303);
      },
    },
  ];
}
