import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Locator, Page } from 'playwright-core';
import * as assert from 'uvu/assert';
import { WAIT_MS } from '../e2e/notebook-client.ts';

const MAX_TABS = 100;
const POLL_MS = 50;

/** Waits for an expression. The page's policy forbids the `eval` that `waitForFunction` needs. */
export async function untilTrue(page: Page, expression: string): Promise<void> {
  const late = performance.now() + WAIT_MS;
  while (!(await page.evaluate(expression))) {
    assert.ok(performance.now() < late, expression);
    await sleep(POLL_MS);
  }
}

/** Asserts that the page fits three widths. NBOS_PICTURES names a folder for screenshots. */
export async function checkLayouts(page: Page, name: string): Promise<void> {
  const usual = page.viewportSize()!;
  const folder = process.env['NBOS_PICTURES'];
  for (const [width, colorScheme] of [
    [390, 'light'],
    [820, 'dark'],
    [1_280, 'light'],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    await untilTrue(page, `document.documentElement.scrollWidth <= ${width}`);
    const fullPage = (await page.locator('dialog, .notebook').count()) === 0;
    if (folder) await page.screenshot({ path: join(folder, `${name}-${width}.png`), fullPage });
  }
  await page.setViewportSize(usual);
}

/** Clicks a button of the open dialog, and waits until that has closed. */
export async function confirm(page: Page, name: string): Promise<void> {
  await page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** Reaches `target` with the Tab key alone, and presses Enter. */
export async function pressByKeyboard(target: Locator): Promise<void> {
  const { keyboard } = target.page();
  await target.waitFor();
  for (let tabs = 0; !(await target.evaluate((node) => node.matches(':focus'))); tabs++) {
    assert.ok(tabs < MAX_TABS, `Tab reaches ${target}`);
    await keyboard.press('Tab');
  }
  await keyboard.press('Enter');
}

/** The text of the file that a click on `button` saves. */
export async function downloadedBy(button: Locator): Promise<string> {
  const download = button.page().waitForEvent('download');
  await button.click();
  return readFile(await (await download).path(), 'utf8');
}

/** Waits until `target` lies wholly within the window. */
export async function untilInView(target: Locator): Promise<void> {
  const isInView = (node: {
    getBoundingClientRect(): { top: number; bottom: number };
  }): boolean => {
    const { top, bottom } = node.getBoundingClientRect();
    return top >= 0 && bottom <= Object(globalThis).innerHeight;
  };
  await target.page().waitForFunction(isInView, (await target.elementHandle())!);
}
