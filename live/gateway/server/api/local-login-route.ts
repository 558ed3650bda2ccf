import type { Hono } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { LOGIN_REQUEST_SCHEMA, LOGIN_URL_PATH } from '../../../protocol/grants/unix-login-proof.ts';
import type { LocalLogin } from '../../grants/local-login.ts';
import type { HttpLimits } from '../../http/limits.ts';
import { type HonoRequestTypes, HttpError } from '../../http/responses.ts';

const BODY_BYTES = 1024;

/** The route of `nbos login` on the server. The proof of a Unix account replaces a token. */
export function addPublicLocalLoginRoute(
  app: Hono<HonoRequestTypes>,
  { localLogin, limits }: { localLogin?: LocalLogin | undefined; limits: HttpLimits },
): void {
  const tooLarge = (): never => {
    throw new HttpError(413, `A login has at most ${BODY_BYTES} bytes`);
  };
  app.post(
    LOGIN_URL_PATH,
    bodyLimit({ maxSize: BODY_BYTES, onError: tooLarge }),
    async (context) => {
      context.set('route', LOGIN_URL_PATH);
      if (localLogin === undefined) throw new HttpError(403, 'This gateway has no Unix accounts');
      const request = LOGIN_REQUEST_SCHEMA.safeParse(
        await context.req.json().catch(() => undefined),
      );
      if (!request.success) throw new HttpError(400, 'A login has account and secret');
      context.header('cache-control', 'no-store');
      return context.json(await localLogin.answer(request.data, limits.tokenDays));
    },
  );
}
