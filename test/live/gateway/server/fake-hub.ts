import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

/** What GET /hub/api/user says of a token of ada's notebook server. */
export function ownerOf(name: string, more: object = {}): object {
  return { kind: 'user', name, admin: false, scopes: [`access:servers!server=${name}/`], ...more };
}

/** The part of JupyterHub's API that tells whose a token is. */
export async function fakeHub() {
  /** by token */
  const owners = new Map<string, object>();
  const asked: string[] = [];
  const server = createServer((request, response) => {
    const token = /^token (.+)$/.exec(request.headers.authorization ?? '')?.[1] ?? '';
    asked.push(token);
    const owner = owners.get(token);
    const status = request.url !== '/hub/api/user' ? 404 : owner === undefined ? 403 : 200;
    response.writeHead(status, { 'content-type': 'application/json' });
    response.end(JSON.stringify(owner ?? { status, message: 'Forbidden' }));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const stop = async (): Promise<void> => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  };
  return { api: `http://127.0.0.1:${port}/hub/api`, owners, asked, stop };
}
