import type Docker from 'dockerode';
import type { ProcessLogger } from '../kernel/launcher.ts';
import { type ContainerEngineClient, engineErrorStatus } from './engine-client.ts';

const EVERY_MS = 5_000;

/** Kills and removes a container. Does nothing if it does not exist. */
export async function removeContainer(container: Docker.Container): Promise<void> {
  try {
    await removedOnce(container);
  } catch {
    // The kill fails if the container was being paused at that moment, so unpause it and retry.
    await container.unpause().catch(() => undefined);
    await removedOnce(container);
  }
}

async function removedOnce(container: Docker.Container): Promise<void> {
  try {
    await container.remove({ force: true, v: true });
  } catch (error) {
    // 404: already removed. 409: another request is removing it.
    if (engineErrorStatus(error) !== 404 && engineErrorStatus(error) !== 409) throw error;
  }
}

/**
 * Removes a container in the background, retrying while the engine fails. `mayComeMs`: how long a
 * timed-out request may still create the container.
 */
export function removeContainerLater(
  engine: ContainerEngineClient,
  log: ProcessLogger,
  name: string,
  mayComeMs = 0,
  everyMs = EVERY_MS,
): void {
  const from = performance.now();
  const attempt = async (): Promise<void> => {
    const what = 'removal of a container';
    const isGone = await engine
      .ask(what, (docker) => removeContainer(docker.getContainer(name)))
      .then(
        () => true,
        () => false,
      );
    const tookMs = performance.now() - from;
    if (isGone && tookMs >= mayComeMs) return;
    if (tookMs > engine.limits.containerRemoveMs)
      log.warn({ container: name }, 'a container is left');
    else setTimeout(() => void attempt(), everyMs).unref();
  };
  void attempt();
}
