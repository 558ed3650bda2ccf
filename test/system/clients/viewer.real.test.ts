// own-network
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { waitTimeText } from '../../../web/display-text.ts';
import { inFolder, start, works } from '../../cli/nbos.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { checkLayouts, pressByKeyboard, untilInView, untilTrue } from './dashboard-page.ts';

const test = suite('the viewer');
type Cell = Record<'session_id' | 'cell_index' | 'submit_ms' | 'delay_ms' | 'suspended_ms', string>;
const waitOf = (cell: Cell): number => Number(cell.delay_ms) + Number(cell.suspended_ms);

async function serve(dir: string, port: number) {
  const child = start(['view', 'run', '--port', `${port}`, '--json'], dir);
  const [printed] = await once(child.stdout!, 'data');
  return { child, url: JSON.parse(String(printed)).url as string };
}

testWithPart(
  test,
  missingChromium,
  'the longest waits are those of cells.csv, and have links',
  () =>
    inFolder(async (dir) => {
      const lesson = [
        '--profile',
        'class-lesson',
        '--sessions',
        '24',
        '--hours',
        '24',
        '--seed',
        '1',
      ];
      works(['trace', 'synthesize', ...lesson, '--out', 'trace', '--quiet'], dir);
      const site = ['--policy', 'shared', '--hosts', '1', '--gpus-per-host', '1', '--fixed'];
      works(['simulate', '--trace', 'trace', ...site, '--out', 'run', '--quiet'], dir);
      const cells: Cell[] = parse(readFileSync(join(dir, 'run/cells.csv')), { columns: true });
      const longest = cells.toSorted((a, b) => waitOf(b) - waitOf(a)).slice(0, 10);
      const port = await findFreePort();
      let viewer = await serve(dir, port);
      const browser = await launchChromium();
      try {
        const page = await (await browser.newContext()).newPage();
        await page.goto(viewer.url);
        await page.waitForURL(/at=\d+$/);
        const busiest = page.url();
        const waits = page.getByRole('region', { name: 'Longest waits' });
        await waits.getByRole('button', { name: 'Show 10' }).click();
        assert.equal(
          await waits.locator('b').allInnerTexts(),
          longest.map((cell) => waitTimeText(waitOf(cell))),
        );
        await checkLayouts(page, 'viewer');
        await page.locator('.u-legend').getByText('day 1, ').waitFor();

        const isShown = async ({ session_id: session, cell_index: cell }: Cell): Promise<void> => {
          const details = page
            .getByRole('region', { name: session, exact: true })
            .locator('details[open]');
          await untilInView(details.getByText(`cell [${Number(cell) + 1}]`, { exact: true }));
          await details
            .locator('.status')
            .getByText(/waiting|suspended/i)
            .waitFor();
        };
        const linkOf = ({ session_id: session, cell_index: cell }: Cell) =>
          waits.getByRole('link', {
            name: new RegExp(`${session}, cell \\[${Number(cell) + 1}]$`),
          });
        for (const cell of longest.toReversed()) {
          await linkOf(cell).click();
          await isShown(cell);
          await page.waitForURL(new RegExp(`notebook=${cell.session_id}&cell=${cell.cell_index}$`));
        }
        await checkLayouts(page, 'wait');
        await page.goBack();
        await isShown(longest[1]!);
        await page.locator('.notebook').press('Escape');
        await pressByKeyboard(linkOf(longest[0]!));
        await page.getByLabel('10 minutes').check();
        await page.waitForURL(/range=10min/);
        const link = page.url();
        await page.reload();
        await isShown(longest[0]!);
        assert.ok(await page.getByLabel('10 minutes').isChecked());
        const at = new URL(link).searchParams.get('at');
        await untilTrue(
          page,
          `(({ min, max }) => min < ${at} && ${at} < max && max - min <= 600000)(
        document.querySelector('.timebar input') ?? {})`,
        );

        const own = cells.filter(({ session_id: session }) => session === longest[0]!.session_id);
        const last = Number(own.at(-1)!.submit_ms) + Number(own.at(-1)!.delay_ms);
        await page.goto(
          new URL(`?at=${last}&range=10min&notebook=${own[0]!.session_id}`, link).href,
        );
        await page
          .locator('.cell')
          .nth(own.length - 1)
          .waitFor();
        assert.equal(
          await page.locator('.cell .number').allInnerTexts(),
          own.map(({ cell_index: cell }) => `cell [${Number(cell) + 1}]`).reverse(),
        );
        // At the end of the run, the notebook is closed.
        await page.getByRole('button', { name: 'Go to end' }).click();
        await page.locator('.notebook .state.closed').waitFor();
        assert.is(await page.locator('.cell').count(), own.length);

        const stranger = await browser.newPage();
        assert.is((await stranger.goto(link))!.status(), 403);
        await page.getByLabel('the policy were').selectOption('batch-fcfs');
        await page.getByRole('button', { name: 'Simulate' }).click();
        const answer = await page.locator('.answer table').innerText();
        await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
        await page.getByRole('button', { name: 'Copy link' }).click();
        await stranger.goto(await page.evaluate<string>('navigator.clipboard.readText()'));
        assert.is(await stranger.locator('.answer table').innerText(), answer);
        assert.is(await stranger.getByLabel('the policy were').inputValue(), 'batch-fcfs');
        assert.not.match(stranger.url(), 'token');
        viewer.child.kill('SIGINT');
        await once(viewer.child, 'close');
        viewer = await serve(dir, port);
        await page.getByText('Open the address that "nbos view" has printed').waitFor();
        await page.goto(viewer.url);
        await page.waitForURL(busiest);
        await page.goto(link);
        await isShown(longest[0]!);
      } finally {
        await browser.close();
        viewer.child.kill('SIGINT');
      }
    }),
);

test.run();
