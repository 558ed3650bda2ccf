import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../core/errors.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

const TRAITS = `
  container: 'session', commit: 'execution', replicated: false, stateRead: 'never',
  stateWrite: 'none', deviceLoad: 'each', migrates: false, dynamicRequests: true,
  billing: 'committed',`;
const GOOD = `export default { name: 'mine', summary: 'Mine.', defaults: {}, ${TRAITS} };`;
const RESERVED = GOOD.replace("commit: 'execution'", "commit: 'placement'")
  .replace('dynamicRequests: true', 'dynamicRequests: false')
  .replace("'committed'", "'reserved'");

async function fault(act: () => unknown): Promise<string> {
  try {
    await act();
  } catch (error) {
    if (error instanceof NbosError) return `${error.code} ${error.message} ${error.hint}`;
    throw error;
  }
  return 'no error';
}

async function withFiles(
  files: Record<string, string>,
  act: (dir: string) => Promise<void>,
): Promise<void> {
  const dir = mkdtempSync(join(tmpdir(), 'nbos-policy-'));
  try {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      writeFileSync(join(dir, name), text);
    }
    await act(dir);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

test('resolvePolicy finds a built-in policy by name, and suggests one for a misspelt name', async () => {
  const { policy, hash, file } = await resolvePolicy('notebookos');
  assert.is(policy, POLICIES['notebookos']);
  assert.equal([hash, file], ['', undefined]);
  assert.is(
    await fault(() => resolvePolicy('notebooks')),
    'policy-unknown no policy is named "notebooks" Did you mean notebookos?',
  );
  assert.match(await fault(() => resolvePolicy('toString')), 'policy-unknown');
});

test('resolvePolicy loads TypeScript and JavaScript files, as ES modules or CommonJS', async () => {
  const typed = GOOD.replace('export default', 'const mine: { name: string } =').concat(
    '\nexport default mine;',
  );
  const files = {
    'a/mine.ts': typed,
    'b/mine.js': GOOD,
    'b/package.json': '{"type":"module"}',
    'c/mine.js': GOOD.replace('export default', 'module.exports ='),
    'd/mine.mjs': GOOD,
  };
  await withFiles(files, async (dir) => {
    for (const file of ['a/mine.ts', 'b/mine.js', 'c/mine.js', 'd/mine.mjs']) {
      const found = await resolvePolicy(join(dir, file));
      assert.is(found.policy.name, 'mine', file);
      assert.is(found.file, join(dir, file));
      assert.match(found.hash, /^[0-9a-f]{64}$/);
    }
  });
});

test('a policy file may use all of TypeScript, in any kind of folder', async () => {
  const main = `
    import { Policy } from 'notebookos/policy';
    import { one } from './one';
    import { two } from './two.js';
    import three from './three.json';
    import four from 'four';
    enum Word { Five = 'five' }
    class Box { constructor(readonly word: string) {} }
    const six = new Box(require('node:path').basename('/six')).word;
    const words = [one, two, three, four, Word.Five, six];
    ${GOOD.replace(`'Mine.'`, `words.join(' ')`).replace(/;$/, ' satisfies Policy;')}`;
  for (const folder of ['plain', 'node_modules/shipped'])
    for (const type of [undefined, 'module', 'commonjs']) {
      const files = {
        [`${folder}/package.json`]: JSON.stringify({ type }),
        [`${folder}/mine.ts`]: main,
        [`${folder}/one.ts`]: `export const one: string = 'one';`,
        [`${folder}/two.ts`]: `export const two: string = 'two';`,
        [`${folder}/three.json`]: '"three"',
        'node_modules/four/index.js': `module.exports = 'four';`,
      };
      await withFiles(files, async (dir) => {
        const { policy } = await resolvePolicy(join(dir, folder, 'mine.ts'));
        assert.is(policy.summary, 'one two three four five six', `${folder}, ${type}`);
      });
    }
});

test('an exception while a file loads has only lines of the file that led to it', async () => {
  const text = 'function fail() { throw new Error("boom"); }\nfail();\n';
  const files = {
    'mine.ts': `${text}export default {};`,
    'mine.cjs': `${text}module.exports = {};`,
    'node_modules/shipped/mine.ts': `${text}export default {};`,
  };
  await withFiles(files, async (dir) => {
    for (const file of Object.keys(files).map((name) => join(dir, name)))
      assert.is(
        await fault(() => resolvePolicy(file)),
        `policy-invalid ${file}:1:25: it cannot be loaded: boom (called from ${file}:2:1) `,
      );
  });
});

test('the hash of a policy file changes when a file that it imports changes', async () => {
  const files = {
    'mine.ts': `import { sentence } from './words.ts';\n${GOOD.replace(`'Mine.'`, 'sentence')}`,
    'words.ts': `export const sentence = 'One.';`,
    'package.json': '{"type":"module"}',
  };
  await withFiles(files, async (dir) => {
    const before = await resolvePolicy(join(dir, 'mine.ts'));
    assert.is(before.policy.summary, 'One.');
    assert.is((await resolvePolicy(join(dir, 'mine.ts'))).hash, before.hash);
    writeFileSync(join(dir, 'words.ts'), `export const sentence = 'Two.';`);
    assert.is.not((await resolvePolicy(join(dir, 'mine.ts'))).hash, before.hash);
  });
});

test('resolvePolicy points a file in another language to nbos step, and shows build errors', async () => {
  const folder = scratchFolder();
  const errorOf = (path: string) => resolvePolicy(path).catch((error) => error);
  assert.match((await errorOf(put(join(folder, 'srtf.py'), 'import json'))).hint, 'nbos step');
  // esbuild gives this error no line number.
  assert.match((await errorOf(folder)).message, /cannot be loaded: .*Could not resolve/);
});

test('resolvePolicy refuses an invalid policy file, naming the file and the member', async () => {
  const cases: [text: string, expected: RegExp][] = [
    ['export const x = 1;', /policy-invalid .*mine\.ts: name: expected a name, found nothing/],
    ['export default 7;', /policy-invalid .*its default export is not a policy/],
    ['export default {', /policy-invalid .*it cannot be loaded: .*mine\.ts:1:\d+/],
    ['throw new Error("boom");', /policy-invalid .*mine\.ts:1:\d+: it cannot be loaded: boom $/],
    ['throw undefined;', /policy-invalid .*mine\.ts: it cannot be loaded: undefined/],
    ['import "./absent.ts";', /policy-invalid .*it cannot be loaded/],
    [GOOD.replace("'mine'", "'My Policy'"), /name: expected lower-case words joined by hyphens/],
    [GOOD.replace("'mine'", "'lcp'"), /"lcp" is a built-in policy/],
    [GOOD.replace("'each'", "'twice'"), /deviceLoad: expected one of once, each/],
    [GOOD.replace('migrates: false,', ''), /migrates: expected true or false, found nothing/],
    [GOOD.replace('billing:', 'oder: 1, billing:'), /unknown member "oder" Did you mean order\?/],
    [
      GOOD.replace('defaults: {}', 'defaults: { hots: 1 }'),
      /defaults: unknown option "hots" Did you mean hosts\?/,
    ],
    [
      GOOD.replace('defaults: {}', 'defaults: { replicas: 2 }'),
      /defaults: replicas: expected 1, 3 or 5/,
    ],
    [GOOD.replace('billing:', 'order: 1, billing:'), /order: expected a function/],
    [
      RESERVED.replace('migrates: false', 'migrates: true'),
      /migrates: true cannot work in a policy of the shape 'reserved-kernel'.*expected false/,
    ],
    [GOOD.replace('billing:', 'everyMs: 5, billing:'), /everyMs and onTimer/],
    [GOOD.replace('billing:', 'suspends: true, billing:'), /suspends: only onTimer and onArrival/],
    [
      GOOD.replace('defaults: {}', "defaults: { queueOrder: 'policy' }"),
      /needs the function `order`/,
    ],
  ];
  for (const [text, expected] of cases)
    await withFiles({ 'mine.ts': text, 'package.json': '{"type":"module"}' }, async (dir) =>
      assert.match(await fault(() => resolvePolicy(join(dir, 'mine.ts'))), expected),
    );
  assert.match(await fault(() => resolvePolicy('./nowhere.ts')), 'file-not-found ./nowhere.ts');
});

test('a configuration layers defaults, policy, file and settings, and is checked as a whole', async () => {
  const { policy } = await resolvePolicy('notebookos');
  assert.is(buildRunConfig(policy).replicas, 3);
  assert.is(buildRunConfig(policy, { replicas: 5 }, { hosts: 9 }).replicas, 5);
  assert.is(buildRunConfig(policy, { hosts: 9 }, { hosts: 8 }).hosts, 8);
  assert.match(
    await fault(() => buildRunConfig(policy, { placement: 'randon' })),
    'policy-unknown no placement is named "randon" Did you mean random?',
  );
  const { policy: plain } = await resolvePolicy('reservation');
  assert.match(await fault(() => buildRunConfig(plain, { replicas: 3 })), 'does not replicate');
});

test('an exception in an inherited function has its line, its callers and a cause', async () => {
  const builtIn = fileURLToPath(new URL('../../core/policies/index.js', import.meta.url));
  const text = `import { POLICIES } from '${builtIn}';
    const inherited = () => POLICIES.ahead.hosts();
    export default { ...POLICIES.ahead, name: 'mine', hosts: () => inherited() };`;
  await withFiles({ 'copy (1)/mine.ts': text }, async (dir) => {
    const { policy } = await resolvePolicy(join(dir, 'copy (1)/mine.ts'));
    const { hosts, onTimer } = policy as unknown as Record<'hosts' | 'onTimer', () => void>;
    const wrapped = await fault(hosts);
    assert.match(wrapped, `policy-failed ${dir}/copy (1)/mine.ts:2:`);
    assert.match(wrapped, /built-in code at \S+ahead\.js[:\d]+; called from [^;]+mine\.ts:3:\d+\)/);
    assert.match(await fault(onTimer), /mine\.ts: onTimer\(\) threw .* at \S+ahead\.js[:\d]+\)/);
    assert.throws(hosts, (error: Error) => error.cause instanceof TypeError);
  });
});

test('kernels have one replica on a small cluster, unless more are asked for', async () => {
  const { policy } = await resolvePolicy('notebookos');
  const clusters = [{ hosts: 1 }, { hosts: 2 }, { hosts: 3 }, { hosts: 1, replicas: 3 }];
  assert.equal(
    clusters.map((cluster) => buildRunConfig(policy, cluster).replicas),
    [1, 1, 3, 3],
  );
});

test.run();
