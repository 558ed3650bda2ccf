import { bracketed, isWildcard, parseAddress } from '../../../live/wire/addresses.ts';
import { type Arguments, textOf } from '../../arguments.ts';
import type { SiteSettings } from './schema.ts';
import { readSite } from './site-file.ts';

/** Lists that a command line joins by commas. */
const COMMA_LISTS = ['join', 'voters'];

/** The members of a section as the flags that they stand for. */
function flagsOf(section: object = {}): Arguments {
  const given = Object.entries(section).filter(([, value]) => value !== undefined);
  return Object.fromEntries(
    given.map(([key, value]) => [
      key.replaceAll(/[A-Z]/g, (capital) => `-${capital.toLowerCase()}`),
      COMMA_LISTS.includes(key) ? value.join(',') || 'none' : value,
    ]),
  );
}

/** What gateway and hosts have in common. `hasContainers`: false where a flag says otherwise. */
function sharedFlags(settings: SiteSettings, hasContainers: boolean): Arguments {
  const { workspace, store, python, kernelEnv, docker } = settings;
  const shared = flagsOf({ workspace, store, python, kernelEnv });
  if (docker === undefined) return shared;
  if (docker === false || !hasContainers) return { ...shared, docker: 'none' };
  const { engine = '', ...rest } = docker === true ? {} : docker;
  return { ...shared, ...flagsOf(rest), docker: engine };
}

export function gatewayFlags(settings: SiteSettings, hasContainers: boolean): Arguments {
  const { python, gateway } = settings;
  // The Python of hosts that join need not be on the gateway's machine.
  const own = { ...settings, python: gateway?.listen === undefined ? python : undefined };
  return { ...sharedFlags(own, hasContainers), ...flagsOf(gateway) };
}

/** The arguments of a command for a host, over what the file of --config says of hosts. */
export function hostArguments(given: Arguments): Arguments {
  const file = textOf(given, 'config');
  if (file === undefined) return given;
  const { settings } = readSite(file);
  const agents = flagsOf({ join: linkOf(settings), ...settings.agents });
  return { ...sharedFlags(settings, given['docker'] !== 'none'), ...agents, ...stated(given) };
}

/** --data, else the gateway's data directory in the file of --config. */
export function gatewayData(given: Arguments): string | undefined {
  const file = textOf(given, 'config');
  const site = file === undefined || file === 'none' ? undefined : readSite(file);
  return textOf(given, 'data') ?? site?.settings.gateway?.data;
}

/** The parser lists some flags that were not given. */
export function stated(given: Arguments): Arguments {
  return Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
}

/** Where hosts find the only gateway; undefined when the file does not tell. */
export function linkOf({ gateway }: SiteSettings): string[] | undefined {
  const address = parseAddress(gateway?.listen ?? '');
  if (address === undefined) return undefined;
  if (!isWildcard(address.host)) return [`${bracketed(address.host)}:${address.port}`];
  return gateway?.url === undefined
    ? undefined
    : [`${new URL(gateway.url).hostname}:${address.port}`];
}
