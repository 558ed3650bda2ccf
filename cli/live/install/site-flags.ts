import { resolve } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { DEFAULT_IMAGE } from '../../../live/agent/index.ts';
import {
  GATEWAY_DATA_FOLDER,
  INSTALLED_PORT,
  type InstalledSiteFile,
} from '../../../live/launch/install/installed-paths.ts';
import { DEFAULT_DOCKER_NETWORK } from '../../../live/protocol/grants/docker-network-isolation.ts';
import { hasClusterFile, readClusterFile } from '../../../live/site/cluster-file.ts';
import { parsePublicUrl, readTlsFiles } from '../../../live/site/resolve-cluster-settings.ts';
import { getBoolean, getString, type ParsedArguments } from '../../arguments.ts';

const HTTPS_PORT = 443;

/**
 * The site with the given flags applied. All else stays, so that a repeated run needs no flags.
 * @throws NbosError usage, file-not-found
 */
export function applyFlagsToSite(
  before: InstalledSiteFile,
  given: ParsedArguments,
): InstalledSiteFile {
  const path = (name: string): string | undefined => {
    const text = getString(given, name);
    return text && resolve(text);
  };
  const [workspace, data, tlsCert, tlsKey] = ['workspace', 'data', 'tls-cert', 'tls-key'].map(path);
  readTlsFiles({ 'tls-cert': tlsCert, 'tls-key': tlsKey });
  const gateway = {
    ...before.gateway,
    ...addressOf(given),
    ...(data && { data }),
    ...(tlsCert && { tlsCert, tlsKey }),
  };
  const site = { ...before, ...(workspace && { workspace }), gateway };
  const [python, image, network] = ['python', 'image', 'network'].map((name) =>
    getString(given, name),
  );
  if (!(getBoolean(given, 'docker') ?? before.docker)) {
    if (image || network) throw new NbosError('usage', '--image and --network need --docker');
    // A gateway remembers a setting that is merely left out.
    if (before.docker) site.docker = false;
    if (python) site.python = python.includes('/') ? resolve(python) : python;
    return site;
  }
  if (python)
    throw new NbosError('usage', '--python has no effect with Docker: the image has its own');
  delete site.python;
  const docker = {
    ...Object(before.docker || { image: firstImageOf(site), network: DEFAULT_DOCKER_NETWORK }),
    ...(image && { image }),
    ...(network && { network }),
  };
  return { ...site, docker: Object.keys(docker).length === 0 || docker };
}

/** The image of a site file that gets containers. The site's data may be older than its file. */
function firstImageOf({ gateway }: InstalledSiteFile): string {
  const data = String(gateway?.['data'] ?? GATEWAY_DATA_FOLDER);
  // Without root, a dry run cannot enter the data directory.
  const stored = hasClusterFile(data) ? readClusterFile(data) : undefined;
  return stored?.docker?.image ?? DEFAULT_IMAGE;
}

function addressOf(given: ParsedArguments): { url?: string; port?: number } {
  const url = parsePublicUrl({ url: getString(given, 'url') });
  if (url === undefined) return {};
  const { protocol, port, hostname: name } = new URL(url);
  if (protocol === 'https:') return { url, port: Number(port || HTTPS_PORT) };
  throw new NbosError('usage', '--url: expected https', `Write https://${name}:${INSTALLED_PORT}.`);
}
