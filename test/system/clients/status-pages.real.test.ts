// own-network
// time-limit: 900 s
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { stateLabel, stateTotalsOf } from '../../../core/status/state-labels.ts';
import type { SystemStatus } from '../../../live/protocol/api/admin-types.ts';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { checkLayouts, confirm } from './dashboard-page.ts';
import { choose, kernelIsIdle } from './lab-page.ts';
import { notebookOf, ServedSite, WAIT_MS } from './served-site.ts';

/** Each test goes on from the one before. */
const test = suite('what the pages say has happened');
const LAB = join(PROJECT_ROOT, '.cache/jupyter');
const missing = existsSync(LAB) ? missingChromium : 'run .ci/install jupyter';
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missing, name, () => site.withPicture(name, body));
const TRAINS = '%%gpus 1\nimport time; print("epoch", 1, flush=True); time.sleep(3600)';
const TRAIN = 'ann/train.ipynb';

let site: ServedSite;
let boss: Page;
let ann: Page;
let bob: Page;

const printed = async <T>(...words: string[]): Promise<T> =>
  JSON.parse((await site.system.nbos([...words, '--json'])).stdout);
const activity = (text: string | RegExp) => boss.locator('.activity li').filter({ hasText: text });
const table = () => boss.locator('section[aria-labelledby=notebooks]');
const toolbar = () => ann.locator('.nbos-Indicator:visible');
const outputs = (text: string | RegExp) => ann.locator('.jp-OutputArea:visible').getByText(text);

async function fetchAs<T>(user: string, path: string, body?: object): Promise<T> {
  const headers = { authorization: `token ${site.tokens[user]}` };
  const request = body && { method: 'POST', body: JSON.stringify(body) };
  return (await fetch(site.url + path, { headers, ...request })).json() as Promise<T>;
}

const submit = (code: string) =>
  fetchAs<JobStatus>('bob', '/nbos/jobs', { command: ['python', '-c', code], gpus: 0 });

async function openNotebook(path: string): Promise<void> {
  await ann.goto(`${site.url}/lab/tree/${path}?reset`);
  await kernelIsIdle(ann, WAIT_MS);
}

/** Runs code in the last cell of Ann's notebook, which adds an empty cell below. */
async function run(code: string): Promise<void> {
  const cell = ann.locator('.jp-CodeCell .cm-content:visible').last();
  await cell.fill(code);
  await cell.press('Shift+Enter');
}

async function openPanel(name: string | RegExp): Promise<void> {
  const button = table().getByRole('button', { name });
  if ((await button.getAttribute('aria-pressed')) !== 'true') await button.click();
}

async function act(name: string | RegExp, action: string): Promise<void> {
  await openPanel(name);
  await boss.locator('.notebook').getByRole('button', { name: action, exact: true }).click();
  await confirm(boss, action);
}

/** Waits until the table and its totals are those of `nbos status --json`. Returns the states. */
async function agreedStates(): Promise<string[]> {
  return site.system.until('the page agrees with nbos status', async () => {
    const { kernels, closing = [], states } = await printed<SystemStatus>('status');
    const labels = [...kernels, ...closing].map((each) => stateLabel(each.notebookState!)).sort();
    const totals = stateTotalsOf(states!).map(({ count, word }) => `${count} ${word}`);
    const shown = (await table().locator('.state').allInnerTexts()).sort();
    const counted = (await boss.locator('.totals > li:not(.none)').allTextContents()).slice(1, -1);
    return isDeepStrictEqual([shown, counted], [labels, totals]) && labels;
  });
}

test.before(async () => {
  if (missing !== '') return;
  site = await ServedSite.start(LAB, false);
  for (const name of ['train', 'tune'])
    writeFileSync(join(site.work, `ann/${name}.ipynb`), notebookOf(['']));
  boss = await site.signIn('boss', '');
  bob = await site.signIn('bob', '');
  ann = await site.signIn('ann', `lab/tree/${TRAIN}`);
  await kernelIsIdle(ann, WAIT_MS);
});
test.after(() => site?.stop());

check('a cell that raises and a job that exits with 3 are shown as failed', async () => {
  await run('weights = [1, 2, 3]');
  await run('int("x")');
  const job = await submit('import sys; sys.exit(3)');
  await activity('had a cell that failed with ValueError').and(boss.locator('.bad')).waitFor();
  await activity('failed with exit code 3').and(boss.locator('.bad')).waitFor();
  await bob.getByText('failed with exit code 3').waitFor();
  const listed = (await printed<JobStatus[]>('jobs')).find(({ id }) => id === job.id)!;
  assert.equal([listed.state, listed.exitCode], ['failed', 3]);
  await site.system.until('the job has left', async () => (await agreedStates()).join() === 'Idle');
});

check('a wait for a quota reads alike in the toolbar, the dashboard and nbos status', async () => {
  await site.system.fetch('/nbos/users/ann', { method: 'PUT', body: '{"gpus":1}' });
  await run(TRAINS);
  await outputs('epoch 1').waitFor();
  const first = ann;
  ann = await site.signIn('ann', 'lab/workspaces/tune/tree/ann/tune.ipynb');
  await kernelIsIdle(ann, WAIT_MS);
  await run('%%gpus 1\nprint("tuned", 1)');
  await toolbar().getByText('Waiting for GPU quota').waitFor();
  await outputs(/your cells may hold 1 GPU/).waitFor();
  assert.equal(await agreedStates(), ['Running', 'Waiting for GPU quota']);
  await table().getByText("ann's cells may hold 1 GPU").waitFor();
  await boss.getByLabel(/^Waiting: ann .*tune.ipynb, waiting for GPU quota/).waitFor();
  await boss.getByText('1 notebook or job is held up.').waitFor();
  await activity(/tune.ipynb had to wait/).waitFor();
  assert.is(await activity(/tune.ipynb started a cell/).count(), 0);
  await checkLayouts(boss, 'held-up');

  await act(TRAIN, 'Interrupt');
  await outputs('tuned 1').waitFor();
  await ann.context().close();
  ann = first;
  await outputs(/boss \(an administrator\) interrupted/).waitFor();
  await activity('train.ipynb had a cell that was interrupted').waitFor();
});

check('after a restart in her absence, Ann is told and gets her variables back', async () => {
  await choose(ann, 'File', 'Save Notebook');
  const isSaved = async () => readFileSync(join(site.work, TRAIN), 'utf8').includes('epoch 1');
  await site.system.until('it is saved', isSaved);
  await ann.goto('about:blank');
  await act(TRAIN, 'Restart');
  await table().getByText('Kernel restarted.').waitFor();
  await site.restartGateway(undefined, 'SIGTERM');
  await openNotebook(TRAIN);
  await toolbar().getByText('Restarted by boss').waitFor();
  await run('print("has", "weights" in dir())');
  await outputs('has False').waitFor();
  await outputs(/boss \(an administrator\) restarted this kernel.*%undo shutdown-1/).waitFor();
  await run('%undo shutdown-1');
  // An undo that another cell follows at once is refused as part of a Run All.
  const undo = ann.locator('.jp-CodeCell:visible', { hasText: '%undo shutdown-1' }).last();
  await undo.locator('.jp-InputPrompt', { hasText: /\[\d+\]/ }).waitFor();
  await run('print("sum", sum(weights))');
  await outputs('sum 6').waitFor();
});

check('Activity and the cells outlast the restart, and agree with cells.csv', async () => {
  await boss.reload();
  for (const line of [
    'train.ipynb was interrupted by boss',
    'train.ipynb was restarted by boss',
    'had a cell that failed with ValueError',
    'failed with exit code 3',
  ])
    await activity(line).waitFor();
  assert.is(await activity('tune.ipynb was opened').count(), 1, 'the restart has opened nothing');
  await openPanel(TRAIN);
  await boss.locator('.cell .status').getByText('interrupted').waitFor();
  const { id } = (await site.system.status()).kernels.find(({ path }) => path === TRAIN)!;
  const [head, ...rows] = readFileSync(join(site.system.data, 'gateway/run/cells.csv'), 'utf8')
    .trim()
    .split('\n')
    .map((line) => line.split(','));
  const numbers = rows
    .filter((row) => row.includes(id))
    .map((row) => `${Number(row[head!.indexOf('cell_index')]) + 1}`);
  const shown = (await boss.locator('.cell summary').allInnerTexts()).reverse();
  assert.equal(
    shown.slice(0, numbers.length).map((text) => /^(\w+)\s+cell \[(\d+)]/.exec(text)!.slice(1)),
    ['succeeded', 'failed', 'interrupted'].map((outcome, at) => [outcome, numbers[at]]),
  );
  await checkLayouts(boss, 'outcomes');
});

check('the owners of a notebook and of a job learn who has shut them down', async () => {
  await submit('import time; time.sleep(3600)');
  await table()
    .getByRole('row', { name: /job .*Running/ })
    .waitFor();
  await act(/^job /, 'Shut down');
  await bob.getByText('boss (an administrator) shut down this job.').first().waitFor();
  await bob
    .getByRole('region', { name: 'Done by administrators' })
    .getByText(/shut down job/)
    .waitFor();
  await act(TRAIN, 'Shut down');
  await ann
    .locator('.jp-toast-message')
    .getByText(/boss \(an administrator\) shut down/)
    .waitFor();
  await activity('train.ipynb was shut down by boss').waitFor();
  await site.system.until('one row is left', async () => (await agreedStates()).join() === 'Idle');
  await act('ann/tune.ipynb', 'Hibernate');
  await site.system.until('it sleeps', async () => (await agreedStates()).join() === 'Hibernated');
  await activity('tune.ipynb was hibernated by boss').waitFor();
  await checkLayouts(bob, 'told');
  assert.not.match(JSON.stringify(await fetchAs('bob', '/nbos/interventions')), 'ann');
});

check('a job that its owner cancels does not read like a crash', async () => {
  await submit('import time; print("begun", flush=True); time.sleep(3600)');
  const job = bob.getByRole('article').filter({ hasText: 'begun' });
  await job.getByText('running').waitFor();
  await job.getByRole('button', { name: 'Cancel' }).click();
  await job.getByText(/^cancelled/).waitFor();
  assert.not.match(await job.innerText(), /exit code|signal/);
});

test.run();
