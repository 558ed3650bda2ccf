import { type Kind, type Name, OF_GATEWAY, type Settings } from './settings.ts';

/** Converts between settings and cluster.json, by the column `stored` of the table of settings. */

const STORED = Object.entries(OF_GATEWAY).flatMap(([name, row]) => {
  if (row.stored === undefined) return [];
  const [member, section = ''] = row.stored.split('.').reverse();
  return [{ name: name as Name, section, member: member!, row }];
});

/**
 * A section of cluster.json, or its top level for ''. Each member has the given value, else that of
 * the last start, else its default.
 */
export function mergedSection<T extends object>(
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
export function storedSettings(cluster: object): Settings {
  const values = STORED.map(({ name, section, member }) => [
    name,
    valueAt(section === '' ? cluster : valueAt(cluster, section), member),
  ]);
  return Object.fromEntries(values.filter(([, value]) => value !== undefined));
}

/** The names of the settings that one section of cluster.json holds. */
export function namesStoredIn(section: string): Name[] {
  return STORED.filter((each) => each.section === section).map(({ name }) => name);
}

function valueAt(section: unknown, member: string): unknown {
  return (section as Record<string, unknown> | undefined)?.[member];
}

function emptyValue(kind: Kind): unknown {
  if (kind === 'switch') return false;
  if (['texts', 'paths', 'commaList'].includes(kind)) return [];
  return ['count', 'port', 'amount'].includes(kind) ? 0 : '';
}
