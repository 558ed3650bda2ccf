import type { NetworkInspectInfo } from 'dockerode';
import { ICC_OPTION, OWN_NETWORK } from '../../grants/network.ts';
import { type Engine, statusOf } from './engine.ts';

/** Whether containers on this network can reach each other. A missing network proves nothing. */
export async function isOpenNetwork(engine: Engine, name: string): Promise<boolean> {
  if (name === 'none') return false;
  const found = await inspect(engine, name);
  return found?.Driver !== 'bridge' || found.Options?.[ICC_OPTION] !== 'false';
}

/** Creates the network that keeps users apart, unless it exists. Returns whether it did. */
export async function provideOwnNetwork(engine: Engine): Promise<boolean> {
  if ((await inspect(engine, OWN_NETWORK)) !== undefined) return false;
  const network = { Name: OWN_NETWORK, CheckDuplicate: true, Options: { [ICC_OPTION]: 'false' } };
  await engine.ask(`creation of the network ${OWN_NETWORK}`, (docker) =>
    docker.createNetwork(network),
  );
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
