import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { pageAfterLogin } from '../../../../live/gateway/http/lab-paths.ts';
import { parseNbgitpullerLink } from '../../../../live/gateway/server/lab/nbgitpuller.ts';
import { ServedJupyterLab } from '../../../../live/gateway/server/lab/served-jupyterlab.ts';
import type { StoredClusterSettings } from '../../../../live/site/cluster-file.ts';
import { jupyterLabSearchPaths } from '../../../../live/site/jupyterlab-paths.ts';
import { served } from './http-server.ts';

const top = mkdtempSync(join(tmpdir(), 'nbos-extensions-'));
test.after(() => rmSync(top, { recursive: true }));

function put(environment: string, file: string, content: string | object): void {
  const path = join(top, environment, 'share/jupyter', file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
}

function extension(environment: string, name: string, more = {}): void {
  const jupyterlab = { _build: { load: 'entry.js' }, ...more };
  put(environment, `labextensions/${name}/package.json`, { version: '1.0.0', jupyterlab });
  put(environment, `labextensions/${name}/entry.js`, environment);
}

const SITE = {
  python: join(top, 'kernels/bin/python'),
  jupyterlab: join(top, 'lab'),
  workspace: top,
} as StoredClusterSettings;

test("the kernels' extensions come first, and those that cannot work are skipped aloud", async () => {
  put('lab', 'lab/static/index.html', '/main.1.js');
  put('lab', 'lab/static/package.json', { jupyterlab: { version: '4.6.6' } });
  for (const name of ['@some/charts', 'maps']) extension('lab', name);
  extension('kernels', '@some/charts');
  extension('kernels', 'maps', { _build: undefined });
  extension('kernels', 'git', { discovery: { server: {} }, disabledExtensions: ['maps'] });
  extension('kernels', 'empty', { _build: { load: 'gone.js' } });
  const warnings: string[] = [];
  const lab = new ServedJupyterLab(
    jupyterLabSearchPaths(SITE),
    top,
    pino({}, { write: (line) => void warnings.push(line) }),
  );
  const http = await served({ lab });
  try {
    const source = async (name: string) =>
      (await http.ask(`/lab/extensions/${name}/entry.js`)).text();
    assert.equal([await source('@some/charts'), await source('maps')], ['kernels', 'lab']);
    assert.equal(
      (await lab.installation()).extensions.map(({ name }) => name),
      ['@some/charts', 'maps'],
    );
    assert.match(warnings.join(), /empty is skipped.*git is skipped.*maps is skipped/s);
  } finally {
    await http.stop();
  }
});

test('a Python that users can write brings no extensions', () => {
  assert.equal(
    jupyterLabSearchPaths({ ...SITE, docker: {} } as StoredClusterSettings).extensions,
    [],
  );
});

test('a course link names a repository and a visible folder of the user', () => {
  const repo = 'https://example.org/ml.git';
  const course = { repo, branch: '', folder: 'ml', opened: 'ml/1.ipynb' };
  assert.equal(parseNbgitpullerLink({ repo, urlpath: 'lab/tree/ml/1.ipynb?autodecode' }), course);
  assert.equal(parseNbgitpullerLink({ repo, subPath: '1.ipynb' }), course);
  assert.is(parseNbgitpullerLink({ repo, urlpath: '//example.org' }).opened, 'ml/');
  const wrong = {
    repo: [
      '',
      'ext::sh',
      '--upload-pack=x',
      'https://example.org@example.net/a',
      'https://example.org/.ssh',
      'https://example.org/bin.git',
    ],
    targetPath: ['.', '../bob', '/tmp/a', 'a/.git', 'bin', 'bin/', 'go/bin'],
    branch: ['-x'],
    urlpath: ['tree/../../logout'],
  };
  for (const [name, values] of Object.entries(wrong))
    for (const value of values)
      assert.throws(() => parseNbgitpullerLink({ repo, [name]: value }), /This link has/);
});

test("JupyterHub's links lead to the visitor's own file", async () => {
  const lab = new ServedJupyterLab(jupyterLabSearchPaths(SITE), top, pino({ level: 'silent' }));
  const http = await served({ lab });
  try {
    const { token } = (await (
      await http.ask('/nbos/tokens', { method: 'POST', json: { name: 'ann' } })
    ).json()) as { token: string };
    const options = { redirect: 'manual', headers: { authorization: `token ${token}` } } as const;
    for (const [link, page] of [
      ['lab/tree/ml/week%201%23.ipynb?autodecode', '/lab/tree/ann/ml/week%201%23.ipynb'],
      ['notebooks/a.ipynb', '/lab/tree/ann/a.ipynb'],
      ['', '/lab'],
      ['lab', '/lab'],
      ['proxy/6006/', '/proxy/6006/'],
      ['tree/..%2Fbob', null],
      ['/example.org', null],
      ['rstudio', null],
    ] as const) {
      const answer = await http.ask(`/hub/user-redirect/${link}`, options);
      assert.is(answer.headers.get('location'), page, link);
    }
    assert.is(pageAfterLogin('/hub/user-redirect/tree/a?token=b'), '/hub/user-redirect/tree/a');
  } finally {
    await http.stop();
  }
});

test('a login leads only to pages of the gateway, and without a token', () => {
  assert.is(pageAfterLogin('/git-pull?repo=a&token=b'), '/git-pull?repo=a');
  assert.is(pageAfterLogin('/?at=5&token=b&notebook=a&x=1'), '/?at=5&notebook=a');
  assert.is(pageAfterLogin('//example.org/lab'), '/lab');
  assert.is(pageAfterLogin('/nbos/apps/ticket?path=/proxy/6006/x'), '/proxy/6006/');
  for (const path of ['', '//example.org', '/nbos/apps/ticket?path=//example.org'])
    assert.is(pageAfterLogin(path), '');
});

test.run();
