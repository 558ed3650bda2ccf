import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import {
  type ClusterAccessSettings,
  dataFolder,
  readClusterFile,
  type SiteFileInUse,
  type StoredClusterSettings,
} from './cluster-file.ts';
import {
  ALL_GATEWAY_SETTINGS,
  DOCKER_SETTING_DEFINITIONS,
  filterSettings,
  NONE_VALUE,
  type Settings,
  withoutDockerSettings,
} from './settings.ts';
import { configuredDataFolder, readSiteFile, type SiteFile } from './site-file.ts';
import { settingNamesInSection } from './stored-settings.ts';

const ACCESS_NAMES = settingNamesInSection('access');
const ACCESS_FILES = ['tls-cert', 'tls-key', 'openid'] as const;

const WHEN_DELETED: Settings = Object.fromEntries(
  Object.entries(ALL_GATEWAY_SETTINGS).flatMap(([name, { whenDeleted }]) =>
    whenDeleted === undefined ? [] : [[name, whenDeleted]],
  ),
);

/** A gateway's settings for one start, merged from flags, the site file and the previous start. */
export interface GatewayStartSettings {
  /** settings from flags and the site file, plus the remembered URL, TLS and login settings */
  given: Settings;
  site: SiteFile | undefined;
  /**
   * names of settings given as flags now, or whose flag overrode the site file at an earlier start
   */
  overruled: string[];
  /** whether this is the system's first start */
  isNew: boolean;
  /** the access settings and site file details to store in cluster.json for the next start */
  kept: Pick<StoredClusterSettings, 'access' | 'site'>;
}

/**
 * Merges a gateway's settings. Flags override the site file, which overrides the stored access
 * settings. Without --config, the site file of the last start is read, and flags that overrode it
 * then still apply.
 * @throws NbosError as readSiteFile and readClusterFile
 */
export function mergeGatewaySettings(flags: Settings): GatewayStartSettings {
  const data = dataFolder(configuredDataFolder(flags));
  const before = readClusterFile(data);
  const inUse = flags.config === undefined ? before?.site : undefined;
  const site = siteOf(flags, inUse, data);
  const wasOff = inUse?.overruled.includes('docker') === true && before?.docker === undefined;
  const isOff = flags.docker === undefined ? wasOff : flags.docker === NONE_VALUE;
  const inFile = site?.gateway ?? {};
  const said = isOff ? withoutDockerSettings(inFile) : inFile;
  const overruled = Object.keys(said).filter(
    (name) => name in flags || inUse?.overruled.includes(name),
  );
  const hasNoContainers = isOff || said.docker === NONE_VALUE;
  const isDeleted = (name: string): boolean =>
    !(name in said) && !(name in flags) && !(hasNoContainers && name in DOCKER_SETTING_DEFINITIONS);
  const justDeleted = (before?.site?.said ?? []).filter(isDeleted);
  const deleted = [...(before?.site?.deleted ?? []).filter(isDeleted), ...justDeleted];
  const now: Settings = {
    ...filterSettings(WHEN_DELETED, (name) => justDeleted.includes(name)),
    ...filterSettings(said, (name) => !overruled.includes(name)),
    ...flags,
  };
  const access = accessOf(before?.access ?? {}, now);
  const set = settingWords(flags, inUse);
  const rest = filterSettings(now, (name) => !ACCESS_NAMES.includes(name));
  const inUseNow = site?.hasSettings && {
    path: site.path,
    said: Object.keys(said),
    overruled,
    deleted,
    set,
  };
  return {
    given: { ...rest, ...access, data, set, config: site?.path },
    site,
    overruled: [...Object.keys(flags), ...overruled],
    isNew: before === undefined,
    kept: { access, ...(inUseNow && { site: inUseNow }) },
  };
}

/** The files outside its data directory without which a gateway does not start. */
export function requiredExternalFiles({ access = {}, site }: StoredClusterSettings): string[] {
  return [
    ...new Set(
      [site?.path, ...ACCESS_FILES.map((name) => access[name])].flatMap((path) => path ?? []),
    ),
  ];
}

function siteOf(
  flags: Settings,
  inUse: SiteFileInUse | undefined,
  data: string,
): SiteFile | undefined {
  if (inUse !== undefined && !existsSync(inUse.path))
    throw new NbosError(
      'file-not-found',
      `the system in ${data} is described by ${inUse.path}, which is not there`,
      'Put it back, name another file with --config, or start without one: --config none.',
    );
  const file = flags.config ?? inUse?.path ?? NONE_VALUE;
  return file === NONE_VALUE ? undefined : readSiteFile(file);
}

function accessOf(before: ClusterAccessSettings, now: Settings): ClusterAccessSettings {
  const all: Record<string, unknown> = { ...before };
  // A new TLS certificate clears the remembered --behind-proxy, and a given hub URL clears the
  // remembered --jupyterhub-admins. Trust in the old setup must not carry over to the new one.
  if (now['tls-cert'] !== undefined && now['tls-cert'] !== NONE_VALUE) delete all['behind-proxy'];
  if (now.jupyterhub !== undefined) delete all['jupyterhub-admins'];
  if (now['tls-cert'] === NONE_VALUE) delete all['tls-key'];
  Object.assign(
    all,
    filterSettings(now, (name) => ACCESS_NAMES.includes(name)),
  );
  const access = filterSettings(all, (name) => all[name] !== NONE_VALUE && all[name] !== false);
  const files = ACCESS_FILES.filter((name) => name in access);
  return {
    ...access,
    ...Object.fromEntries(files.map((name) => [name, resolve(String(all[name]))])),
  };
}

/** The --set arguments in effect: the latest for each option. */
function settingWords(
  { replicas, set = [] }: Settings,
  inUse: SiteFileInUse | undefined,
): string[] {
  const words = [...(inUse?.set ?? []), ...set];
  if (replicas !== undefined && replicas % 2 === 1) words.push(`replicas=${replicas}`);
  return [...new Map(words.map((word) => [word.split('=')[0], word])).values()];
}
