import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../../system/e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../../system/e2e/system.ts';
import { registeredRoutes } from '../../system/reference/routes.ts';
import { scratchFolder } from '../../traces/scratch.ts';

/** Valid bodies by the last word of a route, so that a request gets as far as its object. */
const BODIES: Readonly<Record<string, object>> = {
  fork: { name: 'copy.ipynb' },
  forward: { step: 'open', port: 6006 },
  rename: { path: 'b.ipynb' },
  recover: { from: 'h1' },
  input: { offset: 0, data: 'eA==' },
  kernels: { name: 'venv-of-ann' },
  jobs: { command: ['true'], cwd: 'ann' },
  '{path}': { type: 'file', format: 'text', content: 'x', path: 'ann/moved' },
};
const OF_ANN = /^\/(files|(api|nbos)\/(kernels|sessions|terminals|contents|jobs))\/\{/;

testWithPart(
  test,
  missingKernel,
  "no route refuses another user's request with a 5xx",
  async () => {
    // The terminal is a login shell, and must not run the developer's profile.
    process.env['HOME'] = scratchFolder();
    const site = ['--hosts', '1', '--trust-users', '--workspace', scratchFolder()];
    const system = await System.up([...site, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
    const ask = async (token: string, method: string, path: string, json: object) => {
      const body = method === 'GET' ? null : JSON.stringify(json);
      const headers = { authorization: `token ${token}` };
      return fetch(system.url + path, { method, headers, body, redirect: 'manual' });
    };
    const make = async (token: string, path: string, json: object) => {
      const answer = await ask(token, 'POST', path, json);
      assert.ok(answer.ok, path);
      return JSON.parse(await answer.text());
    };
    try {
      const ann = (await make(system.token, '/nbos/tokens', { name: 'ann' })).token;
      const bob = (await make(system.token, '/nbos/tokens', { name: 'bob' })).token;
      const { path } = await make(ann, '/api/contents/ann', { type: 'notebook' });
      const session = await make(ann, '/api/sessions', { path, type: 'notebook' });
      const objects: Record<string, string> = {
        kernels: session.kernel.id,
        sessions: session.id,
        jobs: (
          await make(ann, '/nbos/jobs', { command: ['sleep', '600'], cwd: 'ann', stdin: true })
        ).id,
        terminals: (await make(ann, '/api/terminals', {})).name,
        contents: path,
        files: path,
      };
      // Requests that may destroy or make an object come last.
      const isLate = (route: string) => Number(/^DELETE|cancel$|terminals$/.test(route));
      const routes = [...registeredRoutes().keys()].sort(
        (a, b) => isLate(a) - isLate(b) || a.localeCompare(b),
      );
      const wrong: string[] = [];
      // An administrator sees Ann's objects, and is refused only by checks further in.
      for (const token of [bob, system.token])
        for (const route of routes) {
          const [method, pattern] = route.split(' ') as [string, string];
          const isAnns = OF_ANN.test(pattern);
          if (token !== bob && !isAnns) continue;
          const url = pattern.replaceAll(
            /(?<=(\w*)\/)\{\w+\}/g,
            (_, kind) => objects[kind] ?? 'ann',
          );
          const { status, body } = await ask(
            token,
            method,
            url,
            BODIES[pattern.split('/').at(-1)!] ?? {},
          );
          await body?.cancel();
          const lacksLab = status === 503 && /^\/(lab|doc)/.test(url);
          const isRight =
            token === bob && isAnns ? [403, 404].includes(status) : status < 500 || lacksLab;
          if (!isRight) wrong.push(`${token === bob ? 'bob' : 'admin'}: ${route}: ${status}`);
        }
      assert.equal(wrong, []);
    } finally {
      assert.equal(await system.stop(), []);
    }
  },
);

test.run();
