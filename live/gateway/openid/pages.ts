import { createHash } from 'node:crypto';
import { html, raw } from 'hono/html';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import type { ApiContext } from '../http/responses.ts';

const STYLE = `
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 40em; margin: 3em auto; padding: 0 1em }
h1 { font-size: 1.3em }
h2 { font-size: 1.1em; margin-top: 2em }
input, button { font: inherit; padding: 0.2em 0.6em }
[role=alert] { white-space: pre-line }
pre { white-space: pre-wrap; overflow-wrap: anywhere; user-select: all }
`;
const STYLE_HASH = createHash('sha256').update(STYLE).digest('base64');
/** The Content-Security-Policy of these pages: no scripts, external resources or framing. */
const POLICY =
  `default-src 'none'; style-src 'sha256-${STYLE_HASH}'; ` +
  "form-action 'self'; frame-ancestors 'none'";

type Content = ReturnType<typeof html>;

/** A plain page without scripts. */
export function page(context: ApiContext, status: ContentfulStatusCode, content: Content) {
  context.header('content-security-policy', POLICY);
  context.header('cache-control', 'no-store');
  return context.html(
    html`<!doctype html>
      <html lang="en">
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width" />
        <title>NotebookOS</title>
        <style>${raw(STYLE)}</style>
        <h1>NotebookOS</h1>
        ${content}
      </html>`,
    status,
  );
}

/** The sign-in page, for a browser without valid credentials. */
export function doorPage(
  context: ApiContext,
  url: string,
  trouble = '',
): Response | Promise<Response> {
  const content = html`<p role="alert">${trouble}</p>
    <p><a href="${url}/nbos/sign-in">Sign in</a></p>
    <p>If you have a token, open ${url}/?token=TOKEN.</p>`;
  return page(context, 403, content);
}

/** The login form of a gateway without OpenID. It leads to `next`, or else to the root. */
export function loginPage(
  context: ApiContext,
  trouble: string,
  next: string,
): Response | Promise<Response> {
  const content = html`<p role="alert">${trouble}</p>
    <form method="post" action="${next ? context.get('basePath') : '.'}/">
      <input name="page" type="hidden" value="${next}" />
      <label>Token <input name="token" type="password" required autofocus /></label>
      <button>Log in</button>
    </form>
    <p>
      Paste the link or token that you got from an administrator or <code>nbos up</code>. If your
      JupyterLab has the variable <code>NBOS_TOKEN</code>, that is your token. With a Unix account
      on the server, try <code>nbos login</code> there. If your sign-in link has expired, ask an
      administrator to renew it.
    </p>`;
  return page(context, 403, content);
}

/** Says why a page cannot be shown. */
export function noticePage(
  context: ApiContext,
  text: string,
  status: ContentfulStatusCode = 503,
): Response | Promise<Response> {
  const content = html`<p role="alert">${text}</p>
    <p><a href="${context.get('basePath')}/">See what runs</a></p>`;
  return page(context, status, content);
}

/** Asks before it signs out, because any site can make a browser open a page. */
export function signOutPage(context: ApiContext, why = ''): Response | Promise<Response> {
  const content = html`<p role="alert">${why}</p>
    <form method="post" action="${context.get('basePath')}/nbos/sign-out">
      <p>Your kernels and jobs go on. Close your other tabs of this site too.</p>
      <p><button>Sign out</button></p>
    </form>`;
  return page(context, why === '' ? 200 : 409, content);
}

/** The page on which a logged-in user creates tokens and signs out. */
export function accountPage(
  context: ApiContext,
  { url, mostDays }: { url: string; mostDays: number },
  { trouble = '' }: { trouble?: string } = {},
): Response | Promise<Response> {
  const content = html`<p>You are signed in as ${context.get('user').id}.</p>
    <p><a href="${url}/lab">Open JupyterLab</a></p>
    <p><a href="${url}/">See what runs</a></p>
    <h2>Connect JupyterLab or another client</h2>
    <p role="alert">${trouble}</p>
    <form method="post" action="${url}/nbos/account">
      <p><label>What is the token for? <input name="label" required maxlength="64" /></label></p>
      <p>
        <label>
          It ends after
          <input name="days" type="number" value="${Math.min(30, mostDays)}" min="1" max="${mostDays}" />
          days
        </label>
      </p>
      <p><button>Make a token</button></p>
    </form>
    <h2>Sign out</h2>
    <form method="post" action="${url}/nbos/sign-out">
      <p>This ends your login in all browsers. Your tokens and kernels go on.</p>
      <p>
        On a shared computer, also sign out at your login provider. Otherwise the next person can
        sign in as you without a password.
      </p>
      <p><button>Sign out</button></p>
    </form>`;
  return page(context, trouble === '' ? 200 : 409, content);
}

/** The page that shows a newly created token, once. */
export function tokenPage(
  context: ApiContext,
  url: string,
  { token, label = '', endsAt = '' }: { token: string; label?: string; endsAt?: string },
): Response | Promise<Response> {
  const content = html`<p>This is your token "${label}" until ${endsAt.slice(0, 10)}.</p>
    <pre id="token">${token}</pre>
    <p>Keep it now: it is not shown again. With it, any JupyterLab runs its kernels here:</p>
    <pre>export JUPYTER_GATEWAY_ALLOWED_ENVS=JPY_SESSION_NAME JUPYTER_GATEWAY_RETRY_MAX=1000
JUPYTER_GATEWAY_AUTH_TOKEN=${token} jupyter lab --gateway-url=${url}</pre>
    <p><a href="${url}/">See what runs</a></p>`;
  return page(context, 200, content);
}
