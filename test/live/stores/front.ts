import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/**
 * An HTTP proxy on the loopback that can refuse requests. To WebHDFS it is what HttpFS is: it
 * carries the data itself, has an upload sent again with `data=true`, and ignores `renameoptions`.
 */
export async function front(target: number) {
  let refused = { urls: /^$/, answer: '' };
  const carry = async (asked: IncomingMessage, response: ServerResponse): Promise<void> => {
    const body = Buffer.concat(await asked.toArray());
    const path = asked.url!;
    if (refused.urls.test(path)) return void response.writeHead(403).end(refused.answer);
    if (path.includes('op=CREATE') && !path.includes('&data=true')) {
      const location = `http://${asked.headers.host}${path}&data=true`;
      return void response.writeHead(307, { location }).end();
    }
    const own = path.replace(/&(renameoptions|data)=\w+/, '');
    const first = path.includes('op=CREATE') ? Buffer.alloc(0) : body;
    let answer = await send(`http://127.0.0.1:${target}${own}`, asked, first);
    if (answer.statusCode === 307)
      answer = await send(answer.resume().headers.location!, asked, body);
    const { connection: _, ...headers } = answer.headers;
    answer.pipe(response.writeHead(answer.statusCode!, headers));
  };
  const server = createServer({ keepAliveTimeout: 0 }, (asked, response) => {
    carry(asked, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    /** Answers requests for these URLs with 403. */
    refuse: (urls: RegExp, answer: string): void => {
      refused = { urls, answer };
    },
    close: (): void => server.close().closeAllConnections(),
  };
}

async function send(url: string, asked: IncomingMessage, body: Buffer): Promise<IncomingMessage> {
  const { expect: _, host: _host, 'transfer-encoding': _coding, ...kept } = asked.headers;
  const headers = { ...kept, connection: 'close', 'content-length': body.length };
  const out = request(url, { method: asked.method!, headers, agent: false }).end(body);
  const [answer] = await once(out, 'response');
  out.on('error', () => undefined);
  return answer;
}
