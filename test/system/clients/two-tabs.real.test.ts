// own-network
// time-limit: 600 s
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ContentsNotebook } from '../../../live/protocol/notebook/model.ts';
import { missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { choose, kernelIsIdle } from './lab-page.ts';
import { notebookOf, ServedSite, WAIT_MS } from './served-site.ts';

const test = suite('one notebook in two tabs');
const LAB = join(PROJECT_ROOT, '.cache/jupyter');
const missing = existsSync(LAB) ? missingChromium : 'run .ci/install jupyter';
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missing, name, () => site.withPicture(name, body));

let site: ServedSite;
let a: Page;
let b: Page;
let path: string;

test.before(async () => {
  if (missing) return;
  site = await ServedSite.start(LAB, false);
  path = join(site.work, 'ann/a.ipynb');
  mkdirSync(join(site.work, 'ann'), { recursive: true });
  writeFileSync(path, notebookOf(['total=0', 'lr=0.1', '']));
  a = await site.signIn('ann', 'lab/tree/ann/a.ipynb');
  await kernelIsIdle(a, WAIT_MS);
});
test.after(() => site?.stop());

const editors = (tab: Page) => tab.locator('.jp-Notebook .jp-Cell .cm-content');
const editor = (tab: Page, text: string) => editors(tab).filter({ hasText: text });
const output = (tab: Page, text: string) => tab.locator('.jp-OutputArea-output', { hasText: text });
const shown = async (tab: Page): Promise<string[]> =>
  (await editors(tab).allTextContents()).map((text) => text.trim());

function stored(): string[] {
  const { cells }: ContentsNotebook = JSON.parse(readFileSync(path, 'utf8'));
  return cells.map(({ source }) => [source].flat().join(''));
}

async function save(tab: Page): Promise<void> {
  // JupyterLab ignores Ctrl+S until the last save has also made its checkpoint.
  const finished = tab.waitForResponse(
    (answer) => answer.request().method() === 'POST' && answer.url().includes('/checkpoints'),
  );
  await tab.keyboard.press('Control+s');
  await (await finished).finished();
  assert.is(await tab.getByRole('dialog').count(), 0);
}

async function shows(tab: Page, sources: readonly string[]): Promise<void> {
  const isShown = async () => isDeepStrictEqual(await shown(tab), sources);
  await site.system.until('a tab follows', isShown).catch(() => undefined);
  assert.equal(await shown(tab), sources);
}

async function allHave(...sources: string[]): Promise<void> {
  assert.equal(stored(), sources);
  for (const tab of [a, b]) await shows(tab, sources);
}

async function select(tab: Page, text: string): Promise<void> {
  await editor(tab, text).click();
  await tab.keyboard.press('Escape');
}

async function move(tab: Page, text: string, direction: 'Up' | 'Down'): Promise<void> {
  await select(tab, text);
  await choose(tab, 'Edit', `Move Cell ${direction}`);
}

let rounds = 0;

/** Replaces the notebook's cells in both tabs by new ones. */
async function beginWith(...sources: string[]): Promise<void> {
  for (const tab of [a, b]) await tab.keyboard.press('Escape');
  writeFileSync(path, notebookOf(sources).replaceAll('"id":"c', `"id":"r${++rounds}c`));
  await allHave(...sources);
}

check('a second tab neither doubles nor offers the unsaved cells of the first', async () => {
  const adds = 'total+=10; print("total", total)';
  await editor(a, 'total=0').click();
  await a.keyboard.press('Shift+Enter');
  await editor(a, 'lr=0.1').fill('lr=0.2');
  await a.keyboard.press('Shift+Enter');
  await editors(a).last().fill(adds);
  await a.keyboard.press('Shift+Enter');
  await output(a, 'total 10').waitFor();
  b = await a.context().newPage();
  await b.goto(`${site.url}/lab/workspaces/b/tree/ann/a.ipynb`);
  // The first cell is in the file, so its count shows that the tab has got the list of cells.
  await b.locator('.jp-InputPrompt', { hasText: '[1]' }).waitFor();
  assert.equal(await shown(b), ['total=0', 'lr=0.1', '']);
  await save(a);
  await save(b);
  await allHave('total=0', 'lr=0.2', adds, '');
});

check('undoing a move keeps what the other tab has typed into the cell', async () => {
  await beginWith('a=1', 'b=2', 'c=3');
  await move(b, 'c=3', 'Up');
  await save(b);
  await allHave('a=1', 'c=3', 'b=2');
  await editor(a, 'c=3').fill('c=3 # her essay');
  await save(a);
  await allHave('a=1', 'c=3 # her essay', 'b=2');
  await choose(b, 'Edit', 'Undo Cell Operation');
  await save(b);
  await allHave('a=1', 'b=2', 'c=3 # her essay');
});

check('undoing an insertion does not delete what the other tab has typed there', async () => {
  await beginWith('a=1');
  await select(b, 'a=1');
  await b.keyboard.press('b');
  await save(b);
  await allHave('a=1', '');
  await editors(a).last().fill('precious=1');
  await save(a);
  await allHave('a=1', 'precious=1');
  await b.keyboard.press('z');
  await save(b);
  await allHave('a=1', 'precious=1');
});

check('the moves of both tabs hold', async () => {
  await beginWith('a=1', 'b=2', 'c=3', 'd=4');
  await move(a, 'a=1', 'Down');
  await move(b, 'd=4', 'Up');
  await save(b);
  await save(a);
  await allHave('b=2', 'a=1', 'd=4', 'c=3');
});

for (const isTyping of [false, true])
  check(`a moved cell goes on printing${isTyping ? ', and her typing stays' : ''}`, async () => {
    const mark = `go-${isTyping}`;
    const waits = `print("BE"+"GUN"); [time.sleep(0.1) for _ in iter(lambda: os.path.exists("${mark}"), True)]; print("DO"+"NE")`;
    const loop = `import os, time; ${waits}`;
    await beginWith(loop, 'x=');
    await editor(a, 'import os').click();
    await a.keyboard.press('Shift+Enter');
    await output(a, 'BEGUN').waitFor();
    await save(a);
    if (isTyping) for (const key of ['Enter', 'End']) await a.keyboard.press(key);
    await move(b, 'x=', 'Up');
    await save(b);
    await allHave('x=', loop);
    await a.locator('.jp-InputPrompt', { hasText: '[*]' }).waitFor();
    if (isTyping) await a.keyboard.type('1');
    writeFileSync(join(site.work, 'ann', mark), '');
    await output(a, 'DONE').waitFor();
    assert.is(await output(a, 'BEGUN').textContent(), 'BEGUN\nDONE\n');
    await save(a);
    await allHave(isTyping ? 'x=1' : 'x=', loop);
  });

check('a cell that a merge has made anew goes on printing after her own move', async () => {
  const waits = '[time.sleep(0.1) for _ in iter(lambda: os.path.exists("go-moved"), True)]';
  const loop = `import os, time; print("BE"+"GUN"); ${waits}; print("DO"+"NE")`;
  await beginWith(loop, 'x=1');
  await editor(a, 'import os').click();
  await a.keyboard.press('Shift+Enter');
  await output(a, 'BEGUN').waitFor();
  await save(a);
  await a.keyboard.press('Enter');
  await move(b, 'x=1', 'Up');
  await save(b);
  await allHave('x=1', loop);
  await a.locator('.jp-InputPrompt', { hasText: '[*]' }).waitFor();
  await move(a, 'import os', 'Up');
  await shows(a, [loop, 'x=1']);
  writeFileSync(join(site.work, 'ann', 'go-moved'), '');
  await output(a, 'DONE').waitFor();
  assert.is(await output(a, 'BEGUN').textContent(), 'BEGUN\nDONE\n');
  await a.locator('.jp-InputPrompt', { hasText: '[*]' }).waitFor({ state: 'detached' });
  await save(a);
  await allHave(loop, 'x=1');
});

check('her typing stays in a cell that she deletes in the other tab, unwarned', async () => {
  await beginWith('e=5', 'f=6', 'g=7');
  const warnings = a.getByText('Another program has removed');
  await site.system.until('one warning is left', async () => (await warnings.count()) === 1);
  const warning = await warnings.allTextContents();
  await editor(a, 'g=7').click();
  for (const text of ['g=7', 'f=6']) {
    await select(b, text);
    await choose(b, 'Edit', 'Delete Cell');
  }
  await save(b);
  await shows(a, ['e=5', '']);
  await a.keyboard.type('add = max');
  await save(a);
  await allHave('e=5', 'add = max');
  assert.equal(await warnings.allTextContents(), warning);
});

check('the unsaved cell of a tab is offered once that tab has closed', async () => {
  await editor(a, 'add = max').fill('print("last", 1)');
  await a.keyboard.press('Control+Enter');
  await output(a, 'last 1').waitFor();
  await b.reload();
  await b.locator('.nbos-Indicator button').waitFor();
  await a.close();
  await b.getByRole('dialog').getByRole('button', { name: 'Add' }).click();
  await output(b, 'last 1').waitFor();
});

check('the toolbar says that the idle process has died, and what is lost', async () => {
  await editors(b).last().fill('import os; g = (n for n in [1]); print("pid", os.getpid())');
  await b.keyboard.press('Control+Enter');
  const pid = Number((await output(b, 'pid').textContent())!.split(' ')[1]);
  const button = b.locator('.nbos-Indicator button');
  await button.getByText('Pinned').waitFor();
  site.system.kill(pid);
  await button.getByText('Crashed').waitFor();
  assert.match((await button.getAttribute('title'))!, /has died \(.*SIGKILL.*Lost: g: generator/s);
  await b.keyboard.press('Control+Enter');
  await button.getByText('Crashed').waitFor({ state: 'detached' });
});

test.run();
