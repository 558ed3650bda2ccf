import type { Page } from 'playwright-core';

/**
 * Waits until JupyterLab has a kernel, because it drops a cell that is run before then. The
 * toolbar's execution indicator is no evidence: it starts as "idle" without a kernel.
 */
export async function kernelIsIdle(page: Page, timeout: number): Promise<void> {
  await page
    .locator('#jp-main-statusbar')
    .getByText(/\| Idle$/)
    .waitFor({ timeout });
}

/** Opens `url`, and fills in the gateway's login form. */
export async function logIn(page: Page, url: string, token: string): Promise<void> {
  await page.goto(url);
  await page.getByLabel('sign-in link').fill(token);
  await page.getByRole('button', { name: 'Sign in' }).click();
  await page.getByLabel('sign-in link').waitFor({ state: 'detached' });
}

/** Clicks through menus. */
export async function choose(page: Page, ...labels: string[]): Promise<void> {
  const items = page.locator('.lm-MenuBar-itemLabel, .lm-Menu-itemLabel');
  for (const label of labels) await items.getByText(label, { exact: true }).click();
}

export async function typeInTerminal(page: Page, line: string): Promise<void> {
  await page.locator('.xterm-screen:visible').click();
  await page.keyboard.type(`${line}\n`);
}
