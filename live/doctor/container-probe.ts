import { randomBytes } from 'node:crypto';
import { access, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type Docker from 'dockerode';
import { succeeds } from '../../util/async/succeeds.ts';
import {
  bindMountOf,
  type ContainerEngineClient,
  chownToContainerUser,
  containerCreateOptions,
  containerLogTail,
  type DockerSettings,
  demuxDockerLog,
  parseContainerUser,
  workspaceMountOf,
} from '../agent/index.ts';
import { PROBE_SCRIPT, PROBE_SOCKET_NAME } from './python-probe.ts';

const RUN_MS = 40_000;

/** How a throw-away container ended and what it printed. */
export interface ProbeContainerResult {
  code: number;
  outOfMemory: boolean;
  /** the container's standard output, whose last line is the probe script's JSON result */
  output: string;
  words: string;
  /** whether the Unix socket that the script created in the container is visible on this machine */
  socketSeen: boolean;
}

/** Settings of the throw-away container in which the doctor runs its diagnostic Python script. */
export interface ProbeOptions {
  /** path of the Python interpreter inside the image; `python3` by default */
  python?: string | undefined;
  engine: ContainerEngineClient;
  docker: DockerSettings;
  workspace: string;
  /** whether Docker supports seccomp filtering of system calls */
  seccomp: boolean;
}

/**
 * Runs the diagnostic Python script in a container that is configured like a kernel's, and always
 * removes the container afterwards.
 * @throws NbosError engine-absent, engine-denied, engine-failed, image-missing, usage
 */
export async function runContainerProbe(options: ProbeOptions): Promise<ProbeContainerResult> {
  const { engine, docker } = options;
  const owner = parseContainerUser(docker.user);
  const directory = await mkdtemp(join(tmpdir(), 'nbos-doctor-'));
  const name = `nbos-doctor-${randomBytes(6).toString('hex')}`;
  try {
    await chownToContainerUser(directory, owner);
    const creation = await probeCreation(options, `${owner.uid}:${owner.gid}`, { name, directory });
    const create = (at: Docker): Promise<unknown> => at.createContainer(creation);
    await engine.ask('a container to look into', create, { image: docker.image });
    const ended = await ranIn(engine, name);
    const socketSeen = await succeeds(access(join(directory, PROBE_SOCKET_NAME)));
    return { ...ended, socketSeen };
  } finally {
    // Remove by name: a create request that timed out may still have succeeded.
    const remove = (at: Docker): Promise<unknown> =>
      at.getContainer(name).remove({ force: true, v: true });
    await engine.ask('removing it', remove).catch(() => undefined);
    await rm(directory, { recursive: true, force: true });
  }
}

async function ranIn(
  engine: ContainerEngineClient,
  name: string,
): Promise<Omit<ProbeContainerResult, 'socketSeen'>> {
  const container = engine.docker.getContainer(name);
  let refused = '';
  await engine
    .ask('its start', () => container.start())
    .catch((error: Error) => {
      // Keep Docker's error instead of throwing. The caller uses it to diagnose the failed start.
      refused = error.message;
    });
  if (refused === '') await engine.ask('its end', () => engine.exitCode(name), { ms: RUN_MS });
  const { State: state } = await engine.ask('its state', () => container.inspect());
  const log = await engine.ask('its log', () => container.logs({ stdout: true }));
  return {
    code: refused !== '' && state.ExitCode === 0 ? 125 : state.ExitCode,
    outOfMemory: state.OOMKilled,
    output: demuxDockerLog(log),
    words:
      (await engine.ask('its log', () => containerLogTail(container))) || state.Error || refused,
  };
}

async function probeCreation(
  { docker, workspace, seccomp, python = 'python3' }: ProbeOptions,
  user: string,
  { name, directory }: { name: string; directory: string },
): Promise<Docker.ContainerCreateOptions> {
  const { image, network, cpus, memoryMb, pids, shmMb, mount } = docker;
  const system = 'doctor';
  return containerCreateOptions(
    {
      image,
      system,
      host: system,
      user,
      network,
      seccomp,
      limits: { cpus, memoryMb, pids, shmMb },
      gpus: { devices: [], deviceRequests: [], env: {} },
    },
    {
      name,
      kind: 'probe',
      directory,
      env: {},
      cwd: workspace,
      niced: false,
      argv: [python, '-c', PROBE_SCRIPT, workspace, directory],
      mounts: [
        bindMountOf(directory),
        ...(await workspaceMountOf({ workspace, workspaceMount: mount, system })),
      ],
    },
  );
}
