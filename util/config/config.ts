import { readFileSync } from 'node:fs';
import { type JSONVisitor, visit } from 'jsonc-parser';
import type { z } from 'zod';
import type { OptionDefinition } from '../../core/config/option.ts';
import { OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { JSON_TOO_DEEP_TEXT, parseJson } from '../files/json.ts';
import { didYouMeanHint } from '../text/suggest.ts';
import { legalValuesText, optionSchemaOf, STRUCTURED_OPTION_FIELDS } from './config-schema.ts';
import { dropRemovedOptionsAndWarn, isRemovedOption } from './removed-options.ts';

/**
 * Definitions of configuration options, by name: the scheduler's and the simulator's options, and
 * any that the caller adds.
 */
export type OptionDefinitions = Readonly<Record<string, OptionDefinition>>;

const SCHEMAS = new WeakMap<OptionDefinition, z.ZodType>();

/**
 * Reads a JSON file of options. Throws `file-not-found`, `file-corrupt` (not JSON, with line and
 * column), `config-unknown-key` and `config-bad-value`, each naming file and key.
 */
export function readConfigFile(path: string, table: OptionDefinitions = OPTIONS): PartialConfig {
  return parseConfig(readJsonFile(path), path, table);
}

/** The value of a JSON file; throws `file-not-found` or `file-corrupt` with line and column. */
export function readJsonFile(path: string): unknown {
  let text: string;
  try {
    // TextDecoder drops the byte-order mark that Windows' editors write.
    text = new TextDecoder().decode(readFileSync(path));
  } catch (error) {
    const why = UNREADABLE[(error as NodeJS.ErrnoException).code ?? ''] ?? String(error);
    throw new NbosError('file-not-found', `${path}: ${why}`, 'Name a JSON file.');
  }
  try {
    return parseJson(text);
  } catch (error) {
    const why =
      (error as Error).message === JSON_TOO_DEEP_TEXT
        ? JSON_TOO_DEEP_TEXT
        : `not JSON: ${jsonFault(text)}`;
    throw new NbosError('file-corrupt', `${path}: ${why}`);
  }
}

const UNREADABLE: Readonly<Record<string, string>> = {
  ENOENT: 'no such file',
  EISDIR: 'a folder; expected a file',
  ENOTDIR: 'no such file: a part of the path is not a folder',
  EACCES: 'it may not be read',
};

/** Says where `text` stops being JSON. The errors of `JSON.parse` do not always give a position. */
function jsonFault(text: string): string {
  let fault: string | undefined;
  const onError: JSONVisitor['onError'] = (_error, offset, _length, line, column) => {
    fault ??=
      offset >= text.trimEnd().length
        ? 'it ends too early'
        : `unexpected text at line ${line + 1}, column ${column + 1}`;
  };
  try {
    visit(text, { onError }, { disallowComments: true });
  } catch {
    // The library recurses into each list, and has overflowed the stack.
    fault ??= JSON_TOO_DEEP_TEXT;
  }
  return fault ?? 'unexpected text';
}

/**
 * Validates an object of configuration options. `where` names the source in messages. Options that
 * an earlier release had are left out, with a warning.
 */
export function parseConfig(
  value: unknown,
  where: string,
  table: OptionDefinitions = OPTIONS,
): PartialConfig {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw new NbosError('config-bad-value', `${where}: expected an object of options`);
  const config: Record<string, unknown> = {};
  for (const [key, given] of Object.entries(dropRemovedOptionsAndWarn(where, value))) {
    config[key] = parseValue(key, optionNamed(key, where, table), given, where);
  }
  return config as PartialConfig;
}

function optionNamed(key: string, where: string, table: OptionDefinitions): OptionDefinition {
  if (Object.hasOwn(table, key)) return table[key]!;
  if (isRemovedOption(key))
    throw new NbosError('config-unknown-key', `${where}: ${key} no longer exists`, 'Leave it out.');
  throw new NbosError(
    'config-unknown-key',
    `${where}: unknown option "${key}"`,
    didYouMeanHint(key, Object.keys(table), '`nbos config --all` lists them all.'),
  );
}

function parseValue(
  name: string,
  option: OptionDefinition,
  given: unknown,
  where: string,
): unknown {
  let schema = SCHEMAS.get(option);
  if (schema === undefined) SCHEMAS.set(option, (schema = optionSchemaOf(option)));
  const result = schema.safeParse(given);
  if (result.success) {
    if (name === 'replicas' && Number(result.data) % 2 === 0)
      throw new NbosError(
        'config-bad-value',
        `${where}: ${name}: expected 1, 3 or 5, found ${String(result.data)}`,
      );
    return result.data;
  }
  const issue = result.error.issues[0]!;
  const place = [name, ...issue.path].join('.');
  if (issue.code === 'unrecognized_keys') {
    const key = issue.keys[0]!;
    throw new NbosError(
      'config-unknown-key',
      `${where}: ${place}: unknown member "${key}"`,
      didYouMeanHint(key, STRUCTURED_OPTION_FIELDS[option.type] ?? []),
    );
  }
  const found = issue.path.reduce<unknown>((at, key) => (at as never)?.[key as never], given);
  throw new NbosError(
    'config-bad-value',
    `${where}: ${place}: ${lower(issue.message)}, found ${JSON.stringify(found) ?? 'nothing'}`,
  );
}

function lower(message: string): string {
  return message
    .replace(/^Invalid (input|option): /, '')
    .replace(/^[A-Z](?=[a-z])/, (c) => c.toLowerCase());
}

/**
 * Parses the `key=value` arguments of --set. Lists and objects are given as JSON. If a key is
 * repeated, its last value wins.
 */
export function parseSetArguments(
  words: readonly string[],
  table: OptionDefinitions = OPTIONS,
): PartialConfig {
  const config: Record<string, unknown> = {};
  for (const word of words) {
    const equals = word.indexOf('=');
    if (equals <= 0) throw new NbosError('usage', `--set: expected key=value, found "${word}"`);
    const [, key = word.slice(0, equals), member] =
      /^(policyOptions|userWeights|userPriorities)\.([^=]+)=/.exec(word) ?? [];
    const option = optionNamed(key, '--set', table);
    const value = settingValue(option, word.slice(equals + 1));
    const given = member === undefined ? value : { ...(config[key] as object), [member]: value };
    config[key] = parseValue(key, option, given, '--set');
  }
  return config as PartialConfig;
}

function settingValue(option: OptionDefinition, text: string): unknown {
  switch (option.type) {
    case 'integer':
    case 'number':
      return text.trim() !== '' && Number.isFinite(Number(text)) ? Number(text) : text;
    case 'boolean':
      return text === 'true' ? true : text === 'false' ? false : text;
    case 'choice':
    case 'name':
      return text;
    default:
      try {
        return parseJson(text);
      } catch {
        return text;
      }
  }
}

/** One row of `nbos config --defaults`. */
export interface ConfigRow {
  readonly option: string;
  readonly group: string;
  readonly unit: string;
  readonly default: unknown;
  readonly values: string;
  readonly source: string;
  readonly meaning: string;
}

/** Every option in order: unit, default, legal values, where the default comes from, meaning. */
export function configTable(table: OptionDefinitions = OPTIONS): ConfigRow[] {
  return Object.entries(table).map(([option, described]) => {
    const { group, unit, default: value, source, meaning } = described;
    return {
      option,
      group,
      unit,
      default: value,
      values: legalValuesText(described),
      source,
      meaning,
    };
  });
}
