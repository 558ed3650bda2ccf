import type { ApiContext } from '../http/responses.ts';

const TEXT = `This is the gateway of NotebookOS. It runs the kernels of notebooks, which people
open in JupyterLab, VS Code and other clients of Jupyter.

On the machine of the gateway, as the user who started it:

  npx nbos kernelspec install     (once)
  jupyter lab                     (and choose the kernel "NotebookOS" for a notebook)

From elsewhere, with the address of this page and your token, which "nbos up" printed or an
administrator gave you:

  JUPYTER_GATEWAY_AUTH_TOKEN=TOKEN jupyter lab --gateway-url=ADDRESS

ADDRESS/?token=TOKEN shows in a browser what runs. VS Code takes it as an existing Jupyter server.
`;

/** Shown for a link whose token is no longer valid. */
const REFUSED = `The token in this address is not valid here, or not any more. An administrator
makes new ones with "npx nbos token add NAME".

`;

/** Plain-text instructions for connecting. Has no secrets: it is also the body of a 403. */
export function frontPage(context: ApiContext, status: 200 | 403): Response {
  context.set('route', '/');
  const why = context.req.query('token') === undefined ? 'You are signed out.\n\n' : REFUSED;
  return context.text(status === 403 ? why + TEXT : TEXT, status);
}

/** Whether this is the URL that `nbos up` prints, with or without its token. */
export function isFrontDoor(url: URL): boolean {
  return url.pathname === '/' && [...url.searchParams.keys()].every((name) => name === 'token');
}
