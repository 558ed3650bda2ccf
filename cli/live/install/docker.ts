import { engineAt, provideOwnNetwork } from '../../../live/agent/index.ts';
import { OWN_NETWORK } from '../../../live/grants/network.ts';
import { type Arguments, printNote } from '../../arguments.ts';
import { provideImage } from '../image-actions.ts';
import { describedDocker } from '../options/docker-options.ts';
import type { Settings } from '../settings/settings.ts';

const REACH = `made the Docker network ${OWN_NETWORK}. Kernels cannot reach each other on it.
  They do reach all that this machine reaches: the internet, your local network,
  a cloud's metadata service, and this machine's ports except on 127.0.0.1.
  To give kernels no network, run this on the first server: sudo nbos install --network none`;

/**
 * Creates the kernels' Docker image and network, if they have NotebookOS's names and are missing.
 */
export async function prepareDocker(settings: Settings, output: Arguments): Promise<void> {
  const docker = describedDocker(settings, undefined);
  if (docker === undefined) return;
  await provideImage(docker, output);
  if (await provideOwnNetwork(engineAt(docker.engine, process.env), docker.network))
    printNote(output, REACH);
}
