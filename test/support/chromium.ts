import { existsSync } from 'node:fs';
import { type Browser, chromium } from 'playwright-core';

/** Debian's package `chromium-headless-shell`, which takes less CPU time than the full browser. */
const HEADLESS_SHELL = '/usr/lib/chromium/chromium-headless-shell';
const PATH =
  process.env['NBOS_CHROMIUM'] ??
  (existsSync(HEADLESS_SHELL) ? HEADLESS_SHELL : '/usr/bin/chromium');

/** Why no browser can be started here; '' if one can. */
export const missingChromium = existsSync(PATH) ? '' : `${PATH} is missing: set NBOS_CHROMIUM`;

/** `wrap` returns a program that starts the browser, for example in another network. */
export function launchChromium(
  wrap = (path: string) => path,
  flags: readonly string[] = [],
): Promise<Browser> {
  const args = ['--no-sandbox', '--disable-gpu', ...flags];
  return chromium.launch({ executablePath: wrap(PATH), args });
}
