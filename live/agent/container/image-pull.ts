import type { ImageInspectInfo } from 'dockerode';
import { NbosError } from '../../../core/errors.ts';
import type { ProcessLogger } from '../kernel/launcher.ts';
import { type ContainerEngineClient, imageMissingError } from './engine-client.ts';
import { registryCredentialsFor, registryOf } from './registry-login.ts';

const PROGRESS_EVERY_MS = 5_000;
/** These images are built locally and never pulled: on Docker Hub anybody may own the name. */
const OF_THIS_PROJECT = /^notebookos\//;

/** Matches a registry's authentication errors. */
const UNKNOWN_USER = /no basic auth credentials|unauthorized|denied|authentication required/i;
/** Image pulls in progress, by engine and image, so that agents in one process share a pull. */
const pulls = new Map<string, Promise<void>>();

interface Progress {
  id?: string;
  status?: string;
  progressDetail?: { current?: number; total?: number };
  error?: string;
}

/**
 * Inspects a kernel image, first pulling it with Docker's configured login if it is missing. `note`
 * receives progress messages. Rejects `image-missing`, and like Engine.ask.
 */
export async function inspectOrPullImage(
  engine: ContainerEngineClient,
  image: string,
  log: ProcessLogger,
  note: (text: string) => void = () => {},
): Promise<ImageInspectInfo> {
  const inspect = (): Promise<ImageInspectInfo> =>
    engine.ask(`image ${image}`, (docker) => docker.getImage(image).inspect(), { image });
  try {
    return await inspect();
  } catch (error) {
    const missing = error instanceof NbosError && error.code === 'image-missing';
    if (!missing || OF_THIS_PROJECT.test(image)) throw error;
  }
  const key = `${engine.place} ${image}`;
  const pulling = pulls.get(key) ?? pull(engine, image, log, note).finally(() => pulls.delete(key));
  pulls.set(key, pulling);
  await pulling;
  return inspect();
}

async function pull(
  engine: ContainerEngineClient,
  image: string,
  log: ProcessLogger,
  note: (text: string) => void,
): Promise<void> {
  log.info({ image }, 'pulling the image of kernels');
  note(`pulling ${image}`);
  const { pullStallMs } = engine.limits;
  const what = `pull of ${image}`;
  const layers = new Map<string, { current: number; total: number }>();
  let saidAt = 0;
  let stalled: NodeJS.Timeout | undefined;
  let stream: NodeJS.ReadableStream | undefined;
  const registry = registryOf(image);
  const authconfig = await registryCredentialsFor(image, process.env);
  try {
    const begin = (docker: ContainerEngineClient['docker']) =>
      docker.pull(image, authconfig && { authconfig });
    const coming = await engine.ask(what, begin, { ms: pullStallMs });
    stream = coming;
    await new Promise<void>((resolve, reject) => {
      const stall = (): void => reject(new Error(`no data arrived for ${pullStallMs} ms`));
      stalled = setTimeout(stall, pullStallMs);
      let broken = '';
      const ended = (error: Error | null): void => {
        if (error !== null || broken !== '') reject(error ?? new Error(broken));
        else resolve();
      };
      engine.docker.modem.followProgress(coming, ended, (event: Progress) => {
        stalled?.refresh();
        broken ||= event.error ?? '';
        const { current, total } = event.progressDetail ?? {};
        const again = /^Retrying/.test(event.status ?? '') ? `; a layer broke off` : '';
        if (event.id !== undefined && current !== undefined && total !== undefined)
          layers.set(event.id, { current, total });
        if (performance.now() - saidAt < PROGRESS_EVERY_MS) return;
        saidAt = performance.now();
        const { doneMb, ofMb } = megabytes([...layers.values()]);
        log.info({ image, doneMb, ofMb }, 'pulling the image of kernels');
        note(`pulling ${image}: ${doneMb} of ${ofMb} MB${again}`);
      });
    });
  } catch (error) {
    (stream as { destroy?: () => void } | undefined)?.destroy?.();
    const { message, hint } = imageMissingError(engine.place, image);
    const reason = (error as Error).message;
    const login =
      `${authconfig ? 'The login was refused' : 'No login was found'}. As the agent's user, run ` +
      `docker login ${registry}; or set DOCKER_CONFIG to a folder whose config.json has one.`;
    throw new NbosError(
      'image-missing',
      `${message}: ${reason}`,
      UNKNOWN_USER.test(reason) ? login : hint,
    );
  } finally {
    clearTimeout(stalled);
  }
}

function megabytes(layers: readonly { current: number; total: number }[]) {
  const sum = (key: 'current' | 'total'): number =>
    Math.round(layers.reduce((all, layer) => all + layer[key], 0) / 1e6);
  return { doneMb: sum('current'), ofMb: sum('total') };
}
