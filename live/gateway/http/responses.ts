import type { HttpBindings } from '@hono/node-server';
import type { Context } from 'hono';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import type { Logger } from 'pino';
import { type ErrorCode, NbosError } from '../../../core/errors.ts';
import { HostShortageError } from '../../protocol/api/host-shortage.ts';
import type { User } from '../users/known-users.ts';
import type { AuthResult } from '../users/user-tokens.ts';
import type { InboundByteCounter } from './inbound-limiter.ts';

/** The types of the per-request values that Hono passes to the gateway's handlers. */
export interface HonoRequestTypes {
  Bindings: HttpBindings;
  Variables: {
    user: User;
    pass: AuthResult;
    /** label of the token that authenticated the request */
    label: string;
    /** see `AuthenticatedRequest` */
    dashboardKey: string | undefined;
    basePath: string;
    route: string;
    /** charges the request body to the user's limit on incoming bytes while it is read */
    share: InboundByteCounter;
  };
}
/** Hono's context of one HTTP request to the gateway. */
export type ApiContext = Context<HonoRequestTypes>;

/** An HTTP endpoint that requires authentication, and its handler. */
export interface Route {
  method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  path: string;
  /** restricts the route to admins */
  admin?: boolean;
  handle: (context: ApiContext) => Response | Promise<Response>;
}

/** An HTTP error response in Jupyter's format. Any handler may throw it. */
export class HttpError extends Error {
  readonly status: ContentfulStatusCode;
  readonly reason: string | null;
  readonly extra: Record<string, unknown>;
  readonly headers: Record<string, string>;

  constructor(
    status: ContentfulStatusCode,
    message: string,
    more: {
      reason?: string;
      extra?: Record<string, unknown>;
      headers?: Record<string, string>;
    } = {},
  ) {
    super(message);
    this.name = 'Refusal';
    this.status = status;
    this.reason = more.reason ?? null;
    this.extra = more.extra ?? {};
    this.headers = more.headers ?? {};
  }

  get body(): Record<string, unknown> {
    return { message: this.message, reason: this.reason, ...this.extra };
  }
}

/** HTTP status by error code. All other codes give 500. */
const STATUS: { readonly [Code in ErrorCode]?: ContentfulStatusCode } = {
  'message-invalid': 400,
  'request-invalid': 400,
  'spec-unknown': 400,
  'config-bad-value': 400,
  'config-unknown-key': 400,
  quota: 403,
  'token-invalid': 403,
  'users-exposed': 403,
  'account-refused': 403,
  'file-unwritable': 403,
  'kernel-unknown': 404,
  'job-unknown': 404,
  'user-unknown': 404,
  'file-not-found': 404,
  'file-exists': 409,
  'user-exists': 409,
  'kernel-exists': 409,
  'migrate-refused': 409,
  'change-refused': 409,
  'request-refused': 409,
};

/** Converts any error to a Refusal. Unexpected errors are logged and hidden from the client. */
export function toHttpError(error: unknown, log: Logger): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof NbosError) {
    const status = STATUS[error.code] ?? 500;
    if (status === 500) log.warn({ err: error, code: error.code }, 'request failed');
    const more = error.hint === '' ? {} : { reason: error.hint };
    const kind = error instanceof HostShortageError ? { kind: HostShortageError.KIND } : {};
    return new HttpError(status, error.message, {
      ...more,
      extra: { code: error.code, hint: error.hint, ...kind },
    });
  }
  log.error({ err: error }, 'request failed unexpectedly');
  return new HttpError(500, 'Internal error of the gateway; its log says more');
}

export function respondWithError(context: ApiContext, refusal: HttpError): Response {
  return context.json(refusal.body, refusal.status, refusal.headers);
}

/** 403 for a missing or wrong token. */
export function forbiddenError(
  message = 'Forbidden',
  hint = 'Send the token as "Authorization: token TOKEN", or as ?token=TOKEN.',
): HttpError {
  return new HttpError(403, message, { extra: { code: 'token-invalid', hint } });
}

export function wrongHostError(): HttpError {
  return new HttpError(403, 'This gateway accepts only loopback host names', {
    reason: 'Use http://127.0.0.1 or http://localhost, or serve it behind a proxy.',
  });
}

export function unavailableError(why: string): HttpError {
  return new HttpError(503, why, { headers: { 'retry-after': '1' } });
}

export function noSuchKernelError(id: string): HttpError {
  return new HttpError(404, `Kernel does not exist: ${id}`);
}
