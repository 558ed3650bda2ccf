import { once } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import { type Answer, type Served, served } from '../../live/gateway/server/http-server.ts';

/** Notebooks of the same path, opened by different people. */
const test = suite("other people's kernels");
const PLANS = { path: 'plans.ipynb', name: 'plans', type: 'notebook' };
let http: Served;
let ann: Asking;
let bob: Asking;
let admin: Asking;

type Asking = (method: string, path: string, json?: unknown) => Promise<Answer>;

function asking(token: string): Asking {
  const headers = { authorization: `token ${token}` };
  return (method, path, json) =>
    http.ask(`/api/${path}`, { method, headers, ...(json ? { json } : {}) });
}

test.before.each(async () => {
  http = await served();
  ann = asking((await http.users.add('ann', false)).token);
  bob = asking((await http.users.add('bob', false)).token);
  admin = asking(http.token);
});
test.after.each(() => http.stop());

async function opened(who: Asking, body: object = PLANS) {
  const answer = await who('POST', 'sessions', body);
  assert.is(answer.status, 201);
  return answer.json();
}

test('whoever opens a notebook of the same path has a kernel of their own', async () => {
  const hers = await opened(ann);
  const his = await opened(bob);
  const theirs = await opened(admin);
  assert.is(new Set([hers, his, theirs].map(({ kernel }) => kernel.id)).size, 3);
  // JupyterLab looks for the path in this list before it makes a session.
  for (const [who, session] of [
    [ann, hers],
    [bob, his],
    [admin, theirs],
  ] as const) {
    const listed = await (await who('GET', 'sessions')).json();
    assert.equal(
      listed.map(({ id }: { id: string }) => id),
      [session.id],
    );
  }
  assert.is((await opened(ann)).id, hers.id);
});

test("nobody shows, changes, takes or ends another's session", async () => {
  const { id, kernel } = await opened(ann);
  const his = await opened(bob);
  for (const who of [bob, admin]) {
    assert.is((await who('GET', `sessions/${id}`)).status, 404);
    assert.is((await who('PATCH', `sessions/${id}`, { path: 'x' })).status, 404);
    assert.is((await who('DELETE', `sessions/${id}`)).status, 404);
    const console = { path: 'console', type: 'console', kernel: { id: kernel.id } };
    assert.is((await who('POST', 'sessions', console)).status, 501);
  }
  const taking = { kernel: { id: kernel.id } };
  assert.is((await bob('PATCH', `sessions/${his.id}`, taking)).status, 400);
  assert.is((await (await ann('GET', `sessions/${id}`)).json()).kernel.id, kernel.id);
});

test("a WebSocket reaches one's own kernels only, whatever session it names", async () => {
  const { id, kernel } = await opened(ann);
  const { token } = await http.users.add('eve', false);
  const statusOf = async (path: string, session: string): Promise<number> => {
    const address = `${http.server.url.replace('http', 'ws')}/api/kernels/${path}/channels`;
    const headers = { authorization: `token ${token}` };
    const socket = new WebSocket(`${address}?session_id=${session}`, { headers });
    socket.on('error', () => undefined);
    const [, response] = await once(socket, 'unexpected-response');
    response.resume();
    socket.terminate();
    return response.statusCode;
  };
  for (const path of [kernel.id, `${kernel.id}%00`, kernel.id.toUpperCase(), `x/../${kernel.id}`])
    assert.is(await statusOf(path, id), 404, path);
  assert.equal(http.service.of(kernel.id).clients.size, 0);
});

test('a kernel does not gather sessions without end', async () => {
  const { id, kernel } = await opened(ann);
  const made: string[] = [];
  for (let at = 0; at < 120; at++)
    made.push((await opened(ann, { ...PLANS, path: `${at}`, kernel })).id);
  const listed = await (await ann('GET', 'sessions')).json();
  assert.equal(
    listed.map((each: { id: string }) => each.id),
    [id, ...made.slice(-100)],
  );
});

test.run();
