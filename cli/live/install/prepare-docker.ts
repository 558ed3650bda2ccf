import { createEngineClient, ensureIsolatedNetwork } from '../../../live/agent/index.ts';
import { DEFAULT_DOCKER_NETWORK } from '../../../live/protocol/grants/docker-network-isolation.ts';
import { resolveDockerSettings } from '../../../live/site/docker-options.ts';
import type { Settings } from '../../../live/site/settings.ts';
import { type ParsedArguments, printNote } from '../../arguments.ts';
import { buildImageIfMissing } from '../image-actions.ts';

const REACH = `\
made the Docker network ${DEFAULT_DOCKER_NETWORK}. Kernels cannot reach each other on it.
  They do reach all that this machine reaches: the internet, your local network,
  a cloud's metadata service, and this machine's ports except on 127.0.0.1.
  To give kernels no network, run this on the first server: sudo nbos install --network none`;

/**
 * Creates the kernels' Docker image and network, if they have NotebookOS's names and are missing.
 */
export async function ensureDockerImageAndNetwork(
  settings: Settings,
  output: ParsedArguments,
): Promise<void> {
  const docker = resolveDockerSettings(settings, undefined);
  if (docker === undefined) return;
  await buildImageIfMissing(docker, output);
  if (await ensureIsolatedNetwork(createEngineClient(docker.engine, process.env), docker.network))
    printNote(output, REACH);
}
