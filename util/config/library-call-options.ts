import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { didYouMeanHint } from '../text/suggest.ts';
import { parseConfig } from './config.ts';

/** Validates the arguments of the JavaScript API as the command line validates its own. */

/** @throws NbosError config-unknown-key */
export function refuseUnknownKeys(where: string, given: object, known: readonly string[]): void {
  const key = Object.keys(given).find((each) => !known.includes(each));
  if (key !== undefined)
    throw new NbosError(
      'config-unknown-key',
      `${where}: unknown key "${key}"`,
      didYouMeanHint(key, known),
    );
}

/** Parses the options that a script passes like those of a configuration file. */
export function parseScriptConfig(where: string, given: PartialConfig = {}): PartialConfig {
  const set = Object.entries(given).filter(([, value]) => value !== undefined);
  return parseConfig(Object.fromEntries(set), where);
}
