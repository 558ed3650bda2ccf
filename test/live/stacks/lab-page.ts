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
