import type { NetworkInspectInfo } from 'dockerode';
import { ICC_OPTION, OWN_NETWORK } from '../../grants/network.ts';
import { type Engine, statusOf } from './engine.ts';

const MTU_OPTION = 'com.docker.network.driver.mtu';

/** Whether containers on this network can reach each other. A missing network proves nothing. */
export async function isOpenNetwork(engine: Engine, name: string): Promise<boolean> {
  if (name === 'none') return false;
  const found = await inspect(engine, name);
  return found?.Driver !== 'bridge' || found.Options?.[ICC_OPTION] !== 'false';
}

/**
 * Creates the network that keeps users apart, if `name` is that one and it is missing, as after
 * `docker system prune`. Returns whether it was missing.
 */
export async function provideOwnNetwork(engine: Engine, name: string): Promise<boolean> {
  if (name !== OWN_NETWORK || (await inspect(engine, name)) !== undefined) return false;
  // The engine's own setting of the MTU applies only to its default bridge.
  const mtu = (await inspect(engine, 'bridge'))?.Options?.[MTU_OPTION];
  const Options = { [ICC_OPTION]: 'false', ...(mtu && { [MTU_OPTION]: mtu }) };
  await engine
    .ask(`creation of the network ${name}`, (docker) =>
      docker.createNetwork({ Name: name, CheckDuplicate: true, Options }),
    )
    .catch((error: unknown) => {
      // Another process has created it meanwhile.
      if (statusOf(error) !== 409) throw error;
    });
  return true;
}

function inspect(engine: Engine, name: string): Promise<NetworkInspectInfo | undefined> {
  return engine
    .ask(`the network ${name}`, (docker) => docker.getNetwork(name).inspect())
    .catch((error: unknown) => {
      if (statusOf(error) !== 404) throw error;
      return undefined;
    });
}
