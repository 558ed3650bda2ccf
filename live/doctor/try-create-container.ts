import { randomBytes } from 'node:crypto';
import type Docker from 'dockerode';
import {
  type ContainerEngineClient,
  containerCreateOptions,
  type DockerSettings,
  parseContainerUser,
} from '../agent/index.ts';

type Settings = Parameters<typeof containerCreateOptions>[0];
type Request = Parameters<typeof containerCreateOptions>[1];
type Trial = Partial<Pick<Request, 'mounts' | 'argv'> & Pick<Settings, 'gpus'>>;

/**
 * Asks Docker whether a kernel's container could have these mounts or GPUs. Only Docker can tell,
 * because the doctor may itself run in a container, with different files and programs than the
 * machine. Docker checks mounts when it creates a container, and GPUs when it starts the container.
 * Returns the exit code of `argv`, which runs as the kernels' user.
 * @throws NbosError with Docker's refusal, or image-missing
 */
export async function tryCreateContainer(
  engine: ContainerEngineClient,
  { image, user }: DockerSettings,
  { mounts = [], gpus, argv = ['true'] }: Trial,
): Promise<number> {
  const name = `nbos-doctor-${randomBytes(6).toString('hex')}`;
  const { uid, gid } = parseContainerUser(user);
  const creation = containerCreateOptions(
    {
      image,
      system: 'doctor',
      host: 'doctor',
      user: `${uid}:${gid}`,
      network: 'none',
      seccomp: false,
      limits: { cpus: 0, memoryMb: 0, pids: 0, shmMb: 0 },
      gpus: gpus ?? { devices: [], deviceRequests: [], env: {} },
    },
    { name, kind: 'probe', argv, env: {}, cwd: '/', directory: '', niced: false, mounts },
  );
  const what = 'a trial container';
  try {
    await engine.ask(what, (docker) => docker.createContainer(creation), { image });
    await engine.ask(what, (docker) => docker.getContainer(name).start());
    return await engine.ask(what, () => engine.exitCode(name));
  } finally {
    // Remove by name: a create request that timed out may still have succeeded.
    const remove = (docker: Docker): Promise<unknown> =>
      docker.getContainer(name).remove({ force: true, v: true });
    await engine.ask(what, remove).catch(() => undefined);
  }
}
