// time-limit: 600 s
import { existsSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { kernelIsIdle } from './lab-page.ts';
import { notebookOf, WAIT_MS } from './served-site.ts';

const LAB = join(PROJECT_ROOT, '.cache/jupyter');
const missing = existsSync(LAB) ? missingChromium : 'run .ci/install jupyter';
const RESTARTS = 3;

async function run(page: Page, code: string): Promise<void> {
  const cell = page.locator('.jp-CodeCell .cm-content:visible').last();
  await cell.fill(code);
  await cell.press('Shift+Enter');
}

testWithPart(
  test,
  missing,
  'a cell that a restart of the server stops ends in its tab, and is listed on the dashboard',
  async () => {
    const work = mkdtempSync(join(tmpdir(), 'nbos-restart-'));
    const python = ['--python', realpathSync(LAB), '--workspace', work];
    const up = [
      'up',
      '--port',
      `${await findFreePort()}`,
      '--hosts',
      '1',
      '--set',
      'drainMs=0',
      ...python,
    ];
    const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
    await system.start([...up, ...LONG_HOST_TIMEOUT]);
    const browser = await launchChromium();
    try {
      writeFileSync(join(work, 'a.ipynb'), notebookOf(['']));
      const context = await browser.newContext({ viewport: { width: 1200, height: 1400 } });
      context.setDefaultTimeout(WAIT_MS);
      const page = await context.newPage();
      await page.goto(`${system.url}/lab/tree/a.ipynb?token=${system.token}`);
      await kernelIsIdle(page, WAIT_MS);
      for (let round = 0; round < RESTARTS; round++) {
        await run(page, `%%gpus 1\nimport time; open('${round}', 'w'); time.sleep(3600)`);
        await system.until('the cell runs', async () => existsSync(join(work, `${round}`)));
        await system.again([], up);
        await page
          .locator('.jp-CodeCell', { hasText: `open('${round}'` })
          .getByText('ServerStopped')
          .first()
          .waitFor();
        await run(page, `print('round', ${round})`);
        await page.locator('.jp-OutputArea:visible').getByText(`round ${round}`).waitFor();
      }
      assert.is(await page.getByText('[*]').count(), 0);
      await page.goto(`${system.url}/?page=dashboard`);
      await page
        .getByRole('button', { name: /a\.ipynb/ })
        .first()
        .click();
      const rows = page.locator('.cell summary');
      await rows
        .filter({ hasText: 'stopped' })
        .nth(RESTARTS - 1)
        .waitFor();
      const shown = (await rows.allInnerTexts()).map(
        (text) => /^(\w+).*cell \[(\d+)]/s.exec(text)!,
      );
      assert.equal(
        shown.reverse().map(([, outcome, number]) => `${number} ${outcome}`),
        Array.from(
          { length: 2 * RESTARTS },
          (_, at) => `${at + 1} ${at % 2 ? 'succeeded' : 'stopped'}`,
        ),
      );
      const stops = page.locator('.activity li').getByText('had a cell that was stopped');
      await stops.nth(RESTARTS - 1).waitFor();
      assert.is(await stops.count(), RESTARTS);
    } finally {
      await browser.close();
      await system.stop();
      rmSync(work, { recursive: true });
    }
  },
);

test.run();
