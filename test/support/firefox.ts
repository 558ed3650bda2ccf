import { existsSync } from 'node:fs';
import { type Browser, firefox } from 'playwright-core';

const PATH = process.env['NBOS_FIREFOX'] ?? '/usr/bin/firefox-esr';

export const missingFirefox = existsSync(PATH) ? '' : `${PATH} is missing: set NBOS_FIREFOX`;

/**
 * Starts an unpatched Firefox, through WebDriver BiDi. `wrap` is as for `launchChromium`.
 * From version 1.65 on, Playwright sends a command that Firefox 153 ESR refuses.
 */
export function launchFirefox(wrap = (path: string) => path): Promise<Browser> {
  return firefox.launch({ channel: 'moz-firefox', executablePath: wrap(PATH) });
}
