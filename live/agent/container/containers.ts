import { randomBytes } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type Docker from 'dockerode';
import type { HostEnvironment, Rights } from '../../grants/grant.ts';
import type { GpuAccess } from '../gpu/access.ts';
import { cdiDevices } from '../gpu/cdi.ts';
import { kernelsFolder } from '../kernel/connection-file.ts';
import type { KernelLimits } from '../kernel/limits.ts';
import type { KernelPlace, Launch, LaunchOptions, Log, ProcessOptions } from '../kernel/place.ts';
import { KernelFactory } from '../kernel/processes.ts';
import { removeTree } from '../kernel/remove-tree.ts';
import { launchInside } from './container-launch.ts';
import { ContainerProcess } from './container-process.ts';
import {
  bindOf,
  type ContainerLimits,
  type ContainerRequest,
  type ContainerSettings,
  creationOf,
} from './container-request.ts';
import { datasetMountsOf } from './dataset-mounts.ts';
import { type Engine, engineAt, refuseUnfit, statusOf } from './engine.ts';
import { imageOf } from './image.ts';
import type { EngineLimits } from './limits.ts';
import { LABELS } from './names.ts';
import { removed, removeLater } from './removal.ts';
import { limitsOn } from './standard-limits.ts';
import { type Owner, own, StateShare } from './state-share.ts';
import { coversOf, ownerOf, type SharedWorkspace, workspaceMountOf } from './workspace-mount.ts';

/** Where programs lie in images that do not say. */
const USUAL_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Removals that an engine is asked for at the same time. */
const REMOVED_AT_ONCE = 4;
/** An engine that did not answer in time may make a container for so long after that, ms. */
const LATE_MS = 60_000;

export interface ContainerHost extends SharedWorkspace {
  /** unix:///PATH or tcp://HOST:PORT; '' for DOCKER_HOST, else the usual socket */
  engine: string;
  image: string;
  /** id of this host, a label of its containers */
  host: string;
  /** uid:gid of kernels; '' for ours, or 1000:1000 when we are root */
  user: string;
  /** none, or a network of the engine */
  network: string;
  /** variables of the agent's environment that the operator has named for kernels */
  named?: readonly string[];
  limits: ContainerLimits;
  /** limits of kernels and of the engine that are not the usual ones */
  waits?: Partial<KernelLimits & EngineLimits>;
  /** most bytes of state of a kernel, 0 for no limit */
  quotaBytes: number;
  gpus: GpuAccess | undefined;
  /**
   * The host's data folder: state goes through it, for it lies where the blobs do. Without one it
   * goes through the folder of the sockets.
   */
  data?: string;
  log: Log;
  /** is told what takes long before the host is there */
  note?: (text: string) => void;
}

/**
 * Kernels in containers of one engine. Its image is there then, and folders of the workspace that
 * kernels write to. Rejects `engine-absent`, `engine-denied`, `engine-failed`, `image-missing`,
 * `usage`.
 */
export async function containerFactory(host: ContainerHost): Promise<KernelFactory> {
  const engine = engineAt(host.engine, process.env, host.waits);
  const info = await engine.ask('its description', (docker) => docker.info());
  refuseUnfit(engine, info);
  const image = await imageOf(engine, host.image, host.log, host.note);
  const owner = ownerOf(host.user);
  const security: readonly string[] = info.SecurityOptions ?? [];
  const settings: PlaceParts['settings'] = {
    ...host,
    limits: limitsOn(info, host.limits),
    user: `${owner.uid}:${owner.gid}`,
    seccomp: security.some((option) => option.includes('seccomp')),
  };
  const searched = searchedIn(image);
  const cdi = await cdiDevices(info);
  const place = new ContainerPlace({ engine, host, settings, cdi, owner, searched });
  const { quotaBytes, log } = host;
  return new KernelFactory({ place, quotaBytes, limits: host.waits ?? {}, log });
}

function searchedIn({ Config }: Docker.ImageInspectInfo): string {
  return Config.Env?.find((each) => each.startsWith('PATH='))?.slice(5) || USUAL_PATH;
}

interface PlaceParts {
  engine: Engine;
  host: ContainerHost;
  settings: Omit<ContainerSettings, 'gpus'>;
  /** the devices that the engine knows by CDI */
  cdi: ReadonlySet<string>;
  owner: Owner;
  /** PATH of the image */
  searched: string;
}

class ContainerPlace implements KernelPlace {
  readonly pausesPooled = true;
  readonly advice =
    'Use an image whose python3 has ipykernel (`nbos image build` makes one); nbos doctor looks.';
  readonly #parts: PlaceParts;

  constructor(parts: PlaceParts) {
    this.#parts = parts;
  }

  isolates(): boolean {
    return true;
  }

  async prepare({ image }: HostEnvironment): Promise<void> {
    const { engine, host } = this.#parts;
    if (image !== undefined) await imageOf(engine, image, host.log);
  }

  async launch(options: LaunchOptions): Promise<Launch> {
    const { engine, host } = this.#parts;
    const image = options.rights?.container?.image;
    const searched =
      image === undefined
        ? this.#parts.searched
        : searchedIn(await imageOf(engine, image, host.log));
    const { workspace, workspaceMount, named = [] } = host;
    const isHere = workspaceMount === '';
    return launchInside({ workspace, isHere, searched, outer: process.env, named }, options);
  }

  async canPrioritize(): Promise<boolean> {
    return true;
  }

  async start(options: ProcessOptions): Promise<ContainerProcess> {
    const { engine, host } = this.#parts;
    const { directory, niced, onExit, rights = {} } = options;
    const owner = rights.account ?? this.#parts.owner;
    const settings = this.#settingsFor(rights);
    const folder = kernelsFolder(directory);
    for (const name of await readdir(folder)) await own(join(folder, name), owner);
    await own(folder, owner);
    const id = randomBytes(6).toString('hex');
    const share = await StateShare.make(join(this.#shares(dirname(directory)), id), owner);
    try {
      const started = await this.#startContainer(settings, await this.#request(options, id, share));
      const { log } = host;
      const { memoryMb } = settings.limits;
      return new ContainerProcess({
        ...{ ...started, engine, niced, memoryMb, sockets: folder, share, onExit, log },
      });
    } catch (error) {
      await share.remove();
      throw error;
    }
  }

  #settingsFor({ account, container = {} }: Rights): PlaceParts['settings'] {
    const { settings } = this.#parts;
    const { image = settings.image, ...limits } = container;
    const user = account && { user: `${account.uid}:${account.gid}`, groups: account.groups };
    return { ...settings, ...user, image, limits: { ...settings.limits, ...limits } };
  }

  async endLeftovers(root: string): Promise<readonly number[]> {
    const { engine, host } = this.#parts;
    const label = [`${LABELS.system}=${host.system}`, `${LABELS.host}=${host.host}`];
    const left = await engine.ask('list of containers', (docker) =>
      docker.listContainers({ all: true, filters: { label } }),
    );
    const pids: number[] = [];
    for (let at = 0; at < left.length; at += REMOVED_AT_ONCE) {
      const some = left.slice(at, at + REMOVED_AT_ONCE);
      pids.push(...(await Promise.all(some.map(({ Id }) => this.#endLeftover(Id)))));
    }
    // What begins with a dot is no kernel's.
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
    await engine.ask(what, () => removed(container));
    return found?.State.Pid ?? 0;
  }

  /** Holds one folder a container. */
  #shares(root: string): string {
    const { data } = this.#parts.host;
    return data === undefined ? join(root, '.state') : join(data, 'processes');
  }

  async #request(
    options: ProcessOptions,
    id: string,
    share: StateShare,
  ): Promise<ContainerRequest> {
    const { system, host } = this.#parts.settings;
    const { argv, env, cwd, reached, directory, niced, pooled } = options;
    return {
      ...{ argv, env, cwd, directory, niced },
      name: `nbos-${system}-${host.replace(/[^\w.-]/g, '_')}-${id}`,
      kind: pooled ? 'pooled' : 'kernel',
      mounts: [
        bindOf(kernelsFolder(directory)),
        ...(await workspaceMountOf(this.#parts.host, reached)),
        ...coversOf(this.#parts.host, reached),
        ...(await datasetMountsOf(options.rights?.datasets ?? [], this.#parts.host.hidden ?? [])),
        ...share.mounts(),
      ],
    };
  }

  async #startContainer(
    settings: PlaceParts['settings'],
    request: ContainerRequest,
  ): Promise<{ id: string; pid: number }> {
    const { engine, host, cdi } = this.#parts;
    const { image } = settings;
    const gpus = host.gpus?.creation(cdi) ?? { devices: [], deviceRequests: [], env: {} };
    const creation = creationOf({ ...settings, gpus }, request);
    const what = `start of a kernel from ${image}`;
    const create = (docker: Docker): Promise<Docker.Container> => docker.createContainer(creation);
    const container = await engine.ask(what, create, { image }).catch((error: unknown) => {
      if (statusOf(error) === 0) removeLater(engine, host.log, request.name, LATE_MS);
      throw error;
    });
    try {
      await engine.ask(what, () => container.start());
      const { Pid } = (await engine.ask(what, () => container.inspect())).State;
      await host.gpus?.started({ id: container.id, pid: Pid });
      return { id: container.id, pid: Pid };
    } catch (error) {
      removeLater(engine, host.log, container.id);
      throw error;
    }
  }
}
