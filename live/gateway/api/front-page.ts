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

/** For those who open an old link. */
const REFUSED = `The token in this address is not valid here, or not any more. An administrator
makes new ones with "npx nbos token add NAME".

`;

/**
 * What people see who open the gateway's address in a browser. It holds no secret: without a token
 * they are refused, and read the same.
 */
export function frontPage(context: ApiContext, status: 200 | 403): Response {
  context.set('route', '/');
  const isRefused = status === 403 && context.req.query('token') !== undefined;
  return context.text(isRefused ? REFUSED + TEXT : TEXT, status);
}

/** The address as `nbos up` prints it, with a token or without. */
export function isFrontDoor(url: URL): boolean {
  return url.pathname === '/' && [...url.searchParams.keys()].every((name) => name === 'token');
}
