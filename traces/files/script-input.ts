import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { parseConfig } from './config.ts';
import { suggestion } from './suggest.ts';

/**
 * Validates the arguments of the JavaScript API as the command line validates its own. Invalid
 * arguments only cause warnings, so that scripts which worked with an earlier release still run.
 */

const MAX_REMEMBERED = 1_000;
const warned = new Set<string>();

function warnOnce(code: string, text: string): void {
  if (!warned.has(text)) process.emitWarning(text, { code });
  if (warned.size < MAX_REMEMBERED) warned.add(text);
}

export function warnOfUnknownKeys(where: string, given: object, known: readonly string[]): void {
  for (const key of Object.keys(given))
    if (!known.includes(key))
      warnOnce('config-unknown-key', `${where}: "${key}" is ignored. ${suggestion(key, known)}`);
}

/**
 * Parses the options that a script passes like those of a configuration file: converts duration
 * strings and completes host types. An invalid option causes a warning and keeps its value.
 */
export function scriptConfig(where: string, given: PartialConfig | undefined): PartialConfig {
  const config = { ...given };
  for (const [key, value] of Object.entries(config))
    try {
      if (value !== undefined) Object.assign(config, parseConfig({ [key]: value }, where));
    } catch (error) {
      if (!(error instanceof NbosError)) throw error;
      warnOnce(error.code, `${error.message}. ${error.hint || 'The results may be wrong.'}`);
    }
  return config;
}
