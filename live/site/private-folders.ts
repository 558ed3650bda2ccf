import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { DockerSettings } from '../agent/index.ts';
import { runningGatewaysFolder } from '../client/running-systems.ts';
import { isInsideFolder } from '../gateway/index.ts';
import { absoluteStoreUrl } from '../stores/open-store.ts';
import { dataFolder } from './cluster-file.ts';
import { socketFolderPath } from './socket-folder.ts';

interface Places {
  workspace: string;
  store?: string | undefined;
  docker?: DockerSettings | undefined;
}

/** The system's private folders, which hold keys, tokens, kernel sockets and saved variables. */
export function privateFolders(data: string, store = ''): string[] {
  const saved = store.startsWith('file:') ? [absoluteStoreUrl(store).slice('file:'.length)] : [];
  return [data, dirname(socketFolderPath(data)), runningGatewaysFolder(), ...saved];
}

/**
 * Rejects a workspace that overlaps the private folders, which its users could then read.
 * @throws NbosError usage, with a hint that suggests a better location
 */
export function rejectPrivateFolderOverlap(
  data: string,
  { workspace, docker, store }: Places,
): void {
  // With --workspace-mount, the workspace is not a folder on this machine.
  if (docker !== undefined && docker.mount !== '') return;
  const real = realPathOf(workspace);
  if (isInsideFolder(real, realPathOf(data)))
    throw new NbosError(
      'usage',
      `the workspace ${workspace} lies in the data directory ${data}`,
      'Start in a folder of notebooks, or name one with --workspace.',
    );
  const exposed = privateFolders(data, store).filter((each) =>
    isInsideFolder(realPathOf(each), real),
  );
  if (exposed.length === 0) return;
  const better = exposed.join() === data ? betterData(data, real) : '';
  const notebooks = join(workspace, 'notebooks');
  throw new NbosError(
    'usage',
    `the workspace ${workspace} holds ${exposed[0]}, where this system keeps secrets`,
    better || `Work in a folder below it: mkdir -p ${notebooks} && cd ${notebooks}.`,
  );
}

/** Resolves symlinks, even if the last parts of the path do not exist yet. */
function realPathOf(path: string): string {
  if (existsSync(path) || dirname(path) === path) return realpathSync(path);
  return join(realPathOf(dirname(path)), basename(path));
}

/** A hint on moving the data directory out of the workspace; '' if no location is suitable. */
function betterData(data: string, workspace: string): string {
  const place = dataFolder(undefined);
  if (isInsideFolder(realPathOf(place), workspace) || existsSync(place)) return '';
  const moving = existsSync(data) ? `mkdir -p ${dirname(place)} && mv ${data} ${place}, then ` : '';
  return `Keep it elsewhere: ${moving}--data ${place}.`;
}
