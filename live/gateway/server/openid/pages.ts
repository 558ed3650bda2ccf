import { html } from 'hono/html';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import {
  errorPageContent,
  type HtmlContent,
  PLAIN_PAGE_CSP,
  pageHtml,
} from '../../http/plain-page.ts';
import type { ApiContext, HttpError } from '../../http/responses.ts';

/** A plain page without scripts. */
export function renderPlainPage(
  context: ApiContext,
  status: ContentfulStatusCode,
  title: string,
  content: HtmlContent,
) {
  context.header('content-security-policy', PLAIN_PAGE_CSP);
  context.header('cache-control', 'no-store');
  return context.html(pageHtml(title, content), status);
}

/** The sign-in page, for a browser without valid credentials. */
export function openIdSignInPage(
  context: ApiContext,
  url: string,
  trouble = '',
): Response | Promise<Response> {
  const content = html`<p role="alert">${trouble}</p>
    <p><a class="button" href="${url}/nbos/sign-in">Sign in</a></p>
    <p class="help">If you were sent a sign-in link, open that instead.</p>`;
  return renderPlainPage(context, 403, 'Sign in', content);
}

/** The login form of a gateway without OpenID. It leads to `next`, or else to the root. */
export function loginPage(
  context: ApiContext,
  trouble: string,
  next: string,
): Response | Promise<Response> {
  const content = html`<p role="alert" class="trouble">${trouble}</p>
    <form method="post" action="${next ? context.get('basePath') : '.'}/">
      <input name="page" type="hidden" value="${next}" />
      <p>
        <label>Paste your sign-in link
          <input name="token" type="password" required autofocus /></label>
      </p>
      <p><button>Sign in</button></p>
    </form>
    <p class="help">Your instructor or administrator sends you this link, and can renew it.</p>
    <details>
      <summary>Other ways to sign in</summary>
      <p>A token works here too. If you have ssh access to the server, run <code>nbos login</code>
        there for a link that works once.</p>
    </details>`;
  return renderPlainPage(context, 403, 'Sign in', content);
}

/** Says why a page cannot be shown. */
export function errorPage(
  context: ApiContext,
  title: string,
  refusal: HttpError,
): Response | Promise<Response> {
  for (const [name, value] of Object.entries(refusal.headers)) context.header(name, value);
  return renderPlainPage(
    context,
    refusal.status,
    title,
    errorPageContent(refusal, context.get('basePath')),
  );
}

/** Asks before it signs out, because any site can make a browser open a page. */
export function signOutPage(context: ApiContext, why = ''): Response | Promise<Response> {
  const content = html`<p role="alert">${why}</p>
    <form method="post" action="${context.get('basePath')}/nbos/sign-out">
      <p>Your notebooks and jobs keep running. Your other tabs of this site are disconnected.</p>
      <p><button>Sign out</button></p>
    </form>`;
  return renderPlainPage(context, why === '' ? 200 : 409, 'Sign out', content);
}

/** The page on which a logged-in user creates tokens and signs out. */
export function accountPage(
  context: ApiContext,
  { url, maxDays }: { url: string; maxDays: number },
  { trouble = '' }: { trouble?: string } = {},
): Response | Promise<Response> {
  const content = html`<p>You are signed in as ${context.get('user').id}.</p>
    <p><a href="${url}/lab">Open JupyterLab</a></p>
    <p><a href="${url}/">Go to the home page</a></p>
    <h2>Connect JupyterLab or another client</h2>
    <p role="alert">${trouble}</p>
    <form method="post" action="${url}/nbos/account">
      <p><label>What is the token for? <input name="label" required maxlength="64" /></label></p>
      <p>
        <label>
          It ends after
          <input name="days" type="number" value="${Math.min(30, maxDays)}" min="1" max="${maxDays}" />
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
  return renderPlainPage(context, trouble === '' ? 200 : 409, 'Your account', content);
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
    <p><a href="${url}/">Go to the home page</a></p>`;
  return renderPlainPage(context, 200, 'Your new token', content);
}
