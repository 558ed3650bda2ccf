// own-network
// time-limit: 600 s
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ContentsNotebook } from '../../../live/protocol/notebook/model.ts';
import { missingChromium } from '../../support/chromium.ts';
import { PROGRAM } from '../../support/program.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { choose, kernelIsIdle } from './lab-page.ts';
import { notebookOf, ServedSite, WAIT_MS } from './served-site.ts';

/** Each test goes on from the one before. */
const test = suite('a person and her agent in one notebook');
const LAB = join(PROJECT_ROOT, '.cache/jupyter');
const missing = existsSync(LAB) ? missingChromium : 'run .ci/install jupyter';
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missing, name, () => site.withPicture(name, body));

let site: ServedSite;
let ann: Page;
let path: string;

test.before(async () => {
  if (missing) return;
  site = await ServedSite.start(LAB, false);
  path = join(site.work, 'ann/a.ipynb');
  mkdirSync(join(site.work, 'ann'), { recursive: true });
  writeFileSync(path, notebookOf(['rows = [3, 4]; print(*range(12), sep="\\n")', 'note = ""']));
  ann = await site.signIn('ann', 'lab/tree/ann/a.ipynb');
  await kernelIsIdle(ann, WAIT_MS);
});
test.after(() => site?.stop());

async function agent(...words: string[]): Promise<void> {
  const state = join(site.work, '../state');
  const env = { NBOS_URL: site.url, NBOS_TOKEN: site.tokens['ann'], XDG_STATE_HOME: state };
  await promisify(execFile)(process.execPath, [PROGRAM, 'exec', path, ...words], { env });
}

const stored = (): ContentsNotebook => JSON.parse(readFileSync(path, 'utf8'));
const storedSources = (): string[] => stored().cells.map(({ source }) => [source].flat().join(''));
const editor = (text: string) => ann.locator('.jp-Cell .cm-content', { hasText: text });
const output = (text: string) => ann.locator('.jp-OutputArea-output', { hasText: text });
const isDirty = async () => (await ann.locator('.lm-TabBar-tab.jp-mod-dirty').count()) > 0;

function editFile(edit: (notebook: ContentsNotebook) => unknown): void {
  const notebook = stored();
  edit(notebook);
  writeFileSync(path, JSON.stringify(notebook));
}

async function save(): Promise<void> {
  const saved = ann.waitForResponse(
    (answer) =>
      answer.request().method() === 'PUT' && answer.url().includes('a.ipynb') && answer.ok(),
  );
  // JupyterLab ignores Ctrl+S until the last save has also made its checkpoint.
  const finished = ann.waitForResponse(
    (answer) => answer.request().method() === 'POST' && answer.url().includes('/checkpoints'),
  );
  await ann.keyboard.press('Control+s');
  await (await finished).finished();
  await saved;
  await site.system.until('it is saved', async () => !(await isDirty()));
  assert.is(await ann.getByRole('dialog').count(), 0);
}

check('cells and outputs of an agent appear while she types, and her cursor stays', async () => {
  await editor('note').click();
  await ann.keyboard.press('End');
  await ann.keyboard.press('ArrowLeft');
  const place = await editor('note').boundingBox();
  let typed = '';
  let isWorking = true;
  const working = (async () => {
    await agent('--cells', '1');
    await agent('--append', 'total = sum(rows); print("total", total)');
    await output('total 7').waitFor();
  })().finally(() => {
    isWorking = false;
  });
  for (let at = 0; isWorking; at++) {
    typed += at % 10;
    await ann.keyboard.type(typed.at(-1)!, { delay: 100 });
  }
  await working;
  await ann.keyboard.type('!');
  await output('11').waitFor({ state: 'attached' });
  assert.ok((await editor('note').boundingBox())!.y >= place!.y);
  await save();
  assert.equal(storedSources().slice(1), [
    `note = "${typed}!"`,
    'total = sum(rows); print("total", total)',
  ]);
  assert.is(stored().cells[0]!.execution_count, 1);
  assert.not.match(JSON.stringify(stored().metadata), 'nbos');
});

check(
  "scripts of an agent's figure run, and its undo removes the cell from a clean tab",
  async () => {
    const html = '<p id=drawn></p><script>drawn.textContent = "drawn " + 6 * 7</script>';
    await agent('--append', `display({'text/html': '${html}'}, raw=True)`);
    await output('drawn 42').waitFor();
    await agent('%undo');
    await editor('text/html').waitFor({ state: 'detached' });
    assert.not(await isDirty());
  },
);

check('edits of one cell by both give both versions, and her deletion holds', async () => {
  await ann.keyboard.type('mine');
  editFile(({ cells }) => {
    cells[1]!.source = 'note = "theirs"';
    cells.unshift({ cell_type: 'markdown', source: '# Title', metadata: {} });
  });
  await ann.getByText('Somebody else has edited the same cell').waitFor();
  await ann.getByRole('heading', { name: 'Title' }).waitFor();
  await ann.keyboard.type('?');
  await save();
  assert.match(storedSources().slice(2, 4).join(), /!mine\?",note = "theirs"$/);
  await editor('theirs').click();
  await choose(ann, 'Edit', 'Delete Cell');
  await agent('--append', 'print("after", total)');
  await output('after 7').waitFor();
  await save();
  assert.is(storedSources().length, 5);
  assert.not.match(storedSources().join(), 'theirs');
});

check('saving merges what reaches the file between its check and its request', async () => {
  await editor('note').click();
  await ann.keyboard.press('End');
  await ann.keyboard.type(' # late');
  let isFirst = true;
  await ann.route(/api\/contents\/ann\/a\.ipynb(\?|$)/, async (route) => {
    if (route.request().method() === 'PUT' && isFirst) {
      isFirst = false;
      editFile(({ cells }) =>
        cells.push(cells.shift()!, { ...cells[0]!, id: 'x', source: 'x = 1' }),
      );
    }
    await route.continue();
  });
  await save();
  await ann.unrouteAll();
  await ann.keyboard.type('r');
  await save();
  assert.equal(storedSources().slice(-2), ['# Title', 'x = 1']);
  assert.match(storedSources()[1]!, /# later$/);
});

check('a cell that an editor saves over can be put back', async () => {
  const earlier = readFileSync(path);
  await editor('x = 1').click();
  await ann.keyboard.press('Escape');
  for (const key of ['b', 'Enter']) await ann.keyboard.press(key);
  await ann.keyboard.type('precious = 1');
  await save();
  writeFileSync(path, earlier);
  await editor('precious').waitFor({ state: 'detached' });
  await ann.getByRole('button', { name: 'Put back' }).click();
  await editor('precious').click();
  await save();
  assert.is(storedSources().at(-1), 'precious = 1');
});

check('cursor and cell stay on the screen when outputs appear above them', async () => {
  const sources = Array.from(
    { length: 30 },
    (_, at) => `print(*range(${at}, ${at + 9}), sep="\\n")`,
  );
  writeFileSync(path, notebookOf([...sources, 'last = 1']));
  await editor('range(0, 9)').waitFor();
  await editor('range(0, 9)').click();
  await ann.keyboard.press('Escape');
  for (const _ of sources) await ann.keyboard.press('ArrowDown');
  await editor('last = 1').click();
  const top = async () => (await editor('last = 1').boundingBox())!.y;
  const before = await top();
  await agent('--cells', '20-30');
  await output('37').waitFor({ state: 'attached' });
  await site.system.until(
    'it is in place',
    async () => Math.abs((await top()) - before) < 5,
    10_000,
  );
  await ann.keyboard.type('0');
  await save();
  assert.is(storedSources().at(-1), 'last = 10');
});

check('damage to the file brings the dialog of JupyterLab, and Overwrite repairs it', async () => {
  const sources = storedSources();
  writeFileSync(path, '<<<<<<< HEAD');
  await ann.keyboard.press('Control+s');
  await ann.getByRole('button', { name: 'Overwrite' }).click();
  await site.system.until('it is saved', async () => readFileSync(path, 'utf8').endsWith('}\n'));
  assert.equal(storedSources(), sources);
});

check('saving brings no dialog after a rename and an append', async () => {
  await ann.locator('.jp-DirListing-item', { hasText: 'a.ipynb' }).click();
  await ann.keyboard.press('F2');
  await ann.keyboard.type('data');
  await ann.keyboard.press('Enter');
  path = join(site.work, 'ann/data.ipynb');
  await site.system.until('it is renamed', async () => existsSync(path));
  await agent('--append', 'print("renamed", 1)');
  await editor('last = 10').click();
  await output('renamed 1').waitFor({ state: 'attached' });
  await ann.keyboard.press('End');
  await ann.keyboard.type('0');
  await save();
  assert.is(storedSources().at(-2), 'last = 100');
});

test.run();
