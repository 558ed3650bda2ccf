import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { html, raw } from 'hono/html';
import type { HttpError } from './responses.ts';

/** The frame of the pages without scripts: sign-in, course links and errors. */

/** The look of web/page.css, which a browser cannot load before it has signed in. */
const STYLE = `
:root {
  color-scheme: light dark;
  --text: light-dark(#1b1f24, #e6e9ed);
  --quiet: light-dark(#59626d, #a0aab6);
  --back: light-dark(#f5f6f8, #111417);
  --card: light-dark(#fff, #1a1e22);
  --line: light-dark(#e1e5ea, #2c3238);
  --edge: light-dark(#8c96a2, #66717d);
  --bad: light-dark(#b3261e, #ff9d92);
  --pick: light-dark(#0b5cad, #7ab8ff);
  font: 15px/1.5 system-ui, sans-serif; color: var(--text); background: var(--back)
}
* { box-sizing: border-box }
body { max-width: 36em; margin: 10vh auto 2em; padding: 0 16px; overflow-wrap: anywhere }
header { font-size: 18px; font-weight: 650; margin-bottom: 12px }
main {
  padding: 20px 24px 10px; border: 1px solid var(--line); border-radius: 10px;
  background: var(--card)
}
h1 { font-size: 20px; font-weight: 650; margin: 0 }
h2 { font-size: 16px; font-weight: 650; margin-top: 2em }
a { color: var(--pick) }
input, button, .button {
  font: inherit; padding: 6px 12px; border: 1px solid var(--edge); border-radius: 6px
}
input { color: inherit; background: var(--card) }
input[type=password] { width: 100%; margin-top: 4px }
button, .button {
  display: inline-block; margin-right: 12px; font-weight: 600; text-decoration: none;
  cursor: pointer; color: var(--card); background: var(--pick); border-color: var(--pick)
}
:focus-visible { outline: 2px solid var(--pick); outline-offset: 2px }
[role=alert] { white-space: pre-line }
[role=alert]:empty { display: none }
.trouble { color: var(--bad) }
.help, details { margin: 1em 0; color: var(--quiet); font-size: 13px }
summary { cursor: pointer }
pre {
  padding: 8px 12px; border-radius: 6px; background: var(--back);
  white-space: pre-wrap; user-select: all
}
`;
const STYLE_HASH = createHash('sha256').update(STYLE).digest('base64');
/** The Content-Security-Policy of these pages: no scripts, external resources or framing. */
export const PLAIN_PAGE_CSP =
  `default-src 'none'; style-src 'sha256-${STYLE_HASH}'; ` +
  "form-action 'self'; frame-ancestors 'none'";

export type HtmlContent = ReturnType<typeof html>;

export function pageHtml(title: string, content: HtmlContent): HtmlContent {
  return html`<!doctype html>
    <html lang="en">
      <meta charset="utf-8" />
      <meta name="viewport" content="width=device-width" />
      <title>${title} – NotebookOS</title>
      <style>${raw(STYLE)}</style>
      <header>NotebookOS</header>
      <main><h1>${title}</h1>${content}</main>
    </html>`;
}

/** Whether a person sees the answer as a whole tab. */
export function isTopLevelPageRequest({ headers }: IncomingMessage): boolean {
  return headers['sec-fetch-dest'] === 'document';
}

/** What a person reads instead of a refusal's JSON. `site` is the gateway's URL or base path. */
export function errorPageContent({ message, reason, extra }: HttpError, site: string): HtmlContent {
  const { details } = extra;
  return html`<p role="alert">${message}</p>
    ${reason && html`<p>${reason}</p>`}
    ${details && html`<details><summary>Technical details</summary><pre>${details}</pre></details>`}
    <p><a class="button" href="${site}/">Go to the home page</a></p>`;
}
