import { once } from 'node:events';
import { WebSocket } from 'ws';

/**
 * A cell that serves a web app on `port`. It echoes at /socket and for a POST, and otherwise shows
 * the request. The query sets headers of the response.
 */
export const webApp = (port: number, name = 'app'): string => `
import subprocess, sys
server = subprocess.Popen([sys.executable, '-uc', ${JSON.stringify(`
from tornado import ioloop, web, websocket
class Socket(websocket.WebSocketHandler):
    def on_message(self, message):
        self.write_message(message)
class Page(web.RequestHandler):
    def get(self):
        for name in self.request.arguments:
            self.set_header(name, self.get_argument(name))
        self.write('// ${name} at %s %r' % (self.request.uri, dict(self.request.headers)))
    def post(self):
        self.write(self.request.body)
web.Application([('/socket', Socket), ('.*', Page)]).listen(${port}, '127.0.0.1')
print('listening')
ioloop.IOLoop.current().start()`)}], stdout=subprocess.PIPE, text=True)
print(server.stdout.readline())`;

/** Opens the app's WebSocket, and checks that a large message comes back. */
export async function echoingSocket(
  app: string,
  headers: Record<string, string>,
): Promise<WebSocket> {
  const socket = new WebSocket(`${app.replace('http', 'ws')}socket`, { headers });
  await once(socket, 'open');
  const sent = 'é'.repeat(300_000);
  socket.send(sent);
  if (String(await once(socket, 'message').then(([data]) => data)) === sent) return socket;
  throw new Error('another message came back');
}
