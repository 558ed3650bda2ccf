import { ICC_OPTION } from '../../grants/network.ts';
import { type Engine, statusOf } from './engine.ts';

/** Whether containers on this network can reach each other. A missing network proves nothing. */
export async function isOpenNetwork(engine: Engine, name: string): Promise<boolean> {
  if (name === 'none') return false;
  const found = await engine
    .ask(`the network ${name}`, (docker) => docker.getNetwork(name).inspect())
    .catch((error: unknown) => {
      if (statusOf(error) !== 404) throw error;
    });
  return found?.Driver !== 'bridge' || found.Options?.[ICC_OPTION] !== 'false';
}
