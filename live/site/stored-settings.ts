import {
  ALL_GATEWAY_SETTINGS,
  type SettingKind,
  type SettingName,
  type Settings,
} from './settings.ts';

/** Maps settings to their places in cluster.json, as given by each setting's `stored` field. */

const STORED = Object.entries(ALL_GATEWAY_SETTINGS).flatMap(([name, row]) => {
  if (row.stored === undefined) return [];
  const [member, section = ''] = row.stored.split('.').reverse();
  return [{ name: name as SettingName, section, member: member!, row }];
});

/**
 * Builds one section of cluster.json, or the top level if `section` is ''. Each field takes its
 * value from `given`, else from `before` (the last start), else from the setting's default.
 */
export function mergeClusterSection<T extends object>(
  section: string,
  given: Settings,
  before: T | undefined,
): T {
  const members = STORED.filter((each) => each.section === section).map(({ name, member, row }) => [
    member,
    given[name] ?? valueAt(before, member) ?? row.default ?? emptyValue(row.kind),
  ]);
  return Object.fromEntries(members);
}

/** The settings that the content of a cluster.json holds. */
export function settingsFromClusterFile(cluster: object): Settings {
  const values = STORED.map(({ name, section, member }) => [
    name,
    valueAt(section === '' ? cluster : valueAt(cluster, section), member),
  ]);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined));
}

/** The names of the settings that one section of cluster.json holds. */
export function settingNamesInSection(section: string): SettingName[] {
  return STORED.filter((each) => each.section === section).map(({ name }) => name);
}

function valueAt(section: unknown, member: string): unknown {
  return (section as Record<string, unknown> | undefined)?.[member];
}

function emptyValue(kind: SettingKind): unknown {
  if (kind === 'switch') return false;
  if (['texts', 'paths', 'commaList'].includes(kind)) return [];
  return ['count', 'port', 'amount'].includes(kind) ? 0 : '';
}
