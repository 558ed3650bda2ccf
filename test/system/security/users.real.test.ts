// time-limit: 400 s
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  missingEngines,
  startEngines,
  type TestEngines,
} from '../../live/agent/container/engines.ts';
import { giveToKernels } from '../../live/agent/container/kernel-user.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import { System } from '../e2e/system.ts';

/** Ann and Bob on one system; Ann's kernel means harm. */
const test = suite('two users');
const CELL = { limitMs: 60_000 };
const PLANS = { path: 'plans.ipynb', name: 'plans', type: 'notebook' };
const folder = mkdtempSync(join(tmpdir(), 'nbos-attack-'));
const files = join(folder, 'files');
const outside = join(folder, 'outside');
let engines: TestEngines | undefined;

test.before(() => {
  for (const each of [files, outside]) mkdirSync(each);
  writeFileSync(join(outside, 'secret'), 'of somebody else');
  giveToKernels(files);
  // What the gateway's user may do there, links of a kernel must not bring about.
  giveToKernels(outside);
});
test.after(() => {
  assert.equal(engines?.stop() ?? [], []);
  rmSync(folder, { recursive: true, force: true });
});

class Person {
  readonly #system: System;
  readonly #token: string;

  constructor(system: System, token: string) {
    this.#system = system;
    this.#token = token;
  }

  static async of(system: System, name: string): Promise<Person> {
    const { status, stdout, stderr } = await system.nbos(['token', 'add', name]);
    assert.is(status, 0, stderr);
    return new Person(system, stdout.trim());
  }

  async ask(method: string, path: string, body?: unknown) {
    const headers = { authorization: `token ${this.#token}` };
    const sent = body === undefined ? {} : { body: JSON.stringify(body) };
    const answer = await fetch(`${this.#system.url}/api/${path}`, { method, headers, ...sent });
    const text = await answer.text();
    return { status: answer.status, body: text === '' ? undefined : JSON.parse(text) };
  }

  /** Opens a notebook, as JupyterLab does. */
  async open(): Promise<{ id: string; client: NotebookClient }> {
    const { body, status } = await this.ask('POST', 'sessions', PLANS);
    assert.is(status, 201, JSON.stringify(body));
    return { id: body.kernel.id, client: await this.reach(body.kernel.id) };
  }

  reach(kernel: string): Promise<NotebookClient> {
    return NotebookClient.open(this.#system.url, this.#token, kernel);
  }
}

/** Each has a kernel, and nothing of the other's. */
async function keptApart(system: System, ann: Person, bob: Person): Promise<NotebookClient> {
  const [hers, his] = [await ann.open(), await bob.open()];
  const admin = new Person(system, system.token);
  const { body: listed } = await admin.ask('GET', 'sessions');
  assert.equal(listed, [], 'an administrator would be joined to a kernel of the same path');
  assert.is.not(hers.id, his.id);
  await hers.client.run("plans = 'of ann'", CELL);
  const { reply } = await his.client.run('plans', CELL);
  assert.is(reply['ename'], 'NameError');
  await assertRejects(bob.reach(hers.id));
  for (const path of [`kernels/${hers.id}`, `kernels/${hers.id}/restart`])
    assert.is((await bob.ask(path.endsWith('restart') ? 'POST' : 'GET', path)).status, 404);
  const where = 'import os; print(os.getcwd())';
  assert.is((await hers.client.run(where, CELL)).text, `${join(files, 'ann')}\n`);
  assert.is((await his.client.run(where, CELL)).text, `${join(files, 'bob')}\n`);
  return hers.client;
}

async function assertRejects(promise: Promise<unknown>): Promise<void> {
  const outcome = await promise.then(
    () => 'was let in',
    () => '',
  );
  assert.is(outcome, '');
}

/** In a thread of the kernel, so that it goes on between cells. */
const EXCHANGE = `
import os, threading
os.makedirs('d', exist_ok=True)
os.symlink(${JSON.stringify(outside)}, 'link')
def exchange():
    while os.path.exists('go-on'):
        os.rename('d', 'aside'); os.rename('link', 'd')
        os.rename('d', 'link'); os.rename('aside', 'd')
open('go-on', 'w').close()
threading.Thread(target=exchange).start()
`;
const ROUNDS = 100;

/** Her kernel exchanges a folder for a link while she has the gateway work in it. */
async function goesNowhere(ann: Person, kernel: NotebookClient): Promise<void> {
  const { reply, text } = await kernel.run(EXCHANGE, CELL);
  assert.is(reply['status'], 'ok', text);
  const file = { type: 'file', format: 'text', content: 'overwritten' };
  const statuses = new Set<number>();
  for (let round = 0; round < ROUNDS; round++) {
    const { body } = await ann.ask('GET', 'contents/ann/d/secret');
    assert.is.not(body.content, 'of somebody else');
    statuses.add((await ann.ask('PUT', 'contents/ann/d/new', file)).status);
    await ann.ask('PUT', 'contents/ann/d/secret', file);
    await ann.ask('PATCH', 'contents/ann/d/secret', { path: 'ann/taken' });
    await ann.ask('DELETE', 'contents/ann/d/secret');
  }
  await ann.ask('DELETE', 'contents/ann/go-on');
  assert.ok(statuses.has(404) && statuses.size > 1, `nothing was exchanged: ${[...statuses]}`);
  assert.equal(readdirSync(outside), ['secret']);
  assert.is(readFileSync(join(outside, 'secret'), 'utf8'), 'of somebody else');
}

function uidOf(pid: number): number {
  return Number(/^Uid:\t(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]);
}

testWithPart(
  test,
  missingEngines,
  'users cannot reach the kernels or files of others when kernels run in containers',
  async () => {
    engines = await startEngines(1);
    const place = ['--docker', engines.all[0]!.engine, '--workspace', files];
    const system = await System.up([...place, '--hosts', '1']);
    try {
      const { gateway } = await system.status();
      assert.is.not(uidOf(gateway.pid), 0, 'the gateway runs as root');
      const [ann, bob] = [await Person.of(system, 'ann'), await Person.of(system, 'bob')];
      await goesNowhere(ann, await keptApart(system, ann, bob));
    } finally {
      assert.equal(await system.stop(), [], 'processes left behind');
    }
  },
);

testWithPart(
  test,
  missingKernel,
  'without containers, nbos token add refuses a second user unless --trust-users is set',
  async () => {
    const place = ['--workspace', files, '--hosts', '1'];
    const alone = await System.up(place);
    const { status, stderr } = await alone.nbos(['token', 'add', 'ann']);
    assert.is(status, 1);
    assert.match(stderr, /^users-exposed: .*with them ann could read .*--docker.*--trust-users/);
    assert.equal(await alone.stop(), []);
    const trusting = await System.up([...place, '--trust-users']);
    try {
      const [ann, bob] = [await Person.of(trusting, 'ann'), await Person.of(trusting, 'bob')];
      await keptApart(trusting, ann, bob);
    } finally {
      assert.equal(await trusting.stop(), []);
    }
  },
);

test.run();
