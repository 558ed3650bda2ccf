import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { eventually } from '../../protocol/wire/eventually.ts';
import { type Served, served } from './http-server.ts';

let http: Served;
test.before.each(async () => {
  http = await served();
});
test.after.each(() => http.stop());

const NOTEBOOK = { path: 'a.ipynb', name: 'a', type: 'notebook', kernel: { name: 'python3' } };

async function post(json: unknown, status = 201) {
  const answer = await http.ask('/api/sessions', { method: 'POST', json });
  assert.is(answer.status, status);
  return answer.json();
}
const all = async () => (await http.ask('/api/sessions')).json();

test('POST /api/sessions creates one session per path, also for concurrent requests', async () => {
  http.service.createMs = 30;
  const [one, two] = await Promise.all([post(NOTEBOOK), post(NOTEBOOK)]);
  assert.equal(one, two);
  assert.equal(await post(NOTEBOOK), one);
  assert.is(http.service.kernels.size, 1);
  assert.equal(one.notebook, { path: 'a.ipynb', name: 'a' });
  assert.is(one.kernel.name, 'python3');
  assert.equal(await all(), [one]);
  assert.equal(await (await http.ask(`/api/sessions/${one.id}`)).json(), one);
});

test("a notebook's new session ends the unused one that it had with another kernelspec", async () => {
  const old = await post(NOTEBOOK);
  http.service.of(old.kernel.id).model.name = 'other';
  const { id } = await post({ ...NOTEBOOK, path: 'placeholder' });
  await http.ask(`/api/sessions/${id}`, { method: 'PATCH', json: { path: NOTEBOOK.path } });
  assert.equal(
    (await all()).map((each: { id: string }) => each.id),
    [id],
  );
  assert.ok(http.service.kernels.has(old.kernel.id), 'the variables stay');
});

test("a notebook's new session shares the kernel that another tab uses for it", async () => {
  const { kernel } = await post(NOTEBOOK);
  const asked = () => post({ ...NOTEBOOK, path: crypto.randomUUID(), name: NOTEBOOK.path });
  http.service.of(kernel.id).clients.add({ close() {} } as never);
  assert.is((await asked()).kernel.id, kernel.id);
  http.service.of(kernel.id).clients.clear();
  assert.is.not((await asked()).kernel.id, kernel.id);
});

test('a kernel start is aborted when all clients that wait for it disconnect', async () => {
  http.service.createMs = 300;
  const leave = [new AbortController(), new AbortController()];
  const [one, two] = leave.map(({ signal }) =>
    http.ask('/api/sessions', { method: 'POST', json: NOTEBOOK, signal }).catch(() => 'left'),
  );
  await eventually(() => http.service.signals.length === 1);
  const [signal] = http.service.signals;
  leave[0]!.abort();
  assert.is(await one, 'left');
  await new Promise((resolve) => setTimeout(resolve, 50));
  assert.not.ok(signal!.aborted, 'another client waits');
  leave[1]!.abort();
  assert.is(await two, 'left');
  await eventually(() => signal!.aborted);
  const direct = new AbortController();
  const options = { method: 'POST', json: {}, signal: direct.signal };
  const asked = http.ask('/api/kernels', options).catch(() => 'left');
  await eventually(() => http.service.signals.length === 2);
  direct.abort();
  assert.is(await asked, 'left');
  await eventually(() => http.service.signals[1]!.aborted);
});

test('a completed POST /api/sessions does not abort the start of its kernel', async () => {
  await post(NOTEBOOK);
  assert.not.ok(http.service.signals[0]!.aborted);
});

test('a session is stored with its kernel, and deleting the session deletes the kernel', async () => {
  const session = await post({ ...NOTEBOOK, kernel: undefined });
  const kernel = session.kernel.id;
  assert.equal(http.service.sessionOf(kernel), {
    path: 'a.ipynb',
    name: 'a',
    type: 'notebook',
    id: session.id,
  });
  assert.is((await http.ask(`/api/sessions/${session.id}`, { method: 'DELETE' })).status, 204);
  assert.is(http.service.kernels.size, 0);
  assert.is((await http.ask(`/api/sessions/${session.id}`)).status, 404);
});

test('DELETE of a session answers 410 if its kernel disappears meanwhile', async () => {
  const session = await post(NOTEBOOK);
  const remove = http.service.remove.bind(http.service);
  http.service.remove = async (kernel) => {
    await remove(kernel);
    await remove(kernel);
  };
  assert.is((await http.ask(`/api/sessions/${session.id}`, { method: 'DELETE' })).status, 410);
});

test('a console on the kernel of a notebook leaves its session alone', async () => {
  const notebook = await post(NOTEBOOK);
  const console = await post({
    path: 'console-1',
    name: 'Console 1',
    type: 'console',
    kernel: { id: notebook.kernel.id },
  });
  assert.is.not(console.id, notebook.id);
  assert.is(console.kernel.id, notebook.kernel.id);
  assert.not.ok('notebook' in console);
  assert.is((await all()).length, 2);
  assert.equal(await post({ ...NOTEBOOK, path: 'console-1', type: 'console' }), console);
  assert.is((await http.ask(`/api/sessions/${console.id}`)).status, 200);
  assert.is((await http.ask(`/api/sessions/${notebook.id}`)).status, 200);
});

test("a kernel that JupyterLab starts under a random path gets the notebook's own", async () => {
  const random = crypto.randomUUID();
  for (const [path, name, type, expected] of [
    [`ann/${random}`, 'my run.ipynb', 'notebook', 'ann/my run.ipynb'],
    [random, 'a.ipynb', 'notebook', 'a.ipynb'],
    [`bob/${random}`, '../a.ipynb', 'notebook', `bob/${random}`],
    [`cid/${random}`, 'a.py', 'console', `cid/${random}`],
    ['ann/b.ipynb', 'c.ipynb', 'notebook', 'ann/b.ipynb'],
  ]) {
    const session = await post({ ...NOTEBOOK, path, name, type });
    assert.is(session.path, path, 'JupyterLab shuts a session with another path down');
    assert.is(http.service.sessionOf(session.kernel.id).path, expected);
  }
});

test("a new notebook does not get the name of a deleted one's session", async () => {
  await post({ ...NOTEBOOK, path: 'Untitled.ipynb' });
  const made = await http.ask('/api/contents', { method: 'POST', json: { type: 'notebook' } });
  assert.is((await made.json()).path, 'Untitled1.ipynb');
});

test('a renamed notebook keeps its session', async () => {
  const { id, kernel } = await post(NOTEBOOK);
  const answer = await http.ask(`/api/sessions/${id}`, {
    method: 'PATCH',
    json: { path: 'b.ipynb', name: 'b' },
  });
  assert.is(answer.status, 200);
  assert.is((await answer.json()).path, 'b.ipynb');
  assert.is(http.service.sessionOf(kernel.id).path, 'b.ipynb');
  assert.is((await all())[0].id, id);
});

test('a session can change its kernel; the old one ends', async () => {
  const { id, kernel } = await post(NOTEBOOK);
  const patch = async (json: unknown) => {
    const answer = await http.ask(`/api/sessions/${id}`, { method: 'PATCH', json });
    return { status: answer.status, body: await answer.json() };
  };
  const renewed = await patch({ kernel: { name: 'python3' } });
  assert.is(renewed.status, 200);
  assert.is.not(renewed.body.kernel.id, kernel.id);
  assert.equal([...http.service.kernels.keys()], [renewed.body.kernel.id]);
  const other = await (await http.ask('/api/kernels', { method: 'POST' })).json();
  const moved = await patch({ kernel: { id: other.id } });
  assert.is(moved.body.kernel.id, other.id);
  assert.equal([...http.service.kernels.keys()], [other.id]);
  assert.is((await all())[0].id, id);
  assert.is((await patch({ kernel: { id: 'nope' } })).status, 400);
});

test('kernels that are not there answer 501, as in Jupyter', async () => {
  const unknown = await post({ ...NOTEBOOK, kernel: { name: 'fortran' } }, 501);
  assert.is(unknown.short_message, 'fortran not found');
  const gone = await post({ ...NOTEBOOK, kernel: { id: 'nope' } }, 501);
  assert.is(gone.message, 'Kernel does not exist: nope');
});

test('POST /api/sessions accepts the legacy notebook.path field', async () => {
  const session = await post({ notebook: { path: 'old.ipynb' }, kernel: { name: 'python3' } });
  assert.is(session.path, 'old.ipynb');
  assert.is(session.type, 'notebook');
});

test('each user gets their own session for the same path', async () => {
  const { token } = await http.users.add('ada', false);
  const mine = await post(NOTEBOOK);
  const headers = { authorization: `token ${token}` };
  const answer = await http.ask('/api/sessions', { method: 'POST', json: NOTEBOOK, headers });
  const hers = await answer.json();
  assert.is.not(hers.id, mine.id);
  assert.is((await http.ask(`/api/sessions/${mine.id}`, { headers })).status, 404);
});

test.run();
