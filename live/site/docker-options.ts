import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { NbosError } from '../../core/errors.ts';
import {
  DEFAULT_IMAGE,
  type DockerSettings,
  type GpuAccessControl,
  type InstalledSpecs,
  KERNEL_ARGV,
  parseContainerUser,
  type RuntimeFactory,
  raiseAgentPriority,
} from '../agent/index.ts';
import type { LimitOverrides } from '../options.ts';
import { DOCKER_SETTING_DEFINITIONS, type SettingName, type Settings } from './settings.ts';
import { readSiteFile } from './site-file.ts';
import { mergeClusterSection } from './stored-settings.ts';
import { statWorkspaceFolder } from './workspace-folder.ts';

export const DOCKER_SCHEMA = z.object({
  engine: z.string(),
  image: z.string().min(1),
  network: z.string().min(1),
  user: z.string(),
  cpus: z.number().min(0),
  memoryMb: z.int().min(0),
  pids: z.int().min(-1),
  shmMb: z.int().min(0),
  mount: z.string(),
});

const OPTIONS = Object.keys(DOCKER_SETTING_DEFINITIONS).filter(
  (name) => name !== 'docker',
) as SettingName[];
const ENGINE = /^(unix:\/\/\/.+|tcp:\/\/[^/]+:\d+\/?)$/;
const USER = /^\d+:\d+$/;
const MOUNT = /^(nfs:[^:/]+:\/.*|volume:[A-Za-z0-9][\w.-]*)$/;

/**
 * Merges the container settings given for this start into those of the previous start (`before`).
 * Returns undefined if kernels run as plain processes.
 * @throws NbosError usage
 */
export function resolveDockerSettings(
  given: Settings,
  before: DockerSettings | undefined,
): DockerSettings | undefined {
  const engine = given.docker;
  if (engine === 'none' || (engine === undefined && before === undefined)) {
    const idle = OPTIONS.find((name) => given[name] !== undefined);
    if (idle === undefined) return undefined;
    throw new NbosError(
      'usage',
      `--${idle} applies to containers, but kernels are processes here`,
      'Add --docker.',
    );
  }
  const docker = mergeClusterSection('docker', given, before);
  if (before === undefined && given.image === undefined && isOneMachineByFlags(given))
    docker.image = DEFAULT_IMAGE;
  check('docker', docker.engine, ENGINE, 'unix:///PATH or tcp://HOST:PORT');
  check('container-user', docker.user, USER, 'UID:GID');
  check('workspace-mount', docker.mount, MOUNT, 'nfs:HOST:/PATH or volume:NAME');
  return docker;
}

/** False if another machine may read the same settings, and would then take `UNNAMED_IMAGE`. */
function isOneMachineByFlags(given: Settings): boolean {
  if ((given.join ?? given.listen ?? given['listen-after-invite']) !== undefined) return false;
  return given.config === undefined || readSiteFile(given.config).hosts.docker === undefined;
}

function check(option: string, text: string, shape: RegExp, expected: string): void {
  if (text === '' || shape.test(text)) return;
  throw new NbosError('usage', `--${option}: expected ${expected}, found "${text}"`);
}

/** The only kernelspec offered when kernels use the Python of an image or of remote hosts. */
export function defaultKernelspecs(data: string): InstalledSpecs {
  const spec = {
    argv: [...KERNEL_ARGV],
    env: {},
    display_name: 'Python 3 (ipykernel)',
    language: 'python',
    interrupt_mode: 'message',
    metadata: { debugger: true },
  };
  // A placeholder folder: this kernelspec has no logos or other files on this machine.
  const python3 = { name: 'python3', spec, folder: join(data, 'gateway', 'kernelspecs') };
  return { default: 'python3', specs: { python3 }, problems: [] };
}

/**
 * Logs an error if the containers' user cannot write to the workspace.
 * @throws NbosError usage, file-not-found
 */
export function logIfWorkspaceUnwritable(
  docker: DockerSettings,
  workspace: string,
  log: Logger,
): void {
  if (docker.mount !== '') return;
  const { uid, gid } = parseContainerUser(docker.user);
  // The folder must exist: Docker would otherwise create it, owned by root.
  const stat = statWorkspaceFolder(workspace);
  const may = stat.uid === uid ? 0o200 : stat.gid === gid ? 0o020 : 0o002;
  if ((stat.mode & may) !== 0) return;
  // Log as an error: warnings do not reach the terminal.
  log.error(
    `kernels run as ${uid}:${gid} and cannot write in ${workspace}: chown it, or name a folder of ` +
      'theirs with --workspace, or its owner with --container-user',
  );
}

/** The settings that a host needs to run its kernels in containers. */
export interface HostContainerSettings {
  docker: DockerSettings;
  workspace: string;
  /** id of the host */
  host: string;
  /** the gateway's public key, which distinguishes this system's containers from others */
  gateway: string;
  gpus: GpuAccessControl | undefined;
  /** the host's data directory, which holds its kernels' Raft logs and saved variables */
  folder: string;
  /** folders hidden from kernels, even if they are inside the workspace */
  hidden: readonly string[];
  /** names of the environment variables that kernels inherit from the agent (--kernel-env) */
  kernelEnv: readonly string[];
  /** names of further variables, which only the kernels of the agent's own user inherit */
  own?: readonly string[];
  /** timeouts and other limits that the operator set, by option name */
  limits: LimitOverrides;
  log: Logger;
}

/**
 * Creates the factory that runs a host's kernels in containers.
 * @throws NbosError as createContainerKernelFactory
 */
export async function createContainerFactory(
  place: HostContainerSettings,
): Promise<RuntimeFactory> {
  const { docker, workspace, host, gateway, gpus, folder, hidden, limits: waits, log } = place;
  const { engine, image, network, user, mount, cpus, memoryMb, pids, shmMb } = docker;
  // Imported lazily, so that systems without containers do not load the Docker client.
  const { createContainerKernelFactory } = await import('../agent/container/kernel-factory.ts');
  raiseAgentPriority();
  return createContainerKernelFactory({
    engine,
    image,
    workspace,
    host,
    user,
    network,
    gpus,
    hidden,
    waits,
    log,
    data: folder,
    named: place.kernelEnv,
    own: place.own ?? [],
    system: createHash('sha256').update(gateway).digest('hex').slice(0, 12),
    limits: { cpus, memoryMb, pids, shmMb },
    quotaBytes: 0,
    workspaceMount: mount,
    note: (text) => void process.stderr.write(`${text}\n`),
  });
}
