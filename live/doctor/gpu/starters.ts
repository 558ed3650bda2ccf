import { execFile } from 'node:child_process';
import { basename } from 'node:path';
import { promisify } from 'node:util';
import type Docker from 'dockerode';
import { lastLines } from '../../agent/container/container-exit.ts';
import { bindOf, creationOf } from '../../agent/container/container-request.ts';
import type { DockerSettings } from '../../agent/container/docker-settings.ts';
import type { Engine } from '../../agent/container/engine.ts';
import { own } from '../../agent/container/state-share.ts';
import { ownerOf } from '../../agent/container/workspace-mount.ts';
import type { GpuAccess } from '../../agent/gpu/access.ts';
import { cdiDevices } from '../../agent/gpu/cdi.ts';
import { inheritedEnvironment } from '../../agent/kernel/environment/environment.ts';
import { findPython } from '../../agent/kernel/environment/python.ts';
import { hasSeccomp, infoOf } from '../engine-info.ts';
import type { Subject } from '../subject.ts';
import type { Starter } from './trial-process.ts';

/**
 * Returns a function that starts Python test processes in the same way as this host starts kernels:
 * in containers, or as plain processes.
 * @throws NbosError python-missing, engine-absent
 */
export function starterOf(subject: Subject, access: GpuAccess): Promise<Starter> {
  const { engine, docker } = subject;
  return engine && docker ? inContainers(engine, docker, access) : asProcesses(subject);
}

async function asProcesses({ python, env: outer, workspace }: Subject): Promise<Starter> {
  const { path } = await findPython({ python, outer, cwd: workspace });
  const env = { ...inheritedEnvironment(outer), CUDA_DEVICE_ORDER: 'PCI_BUS_ID' };
  return async (cwd, words) => {
    const running = promisify(execFile)(path, words, { cwd, env });
    const { child } = running;
    const ended = running.then(
      () => '',
      ({ stderr = '', signal }) => String(stderr).trim().split('\n').pop() || (signal ?? ''),
    );
    const kill = async (): Promise<void> => {
      child.kill('SIGKILL');
      await ended;
    };
    return { pid: child.pid ?? 0, ended, kill };
  };
}

async function inContainers(
  engine: Engine,
  docker: DockerSettings,
  access: GpuAccess,
): Promise<Starter> {
  const info = await infoOf(engine);
  const { image, network, cpus, memoryMb, pids, shmMb } = docker;
  const owner = ownerOf(docker.user);
  const settings = {
    ...{ image, network, system: 'doctor', host: 'doctor', user: `${owner.uid}:${owner.gid}` },
    seccomp: hasSeccomp(info),
    limits: { cpus, memoryMb, pids, shmMb },
    gpus: access.creation(await cdiDevices(info)),
  };
  return async (directory, words) => {
    await own(directory, owner);
    const name = basename(directory);
    const creation = creationOf(settings, {
      ...{ name, kind: 'probe', directory, env: {}, cwd: directory, niced: false },
      argv: ['python3', ...words],
      mounts: [bindOf(directory)],
    });
    const container = engine.docker.getContainer(name);
    const kill = async (): Promise<void> => {
      await engine
        .ask('its removal', () => container.remove({ force: true }))
        .catch(() => undefined);
    };
    try {
      const create = (at: Docker): Promise<unknown> => at.createContainer(creation);
      await engine.ask('a container with GPUs', create, { image });
      await engine.ask('the start of a container with GPUs', () => container.start());
      const { Pid: pid } = (await engine.ask('its state', () => container.inspect())).State;
      await access.started({ id: name, pid });
      const ended = engine
        .exitCode(name)
        .then(() => lastLines(container))
        .catch(() => '');
      return { pid, ended, kill };
    } catch (error) {
      await kill();
      throw error;
    }
  };
}
