import type { Options } from 'yargs';
import type { RunGatewayOptions } from '../../live/launch/run-gateway.ts';
import {
  AGENT_SETTINGS,
  ALL_GATEWAY_SETTINGS,
  ALL_HOST_SETTINGS,
  DOCKER_SETTING_DEFINITIONS,
  GATEWAY_SETTINGS,
  MULTI_HOST_SETTINGS,
  NONE_VALUE,
  type SettingDefinition,
  type SettingKind,
  type Settings,
  type SettingTable,
  SHARED_SETTINGS,
  withoutDockerSettings,
} from '../../live/site/settings.ts';
import { configuredDataFolder, readSiteFile } from '../../live/site/site-file.ts';
import {
  booleanOption,
  type FlagTable,
  getBoolean,
  getString,
  getStrings,
  integerOption,
  isFlagSet,
  numberOption,
  type ParsedArguments,
  portOption,
  printNote,
  stringOption,
} from '../arguments.ts';

/** Builds the command-line flag of a setting. */

function flagOf(name: string, { kind, meaning, default: standard }: SettingDefinition): Options {
  const describe = standard === undefined ? meaning : `${meaning} (default ${standard})`;
  switch (kind) {
    case 'switch':
      return booleanOption(describe);
    case 'count':
    case 'positive':
      return integerOption(name, kind === 'count' ? 0 : 1, describe);
    case 'port':
      return portOption(0, describe);
    case 'amount':
      return numberOption(name, 0, describe);
    case 'texts':
    case 'paths':
      return { type: 'array', string: true, requiresArg: true, describe };
    case 'commaList':
      return stringOption(
        `${describe}. To give --${name} several values, separate them with commas`,
      );
    default:
      return stringOption(describe, { requiresArg: kind !== 'optionalText' });
  }
}

function flagsOf(table: SettingTable): FlagTable {
  return Object.fromEntries(Object.entries(table).map(([name, row]) => [name, flagOf(name, row)]));
}

export const SHARED_FLAGS = flagsOf(SHARED_SETTINGS);
export const DOCKER_FLAGS = flagsOf(DOCKER_SETTING_DEFINITIONS);
export const GATEWAY_FLAGS = flagsOf(GATEWAY_SETTINGS);
export const MULTI_HOST_FLAGS = flagsOf(MULTI_HOST_SETTINGS);
export const AGENT_FLAGS = flagsOf(AGENT_SETTINGS);

/**
 * The `--config` flag of commands that only need the gateway's data directory from the site file.
 */
export const SITE_FILE_FLAG = stringOption("site file that names the gateway's data directory");

/** The settings of a parsed command line. @throws NbosError usage */
export function settingsFromFlags(given: ParsedArguments): Settings {
  const rows = Object.entries({ ...ALL_GATEWAY_SETTINGS, ...ALL_HOST_SETTINGS }).filter(
    ([name]) => given[name] !== undefined,
  );
  return Object.fromEntries(rows.map(([name, { kind }]) => [name, typed(given, name, kind)]));
}

/** The gateway's data directory as given by --data, or else by the site file of --config. */
export function dataFolderFromFlags(given: ParsedArguments): string | undefined {
  const [config, data] = [getString(given, 'config'), getString(given, 'data')];
  return configuredDataFolder({ config, data });
}

/** A host's settings: those of the site file (--config), overridden by command-line flags. */
export function resolveHostSettings(given: ParsedArguments): Settings {
  const flags = settingsFromFlags(given);
  if (flags.config === undefined) return flags;
  const { hosts } = readSiteFile(flags.config);
  return { ...(flags.docker === NONE_VALUE ? withoutDockerSettings(hosts) : hosts), ...flags };
}

function typed(given: ParsedArguments, name: string, kind: SettingKind): unknown {
  if (kind === 'switch') return getBoolean(given, name);
  if (kind === 'texts' || kind === 'paths') return getStrings(given, name);
  if (kind === 'commaList') return getString(given, name)!.split(',');
  return typeof given[name] === 'number' ? given[name] : getString(given, name);
}

/**
 * Converts settings to command-line arguments for a child process. Settings of the kind `commaList`
 * are not supported.
 */
export function settingsToArguments(settings: Settings): string[] {
  return Object.entries(settings).flatMap(([name, value]) => {
    if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
    return [`--${name}`, ...[value].flat().map(String).filter(Boolean)];
  });
}

export function gatewayCommandFromFlags(given: ParsedArguments): RunGatewayOptions {
  return {
    flags: settingsFromFlags(given),
    hasOneTimeLink: isFlagSet(given, 'one-time-link'),
    onNote: (text) => printNote(given, text),
  };
}
