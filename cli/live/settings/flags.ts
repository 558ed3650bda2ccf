import type { Options } from 'yargs';
import {
  type Arguments,
  amount,
  count,
  flag,
  type OptionTable,
  switchOf,
  tcpPort,
  textOf,
  word,
  wordsOf,
} from '../../arguments.ts';
import {
  AGENT,
  CLUSTER,
  DOCKER,
  GATEWAY,
  type Kind,
  OF_GATEWAY,
  OF_HOST,
  type Setting,
  type Settings,
  SHARED,
  type Table,
} from './settings.ts';

/** Builds the command-line flag of a setting. */

function flagOf(name: string, { kind, meaning, default: standard }: Setting): Options {
  const describe = standard === undefined ? meaning : `${meaning} (default ${standard})`;
  switch (kind) {
    case 'switch':
      return flag(describe);
    case 'count':
    case 'positive':
      return count(name, kind === 'count' ? 0 : 1, describe);
    case 'port':
      return tcpPort(0, describe);
    case 'amount':
      return amount(name, 0, describe);
    case 'texts':
    case 'paths':
      return { type: 'array', string: true, requiresArg: true, describe };
    case 'commaList':
      return word(`${describe}; separated by commas`);
    default:
      return word(describe, { requiresArg: kind !== 'optionalText' });
  }
}

function flagsOf(table: Table): OptionTable {
  return Object.fromEntries(Object.entries(table).map(([name, row]) => [name, flagOf(name, row)]));
}

export const SHARED_FLAGS = flagsOf(SHARED);
export const DOCKER_FLAGS = flagsOf(DOCKER);
export const GATEWAY_FLAGS = flagsOf(GATEWAY);
export const CLUSTER_FLAGS = flagsOf(CLUSTER);
export const AGENT_FLAGS = flagsOf(AGENT);

/**
 * The `--config` flag of commands that only need the gateway's data directory from the site file.
 */
export const SITE_FLAG = word("site file that names the gateway's data directory");

/** The settings of a parsed command line. @throws NbosError usage */
export function settingsOf(given: Arguments): Settings {
  const rows = Object.entries({ ...OF_GATEWAY, ...OF_HOST }).filter(
    ([name]) => given[name] !== undefined,
  );
  return Object.fromEntries(rows.map(([name, { kind }]) => [name, typed(given, name, kind)]));
}

function typed(given: Arguments, name: string, kind: Kind): unknown {
  if (kind === 'switch') return switchOf(given, name);
  if (kind === 'texts' || kind === 'paths') return wordsOf(given, name);
  if (kind === 'commaList') return textOf(given, name)!.split(',');
  return typeof given[name] === 'number' ? given[name] : textOf(given, name);
}

/**
 * Converts settings to command-line arguments for a child process. Settings of the kind `commaList`
 * are not supported.
 */
export function commandLineOf(settings: Settings): string[] {
  return Object.entries(settings).flatMap(([name, value]) => {
    if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
    return [`--${name}`, ...[value].flat().map(String).filter(Boolean)];
  });
}
