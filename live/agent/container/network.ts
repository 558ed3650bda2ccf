import type { NetworkInspectInfo } from 'dockerode';
import {
  DEFAULT_DOCKER_NETWORK,
  INTER_CONTAINER_OPTION,
} from '../../protocol/grants/docker-network-isolation.ts';
import { type ContainerEngineClient, engineErrorStatus } from './engine-client.ts';

const MTU_OPTION = 'com.docker.network.driver.mtu';

/** Whether containers on this network can reach each other. A missing network proves nothing. */
export async function allowsContainerTraffic(
  engine: ContainerEngineClient,
  name: string,
): Promise<boolean> {
  if (name === 'none') return false;
  const found = await inspect(engine, name);
  return found?.Driver !== 'bridge' || found.Options?.[INTER_CONTAINER_OPTION] !== 'false';
}

/**
 * Creates the network that keeps users apart, if `name` is that one and it is missing, as after
 * `docker system prune`. Returns whether it was missing.
 */
export async function ensureIsolatedNetwork(
  engine: ContainerEngineClient,
  name: string,
): Promise<boolean> {
  if (name !== DEFAULT_DOCKER_NETWORK || (await inspect(engine, name)) !== undefined) return false;
  // The engine's own setting of the MTU applies only to its default bridge.
  const mtu = (await inspect(engine, 'bridge'))?.Options?.[MTU_OPTION];
  const Options = { [INTER_CONTAINER_OPTION]: 'false', ...(mtu && { [MTU_OPTION]: mtu }) };
  await engine
    .ask(`creation of the network ${name}`, (docker) =>
      docker.createNetwork({ Name: name, CheckDuplicate: true, Options }),
    )
    .catch((error: unknown) => {
      // Another process has created it meanwhile.
      if (engineErrorStatus(error) !== 409) throw error;
    });
  return true;
}

function inspect(
  engine: ContainerEngineClient,
  name: string,
): Promise<NetworkInspectInfo | undefined> {
  return engine
    .ask(`the network ${name}`, (docker) => docker.getNetwork(name).inspect())
    .catch((error: unknown) => {
      if (engineErrorStatus(error) !== 404) throw error;
      return undefined;
    });
}
