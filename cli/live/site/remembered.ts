import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { type Arguments, numberOf, textOf, wordsOf } from '../../arguments.ts';
import {
  type Access,
  type ClusterFile,
  dataFolder,
  readCluster,
  type SiteInUse,
} from '../serve/cluster-file.ts';
import { readSite, type Site } from './site-file.ts';
import { gatewayData, gatewayFlags, stated } from './site-flags.ts';

const NONE = 'none';
const ACCESS_FILES = ['tls-cert', 'tls-key', 'openid'] as const;
const ACCESS = [...ACCESS_FILES, 'url', 'behind-proxy', 'jupyterhub', 'jupyterhub-admins'] as const;

/**
 * What a setting becomes when it is deleted from the site file. These open something, so they
 * close again. All others stay as they were: a lost line must not switch off TLS or containers.
 */
const WHEN_DELETED: Arguments = {
  url: NONE,
  openid: NONE,
  jupyterhub: NONE,
  network: NONE,
  'kernel-env': [NONE],
  'behind-proxy': false,
  'jupyterhub-admins': false,
  'shared-workspace': false,
  'trust-users': false,
  'enable-faults': false,
};

export interface GatewayStart {
  /** the flags that count now */
  given: Arguments;
  /** what the next start must know of them */
  kept: Pick<ClusterFile, 'access' | 'site'>;
}

/**
 * A gateway's flags, over its site file, over how it was reached and protected before. Without
 * --config it reads the site file of its last start, and flags that overruled that file still do.
 * @throws NbosError as readSite and readCluster
 */
export function gatewayStart(typed: Arguments): GatewayStart {
  const flags = stated(typed);
  const data = dataFolder(gatewayData(flags));
  const before = readCluster(data);
  const inUse = flags['config'] === undefined ? before?.site : undefined;
  const site = siteOf(flags, inUse, data);
  const wasOff = inUse?.overruled.includes('docker') === true && before?.docker === undefined;
  const isOff = flags['docker'] === undefined ? wasOff : flags['docker'] === NONE;
  const said = site === undefined ? {} : gatewayFlags(site.settings, !isOff);
  const overruled = Object.keys(said).filter(
    (name) => name in flags || inUse?.overruled.includes(name),
  );
  const deleted = (before?.site?.said ?? []).filter(
    (name) => !(name in said) && !(name === 'network' && (isOff || said['docker'] === NONE)),
  );
  const now = {
    ...only(WHEN_DELETED, (name) => deleted.includes(name)),
    ...only(said, (name) => !overruled.includes(name)),
    ...flags,
  };
  const access = accessOf(before?.access ?? {}, now);
  const set = settingWords(flags, inUse);
  const rest = only(now, (name) => !(ACCESS as readonly string[]).includes(name));
  const isSite = site !== undefined && Object.keys(site.settings).length > 0;
  return {
    given: { ...rest, ...access, data, set, config: site?.path },
    kept: {
      access,
      ...(isSite ? { site: { path: site.path, said: Object.keys(said), overruled, set } } : {}),
    },
  };
}

/** The files outside its data directory without which a gateway does not start. */
export function outsideFiles({ access = {}, site }: ClusterFile): string[] {
  return [
    ...new Set(
      [site?.path, ...ACCESS_FILES.map((name) => access[name])].flatMap((path) => path ?? []),
    ),
  ];
}

function siteOf(flags: Arguments, inUse: SiteInUse | undefined, data: string): Site | undefined {
  if (inUse !== undefined && !existsSync(inUse.path))
    throw new NbosError(
      'file-not-found',
      `the system in ${data} is described by ${inUse.path}, which is not there`,
      'Put it back, name another file with --config, or start without one: --config none.',
    );
  const file = textOf(flags, 'config') ?? inUse?.path ?? NONE;
  return file === NONE ? undefined : readSite(file);
}

function accessOf(before: Access, now: Arguments): Access {
  const all: Record<string, unknown> = { ...before };
  // Trust in a proxy or in a hub's administrators is not inherited by what replaces them.
  if (now['tls-cert'] !== undefined && now['tls-cert'] !== NONE) delete all['behind-proxy'];
  if (now['jupyterhub'] !== undefined) delete all['jupyterhub-admins'];
  if (now['tls-cert'] === NONE) delete all['tls-key'];
  for (const name of ACCESS.filter((each) => each in now))
    all[name] = typeof now[name] === 'boolean' ? now[name] : textOf(now, name);
  const access = only(all, (name) => all[name] !== NONE && all[name] !== false);
  const files = ACCESS_FILES.filter((name) => name in access);
  return {
    ...access,
    ...Object.fromEntries(files.map((name) => [name, resolve(String(all[name]))])),
  };
}

/** The words of --set that still count, one for each option. */
function settingWords(flags: Arguments, inUse: SiteInUse | undefined): string[] {
  const replicas = numberOf(flags, 'replicas');
  const words = [...(inUse?.set ?? []), ...wordsOf(flags, 'set')];
  if (replicas !== undefined && replicas % 2 === 1) words.push(`replicas=${replicas}`);
  return [...new Map(words.map((word) => [word.split('=')[0], word])).values()];
}

function only(flags: Arguments, isWanted: (name: string) => boolean): Arguments {
  return Object.fromEntries(Object.entries(flags).filter(([name]) => isWanted(name)));
}
