import { dirname, resolve } from 'node:path';
import { z } from 'zod';
import { OPTIONS, type PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { parseConfig, readJsonFile } from '../../util/config/config.ts';
import { withoutRemovedOptions } from '../../util/config/removed-options.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';
import { LIVE_OPTIONS } from '../options.ts';
import { GRANT_SECTION_SCHEMAS } from '../protocol/grants/account-and-dataset-settings.ts';
import { bracketIpv6, isWildcard, parseAddress } from '../protocol/wire/addresses.ts';
import {
  AGENT_SETTINGS,
  DOCKER_SETTING_DEFINITIONS,
  GATEWAY_SETTINGS,
  MULTI_HOST_SETTINGS,
  NONE_VALUE,
  type Settings,
  type SettingTable,
  SHARED_SETTINGS,
  siteFileKeyOf,
} from './settings.ts';
import { siteSchema } from './site-file-schema.ts';

type Content = z.infer<ReturnType<typeof siteSchema>>;

/** A parsed and validated site file (the JSON file given with `--config`). */
export interface SiteFile {
  /** absolute path of the site file */
  path: string;
  /** the site file's settings that apply to the gateway */
  gateway: Settings;
  /** the site file's settings that apply to hosts */
  hosts: Settings;
  grants: Pick<Content, keyof typeof GRANT_SECTION_SCHEMAS>;
  /** the scheduler options, timeouts and other limits that the site file sets */
  options: PartialConfig;
  /** the options and settings in the file that no longer exist */
  removed: string[];
  /** false if the file contains only `options` (scheduler options and limits) */
  hasSettings: boolean;
  /** the site file's JSON with its relative paths made absolute, for sending to joining hosts */
  portable: Record<string, unknown>;
}

export const ALL_OPTIONS = { ...OPTIONS, ...LIVE_OPTIONS };

/**
 * Reads and validates a site file, and splits it into settings for the gateway and for hosts.
 * @throws NbosError file-not-found, file-corrupt, config-unknown-key, config-bad-value
 */
export function readSiteFile(file: string): SiteFile {
  const json = readJsonFile(file);
  if (typeof json !== 'object' || json === null || Array.isArray(json))
    throw new NbosError('config-bad-value', `${file}: expected an object of options`);
  const { content, removed } = withoutRemovedSettings(json as Record<string, unknown>);
  const path = resolve(file);
  const schema = siteSchema(dirname(path));
  const part = (isWanted: (key: string) => boolean) =>
    Object.fromEntries(Object.entries(content).filter(([key]) => isWanted(key)));
  const isOption = (key: string): boolean => Object.hasOwn(ALL_OPTIONS, key);
  const parsed = schema.safeParse(part((key) => !isOption(key)));
  if (!parsed.success) throw mistake(file, schema, parsed.error.issues[0]!);
  const { data } = parsed;
  const shared = { ...sectionOf(SHARED_SETTINGS, data), ...containersOf(data) };
  const gateway = sectionOf({ ...GATEWAY_SETTINGS, ...MULTI_HOST_SETTINGS }, data.gateway);
  // If hosts join from other machines (`listen`), omit `python` from the gateway's settings: that
  // interpreter need not exist on the gateway's machine.
  const { python: _, ...withoutPython } = shared;
  const withPaths = Object.entries(data).filter(([key]) => !(key in GRANT_SECTION_SCHEMAS));
  return {
    path,
    gateway: { ...(gateway.listen === undefined ? shared : withoutPython), ...gateway },
    hosts: { ...shared, ...linkTo(gateway), ...sectionOf(AGENT_SETTINGS, data.agents) },
    grants: data,
    options: parseConfig(part(isOption), file, ALL_OPTIONS),
    removed,
    hasSettings: Object.keys(data).length > 0,
    portable: { ...content, ...Object.fromEntries(withPaths) },
  };
}

function withoutRemovedSettings(json: Record<string, unknown>): {
  content: Record<string, unknown>;
  removed: string[];
} {
  const { options: content, removed } = withoutRemovedOptions(json);
  const { defaults, ...gateway } = Object(content['gateway']);
  if (defaults === undefined) return { content, removed };
  return { content: { ...content, gateway }, removed: [...removed, 'gateway.defaults'] };
}

/** Converts a validated section of the site file to settings keyed by flag name. */
function sectionOf(table: SettingTable, section: Record<string, unknown> = {}): Settings {
  const values = Object.entries(table).map(([name, row]) => [
    name,
    section[siteFileKeyOf(name, row) || ''],
  ]);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined));
}

function containersOf({ docker }: Content): Settings {
  if (docker === undefined) return {};
  if (typeof docker === 'boolean') return { docker: docker ? '' : NONE_VALUE };
  return { docker: '', ...sectionOf(DOCKER_SETTING_DEFINITIONS, docker) };
}

/** Derives the hosts' default --join address from the gateway's settings, if possible. */
function linkTo(gateway: Settings): Pick<Settings, 'join'> {
  const { listen = gateway['listen-after-invite'] ?? '', url } = gateway;
  const address = parseAddress(listen);
  if (address === undefined) return {};
  if (!isWildcard(address.host)) return { join: [`${bracketIpv6(address.host)}:${address.port}`] };
  return url === undefined ? {} : { join: [`${new URL(url).hostname}:${address.port}`] };
}

/**
 * Whether the gateway's machine runs kernels. If other machines may join, it does so only when
 * `gpuDevice` is set.
 */
export function gatewayRunsKernels(gateway: Settings): boolean {
  return gateway.listen === undefined || gateway['gpu-device'] !== undefined;
}

/** The gateway's data directory: `data`, or else that of the site file `config`. */
export function configuredDataFolder({ config, data }: Settings): string | undefined {
  const site = config === undefined || config === NONE_VALUE ? undefined : readSiteFile(config);
  return data ?? site?.gateway.data;
}

function mistake(file: string, schema: z.ZodType, issue: z.core.$ZodIssue): NbosError {
  // If a setting may be a boolean or an object, as `docker` may, report Zod's error for the object
  // form, because that error names the wrong key.
  const inner = issue.code === 'invalid_union' ? issue.errors.at(-1)?.[0] : undefined;
  if (inner !== undefined && (inner.path.length > 0 || inner.code === 'unrecognized_keys'))
    return mistake(file, schema, { ...inner, path: [...issue.path, ...inner.path] });
  const place = issue.path.join('.');
  if (issue.code === 'invalid_key')
    return mistake(file, schema, { ...issue.issues[0]!, path: issue.path });
  if (issue.code !== 'unrecognized_keys') {
    const message = issue.message.replace(/^Invalid input: /, '');
    return new NbosError('config-bad-value', `${file}: ${place}: ${message}`, SEE_REFERENCE);
  }
  const key = issue.keys[0]!;
  if (place !== '')
    return new NbosError(
      'config-unknown-key',
      `${file}: ${place}: unknown member "${key}"`,
      didYouMeanHint(key, Object.keys(sectionSchemasAt(schema, issue.path)), SEE_REFERENCE),
    );
  const top = sectionSchemasAt(schema, []);
  const home = Object.keys(top).find((name) =>
    Object.hasOwn(sectionSchemasAt(schema, [name]), key),
  );
  const known = Object.keys({ ...top, ...ALL_OPTIONS });
  return new NbosError(
    'config-unknown-key',
    `${file}: unknown option "${key}"`,
    home === undefined
      ? didYouMeanHint(key, known, '`nbos config --all` lists them all.')
      : `It belongs in the section "${home}".`,
  );
}

const SEE_REFERENCE = 'docs/reference/site-file.md lists all settings.';

/** The schema of each key in the site file section at `path`; empty if that is not a section. */
export function sectionSchemasAt(
  schema: unknown,
  path: readonly PropertyKey[],
): Readonly<Record<string, z.ZodType>> {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodDefault)
    return sectionSchemasAt(schema.unwrap(), path);
  if (schema instanceof z.ZodUnion) return sectionSchemasAt(schema.options.at(-1), path);
  if (schema instanceof z.ZodRecord && path.length > 0)
    return sectionSchemasAt(schema.valueType, path.slice(1));
  if (!(schema instanceof z.ZodObject)) return {};
  return path.length === 0
    ? schema.shape
    : sectionSchemasAt(schema.shape[String(path[0])], path.slice(1));
}
