import { randomBytes } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type Docker from 'dockerode';
import pLimit from 'p-limit';
import type {
  HostPrewarmEnvironment,
  KernelRights,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { ContainerGpuSetup, GpuAccessControl } from '../gpu/access-control-types.ts';
import { cdiDevices } from '../gpu/cdi.ts';
import { kernelWritableFolder } from '../kernel/connection/connection-file.ts';
import { extraVariableNamesFor } from '../kernel/environment/env-vars.ts';
import { kernelDiedError } from '../kernel/jupyter-process.ts';
import { KernelFactory } from '../kernel/kernel-factory.ts';
import type {
  KernelLauncher,
  LaunchCommand,
  LaunchOptions,
  ProcessLogger,
  StartProcessOptions,
} from '../kernel/launcher.ts';
import type { KernelLimits } from '../kernel/limits.ts';
import { removeTree } from '../kernel/remove-folder-tree.ts';
import { type AgentLivenessSocket, openLivenessSocket } from './agent-liveness-socket.ts';
import { CONTAINER_LABELS } from './container-constants.ts';
import {
  bindMountOf,
  type ContainerLimits,
  type ContainerSpec,
  containerCreateOptions,
  type SharedContainerSettings,
  TMPFS_HOME,
} from './container-create-options.ts';
import { buildContainerLaunch } from './container-launch.ts';
import { ContainerProcess } from './container-process.ts';
import {
  ContainerStateFolder,
  type ContainerUserIds,
  chownToContainerUser,
} from './container-state-folder.ts';
import { datasetMountsOf, rewordDatasetError } from './dataset-mounts.ts';
import { withDefaultLimits } from './default-limits.ts';
import {
  assertEngineUsable,
  type ContainerEngineClient,
  createEngineClient,
  engineErrorStatus,
} from './engine-client.ts';
import { inspectOrPullImage } from './image-pull.ts';
import type { EngineLimits } from './limits.ts';
import { allowsContainerTraffic, ensureIsolatedNetwork } from './network.ts';
import { removeContainer, removeContainerLater } from './removal.ts';
import {
  chooseContainerUser,
  maskingMountsOf,
  parseContainerUser,
  type WorkspaceMountSettings,
  workspaceMountOf,
} from './workspace-mount.ts';

/** PATH for images that set none. */
const USUAL_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const REMOVED_AT_ONCE = 4;
/** How long after a timed-out request the engine may still create the container. */
const LATE_MS = 60_000;

/** A host's settings for running kernels in containers; the input of `createContainerKernelFactory`. */
export interface ContainerFactoryOptions extends WorkspaceMountSettings {
  /**
   * Address of the container engine: unix:///PATH or tcp://HOST:PORT. '' means DOCKER_HOST, or the
   * default Docker socket if that is unset.
   */
  engine: string;
  image: string;
  /** id of this host, a label of its containers */
  host: string;
  /** uid:gid of kernels. '' means the agent's user, or 1000:1000 if that is root. */
  user: string;
  /** The Docker network that kernel containers join, or 'none'. */
  network: string;
  /** Environment variables of the agent that the operator passes to kernels. */
  named?: readonly string[];
  /** Further variables, which only the kernels of the agent's own user get. */
  own?: readonly string[];
  limits: ContainerLimits;
  /** Overrides of the default kernel and engine limits. */
  waits?: Partial<KernelLimits & EngineLimits>;
  /** Largest total size of one kernel's saved variables, in bytes. 0 means no limit. */
  quotaBytes: number;
  gpus: GpuAccessControl | undefined;
  /**
   * The host's data directory. Containers exchange saved variables with the agent below it, so that
   * the files can be hard-linked to the host's blobs. Defaults to the directory of the sockets.
   */
  data?: string;
  log: ProcessLogger;
  /** Receives progress messages during a slow startup, such as an image pull. */
  note?: (text: string) => void;
}

/**
 * Creates the factory for kernels in containers: checks the engine, and pulls the image if needed.
 * Rejects `engine-absent`, `engine-denied`, `engine-failed`, `image-missing`, `usage`.
 */
export async function createContainerKernelFactory(
  host: ContainerFactoryOptions,
): Promise<KernelFactory> {
  const engine = createEngineClient(host.engine, process.env, host.waits);
  const info = await engine.ask('its description', (docker) => docker.info());
  assertEngineUsable(engine, info);
  const image = await inspectOrPullImage(engine, host.image, host.log, host.note);
  const owner = parseContainerUser(host.user);
  const security: readonly string[] = info.SecurityOptions ?? [];
  const settings: PlaceParts['settings'] = {
    ...host,
    limits: withDefaultLimits(info, host.limits),
    user: `${owner.uid}:${owner.gid}`,
    seccomp: security.some((option) => option.includes('seccomp')),
  };
  const searched = searchedIn(image);
  const cdi = await cdiDevices(info);
  await ensureIsolatedNetwork(engine, host.network);
  const openNetwork = (await allowsContainerTraffic(engine, host.network))
    ? host.network
    : undefined;
  const place = new ContainerPlace({ openNetwork, engine, host, settings, cdi, owner, searched });
  const { quotaBytes, log } = host;
  return new KernelFactory({ place, quotaBytes, limits: host.waits ?? {}, log });
}

function searchedIn({ Config }: Docker.ImageInspectInfo): string {
  return Config.Env?.find((each) => each.startsWith('PATH='))?.slice(5) || USUAL_PATH;
}

/**
 * Mounts an /etc/passwd with the user's Unix account, which the image lacks: `whoami` and
 * `pwd.getpwuid` fail for an unknown uid. The file hides the image's other users, whom a kernel
 * cannot become anyway.
 */
async function passwdMountOf(
  { rights, env }: StartProcessOptions,
  share: ContainerStateFolder,
): Promise<ContainerSpec['mounts']> {
  if (rights?.account === undefined) return [];
  const { name, uid, gid } = rights.account;
  const fields = [name, 'x', uid, gid, '', env['HOME'] ?? TMPFS_HOME, '/bin/sh'];
  const own = fields.map((field) => String(field).replace(/[:\n]/g, '_')).join(':');
  const { path } = await share.give('passwd', `root:x:0:0::/root:/bin/sh\n${own}\n`);
  return [{ Type: 'bind', Source: path, Target: '/etc/passwd', ReadOnly: true }];
}

interface PlaceParts {
  openNetwork: string | undefined;
  engine: ContainerEngineClient;
  host: ContainerFactoryOptions;
  settings: Omit<SharedContainerSettings, 'gpus'>;
  /** Names of the GPUs that the engine knows through the Container Device Interface (CDI). */
  cdi: ReadonlySet<string>;
  owner: ContainerUserIds;
  /** PATH of the image */
  searched: string;
}

class ContainerPlace implements KernelLauncher {
  readonly pausesPooled = true;
  readonly advice =
    'Use an image whose python3 has ipykernel (`nbos image build` makes one); nbos doctor checks it.';
  readonly #parts: PlaceParts;
  readonly #networkQueue = pLimit(1);
  /**
   * The containers that `close` must kill. Includes those still starting, because the engine
   * completes a start even if the agent stops waiting for it.
   */
  readonly #started = new Set<Promise<ContainerProcess>>();
  #isClosed = false;

  constructor(parts: PlaceParts) {
    this.#parts = parts;
  }

  get openNetwork(): string | undefined {
    return this.#parts.openNetwork;
  }

  isolates(): boolean {
    return true;
  }

  async prepare({ image }: HostPrewarmEnvironment): Promise<void> {
    const { engine, host } = this.#parts;
    if (image !== undefined) await inspectOrPullImage(engine, image, host.log);
  }

  async launch(options: LaunchOptions): Promise<LaunchCommand> {
    const { engine, host } = this.#parts;
    const image = options.rights?.container?.image;
    const searched =
      image === undefined
        ? this.#parts.searched
        : searchedIn(await inspectOrPullImage(engine, image, host.log));
    const { workspace, workspaceMount } = host;
    const isHere = workspaceMount === '';
    const inside = {
      workspace,
      isHere,
      searched,
      outer: process.env,
      named: extraVariableNamesFor(host, options),
      uid: this.#parts.owner.uid,
    };
    return buildContainerLaunch(inside, options, engine.limits.mountCheckMs);
  }

  async canPrioritize(): Promise<boolean> {
    return true;
  }

  async start(options: StartProcessOptions): Promise<ContainerProcess> {
    if (this.#isClosed) throw kernelDiedError('its agent ends');
    const onExit = (exit: string, isOutOfMemory?: boolean): void => {
      this.#started.delete(started);
      options.onExit(exit, isOutOfMemory);
    };
    const started = this.#start({ ...options, onExit });
    this.#started.add(started);
    started.catch(() => this.#started.delete(started));
    return started;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled([...this.#started].map(async (started) => (await started).kill()));
  }

  async #start(options: StartProcessOptions): Promise<ContainerProcess> {
    const { engine, host } = this.#parts;
    const { directory, niced, onExit, rights = {} } = options;
    const owner = rights.account ?? (await this.#ownerFor(options));
    const settings = this.#settingsFor(rights, owner);
    const folder = kernelWritableFolder(directory);
    const id = randomBytes(6).toString('hex');
    const share = await ContainerStateFolder.make(
      join(this.#shares(dirname(directory)), id),
      owner,
    );
    let lifeline: AgentLivenessSocket | undefined;
    try {
      lifeline = await openLivenessSocket(folder);
      for (const name of await readdir(folder))
        await chownToContainerUser(join(folder, name), owner);
      await chownToContainerUser(folder, owner);
      const request = await this.#request(options, id, share);
      const started = await this.#startContainer(settings, request, options);
      const { log } = host;
      const { memoryMb } = settings.limits;
      return new ContainerProcess({
        ...started,
        engine,
        niced,
        memoryMb,
        sockets: folder,
        share,
        lifeline,
        onExit,
        log,
      });
    } catch (error) {
      lifeline?.close();
      await share.remove();
      throw error;
    }
  }

  async #ownerFor({
    reached: [home = ''],
    rights,
  }: StartProcessOptions): Promise<ContainerUserIds> {
    const { engine, host, owner } = this.#parts;
    const mayChoose = host.user === '' && process.getuid?.() === 0;
    if (!mayChoose || host.workspaceMount !== '' || home === '') return owner;
    return chooseContainerUser(home, owner, rights?.gatewayUser, engine.limits.mountCheckMs);
  }

  #settingsFor(
    { account, container = {} }: KernelRights,
    { uid, gid }: ContainerUserIds,
  ): PlaceParts['settings'] {
    const { settings } = this.#parts;
    const { image = settings.image, ...limits } = container;
    const user = { user: `${uid}:${gid}`, ...(account && { groups: account.groups }) };
    return { ...settings, ...user, image, limits: { ...settings.limits, ...limits } };
  }

  async endLeftovers(root: string): Promise<readonly number[]> {
    const { engine, host } = this.#parts;
    const label = [
      `${CONTAINER_LABELS.system}=${host.system}`,
      `${CONTAINER_LABELS.host}=${host.host}`,
    ];
    const left = await engine.ask('list of containers', (docker) =>
      docker.listContainers({ all: true, filters: { label } }),
    );
    const pids: number[] = [];
    for (let at = 0; at < left.length; at += REMOVED_AT_ONCE) {
      const some = left.slice(at, at + REMOVED_AT_ONCE);
      pids.push(...(await Promise.all(some.map(({ Id }) => this.#endLeftover(Id)))));
    }
    // Names that begin with a dot are not kernel directories.
    for (const folder of new Set([root, this.#shares(root)]))
      for (const name of await readdir(folder).catch(() => []))
        if (!name.startsWith('.')) await removeTree(join(folder, name));
    return pids;
  }

  async #endLeftover(id: string): Promise<number> {
    const { engine } = this.#parts;
    const container = engine.docker.getContainer(id);
    const what = 'removal of a container that was left over';
    const found = await engine.ask(what, () => container.inspect()).catch(() => undefined);
    await engine.ask(what, () => removeContainer(container));
    return found?.State.Pid ?? 0;
  }

  /** The directory under which each container gets a folder for exchanging state with the agent. */
  #shares(root: string): string {
    const { data } = this.#parts.host;
    return data === undefined ? join(root, '.state') : join(data, 'processes');
  }

  async #request(
    options: StartProcessOptions,
    id: string,
    share: ContainerStateFolder,
  ): Promise<ContainerSpec> {
    const { system, host } = this.#parts.settings;
    const { mountCheckMs } = this.#parts.engine.limits;
    const { argv, env, cwd, reached, directory, niced, pooled } = options;
    const hasAccount = options.rights?.account !== undefined;
    return {
      argv,
      env,
      cwd,
      directory,
      niced,
      name: `nbos-${system}-${host.replace(/[^\w.-]/g, '_')}-${id}`,
      kind: pooled ? 'pooled' : 'kernel',
      hasHelper: !options.lacksHelper,
      mounts: [
        bindMountOf(kernelWritableFolder(directory)),
        ...(await workspaceMountOf(this.#parts.host, reached, mountCheckMs, hasAccount)),
        ...maskingMountsOf(this.#parts.host, reached),
        ...(await datasetMountsOf(options.rights?.datasets ?? [], this.#parts.host, mountCheckMs)),
        ...share.mounts(),
        ...(await passwdMountOf(options, share)),
      ],
    };
  }

  async #startContainer(
    settings: PlaceParts['settings'],
    request: ContainerSpec,
    { lacksHelper }: StartProcessOptions,
  ): Promise<{ id: string; pid: number }> {
    const { engine, host, cdi } = this.#parts;
    const { image } = settings;
    const gpus: ContainerGpuSetup = host.gpus?.creation(cdi) ?? {
      devices: [],
      deviceRequests: [],
      env: {},
    };
    // The agent cannot change the variable in every language, and an empty one hides all GPUs.
    if (lacksHelper) delete gpus.env['CUDA_VISIBLE_DEVICES'];
    // Older engines accept two networks of one name, and then cannot use either.
    await this.#networkQueue(() => ensureIsolatedNetwork(engine, settings.network));
    const creation = containerCreateOptions({ ...settings, gpus }, request);
    const what = `start of a kernel from ${image}`;
    const create = (docker: Docker): Promise<Docker.Container> => docker.createContainer(creation);
    const container = await engine.ask(what, create, { image }).catch((error: unknown) => {
      if (engineErrorStatus(error) === 0)
        removeContainerLater(engine, host.log, request.name, LATE_MS);
      throw rewordDatasetError(error, request.mounts);
    });
    try {
      await engine.ask(what, () => container.start());
      const { Pid } = (await engine.ask(what, () => container.inspect())).State;
      await host.gpus?.started({ id: container.id, pid: Pid });
      return { id: container.id, pid: Pid };
    } catch (error) {
      removeContainerLater(engine, host.log, container.id);
      throw error;
    }
  }
}
