import type { Hono } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { isBrowserNavigation, type RequestAuthenticator } from '../../http/authenticator.ts';
import { pageAfterLogin } from '../../http/lab-paths.ts';
import { type ApiContext, type HonoRequestTypes, HttpError } from '../../http/responses.ts';
import { loginPage } from '../openid/pages.ts';

const FORM_BYTES = 4096;
const WRONG =
  'This link is incomplete or has expired, or it works only once. Copy all of it, or ask for a new one.';

const TEXT = `This is the gateway of NotebookOS. It runs the kernels of notebooks, which people
open in JupyterLab, VS Code and other clients of Jupyter.

In a browser, open ADDRESS/lab.

On the machine of the gateway, as the user who started it:

  npx nbos kernelspec install     (once)
  jupyter lab                     (and choose the kernel "NotebookOS" for a notebook)

From elsewhere, with the address of this page and your token, which "nbos up" printed or an
administrator gave you:

  export JUPYTER_GATEWAY_ALLOWED_ENVS=JPY_SESSION_NAME JUPYTER_GATEWAY_RETRY_MAX=1000
  JUPYTER_GATEWAY_AUTH_TOKEN=TOKEN jupyter lab --gateway-url=ADDRESS

ADDRESS/?token=TOKEN shows in a browser what runs. VS Code takes it as an existing Jupyter server.
`;

/** Shown for a link whose token is no longer valid. */
const REFUSED = `The token in this address is not valid here, or not any more. An administrator
makes new ones with "nbos token add NAME". A link from "nbos login" works only once.

`;

/** A login form for browsers, and instructions for other clients. Neither has secrets. */
export function frontPage(context: ApiContext, status: 200 | 403): Response | Promise<Response> {
  context.set('route', '/');
  const hasToken = context.req.query('token') !== undefined;
  const why = hasToken ? REFUSED : 'You are signed out.\n\n';
  if (isBrowserNavigation(context.env.incoming))
    return loginPage(context, hasToken ? WRONG : '', pageAfterLogin(context.req.url));
  return context.text(status === 403 ? why + TEXT : TEXT, status);
}

/** Takes the login form. A POST keeps the token out of browser histories and proxy logs. */
export function addPublicLoginRoute(
  app: Hono<HonoRequestTypes>,
  admission: RequestAuthenticator,
): void {
  const tooLarge = (): never => {
    throw new HttpError(413, `The login form has at most ${FORM_BYTES} bytes`);
  };
  app.post('/', bodyLimit({ maxSize: FORM_BYTES, onError: tooLarge }), async (context) => {
    context.set('route', '/');
    const form = new URLSearchParams(await context.req.text());
    // People paste their whole sign-in link.
    const token = (form.get('token') ?? '').replace(/^\s*https?:\/\/[^?]*\?token=/, '');
    const page = pageAfterLogin(form.get('page') ?? '');
    try {
      context.header('set-cookie', await admission.logIn(context.env.incoming, token.trim()));
    } catch (error) {
      if (error instanceof HttpError && error.status === 403)
        return loginPage(context, WRONG, page);
      throw error;
    }
    // Browsers apply the form's policy to its redirects, and an app has another origin.
    if (page.startsWith('/proxy/'))
      return context.text('Signed in.', 200, {
        refresh: `0; url=${context.get('basePath')}${page}`,
      });
    return context.redirect(page || './', 303);
  });
}

/** Whether this is the URL that `nbos up` prints, with or without its token. */
export function isFrontPageUrl(url: URL): boolean {
  return url.pathname === '/' && [...url.searchParams.keys()].every((name) => name === 'token');
}
