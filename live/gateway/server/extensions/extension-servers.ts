import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { runInBackground } from '../../../../util/async/background.ts';
import { KeyedQueue } from '../../../../util/async/keyed-queue.ts';
import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { isExtensionKernelId } from '../../../protocol/api/extension-kernel-id.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import { HttpError } from '../../http/responses.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import { type ExtensionServerSettings, JOB_REQUEST_SCHEMA } from '../../jobs/job-record.ts';
import type { WorkspaceSettings } from '../../users/folders.ts';
import type { User } from '../../users/known-users.ts';
import { FIRST_ADMIN_NAME } from '../../users/user-tokens.ts';
import type { ServedJupyterLab } from '../lab/served-jupyterlab.ts';
import { ExtensionServer, type ExtensionServerDependencies } from './extension-server.ts';

const CHECK_MS = 2_000;
/** A server that has failed is started again only after this time, because panels poll. */
const RETRY_MS = 30_000;
const JOB_COMMAND = 'jupyter-extensions';
const EVERYBODY: User = { id: FIRST_ADMIN_NAME, admin: true };

export interface ExtensionServersDependencies extends ExtensionServerDependencies {
  jobs: JobControl;
  lab: ServedJupyterLab;
  files: UserFileAccess;
  workspace: WorkspaceSettings;
  /** the path below which the servers answer, in the gateway's origin and in that of apps */
  prefix: string;
  /** the users who have JupyterLab open */
  usersWithPages(): string[];
}

/**
 * Runs a stock Jupyter Server for each user whose JupyterLab needs server extensions. Each server
 * is a job, so it has the account, the container and the limits of its user.
 */
export class ExtensionServers {
  readonly prefix: string;
  readonly #parts: ExtensionServersDependencies;
  /** each user's latest server */
  readonly #servers = new Map<string, ExtensionServer>();
  readonly #starts = new KeyedQueue<string>();
  readonly #timer: PeriodicTimer;

  constructor(parts: ExtensionServersDependencies) {
    this.prefix = parts.prefix;
    this.#parts = parts;
    for (const job of parts.jobs.list(EVERYBODY)) {
      const { extensionServer, end, cancelledAt, user } = job.record;
      if (extensionServer && !end && !cancelledAt)
        this.#servers.set(user.id, new ExtensionServer(job, parts));
    }
    this.#timer = new PeriodicTimer(CHECK_MS, () => this.#check()).unref();
  }

  get hasServers(): boolean {
    return this.#servers.size > 0;
  }

  /** Whether the operator has installed this server extension or, without `module`, any. */
  async offers(module?: string): Promise<boolean> {
    const { modules } = await this.#parts.lab.serverExtensions();
    return module === undefined ? modules.length > 0 : modules.includes(module);
  }

  /**
   * The user's server, once it answers. Starts it if necessary.
   * @throws HttpError 403, 404, 503
   */
  async of(user: User): Promise<ExtensionServer> {
    const server = await this.#starts.run(user.id, () => this.#ensure(user));
    const why = await server.whyUnavailable();
    if (why === undefined) return server;
    throw new HttpError(503, unavailableText(server, why));
  }

  /** Why extensions of the user do not work. Waits for a server that is starting, but starts none. */
  async problemsOf({ id }: User): Promise<string[]> {
    const server = await this.#starts.run(id, async () => this.#servers.get(id));
    if (server === undefined) return [];
    const why = await server.whyUnavailable();
    if (why !== undefined)
      return server.job.record.cancelledAt ? [] : [unavailableText(server, why)];
    return (server.job.record.extensionServer?.modules ?? []).flatMap((name) => {
      const failure = server.failures?.[name];
      return failure ? `The extension ${name} does not work: ${failure}` : [];
    });
  }

  /** The directories of a user's server, in the paths of her kernels' machine. */
  async foldersOf(
    asker: User,
  ): Promise<Pick<ExtensionServerSettings, 'root' | 'virtualDocuments'>> {
    const { files, workspace } = this.#parts;
    const user = this.#ownerFor(asker);
    const { home } = await files.of(user);
    const request = { user, env: {}, path: '', spec: '', name: '', type: '', id: '' };
    const { cwd } = (await files.locate(request)).folder;
    // Extensions get the paths of the contents API, in which a home has only its last name.
    const root = home === '' ? workspace.folder : dirname(cwd);
    return { root, virtualDocuments: join(cwd, '.virtual_documents') };
  }

  /** The servers keep running, and the next gateway takes them over. */
  disconnect(): void {
    this.#timer.stop();
    for (const server of this.#servers.values()) server.close();
  }

  /** Where users are kept apart, an administrator's JupyterLab has only her own files. */
  #ownerFor({ id, admin }: User): User {
    const { accounts, workspace } = this.#parts;
    if (accounts !== undefined && id === FIRST_ADMIN_NAME)
      throw new HttpError(403, `"${id}" has no Unix account, and so no Jupyter extensions`);
    return { id, admin: admin && accounts === undefined && !workspace.isContained };
  }

  async #ensure(asker: User): Promise<ExtensionServer> {
    const { jobs, lab, prefix } = this.#parts;
    const user = this.#ownerFor(asker);
    const { python, modules, leftOut } = await lab.serverExtensions();
    if (modules.length === 0) throw new HttpError(404, 'No Jupyter Server extension is installed');
    const known = this.#servers.get(user.id);
    if (known !== undefined && !this.#mustReplace(known, user, modules)) return known;
    known?.job.cancel();
    known?.close();
    const folders = await this.foldersOf(user);
    const extensionServer = { ...folders, python, modules, leftOut, baseUrl: `${prefix}/` };
    const request = JOB_REQUEST_SCHEMA.parse({ command: [JOB_COMMAND], gpus: 0 });
    const job = await jobs.submit({ ...request, extensionServer }, user);
    const server = new ExtensionServer(job, this.#parts);
    this.#servers.set(user.id, server);
    return server;
  }

  #mustReplace({ job, usage, kernelIds }: ExtensionServer, user: User, modules: string[]): boolean {
    const { end, cancelledAt, extensionServer, user: owner } = job.record;
    if (cancelledAt !== undefined || owner.admin !== user.admin) return true;
    if (end !== undefined) return Date.now() - job.record.submittedAt > RETRY_MS;
    const isUnused = usage.programs.length === 0 && !usage.hasWork(kernelIds.length > 0);
    return isUnused && !isDeepStrictEqual(extensionServer?.modules, modules);
  }

  #check(): void {
    const { service, log, usersWithPages } = this.#parts;
    const withPages = new Set(this.#servers.size > 0 ? usersWithPages() : []);
    for (const [user, server] of this.#servers) {
      const { job, usage, kernelIds } = server;
      const isDone = usage.check({
        hasLabPage: withPages.has(user),
        hasKernels: kernelIds.length > 0,
        isDraining: job.isOnDrainingHost,
      });
      if (!isDone) {
        runInBackground(log, 'an extension server was not renamed', server.updateName());
        continue;
      }
      job.step({ kind: 'cancelled', closedFor: job.isOnDrainingHost ? 'drain' : 'idleness' });
      server.close();
      this.#servers.delete(user);
    }
    // A gateway that has crashed leaves such kernels behind.
    const linked = new Set([...this.#servers.values()].flatMap(({ kernelIds }) => kernelIds));
    for (const { id } of service.list(EVERYBODY, false))
      if (isExtensionKernelId(id) && !linked.has(id))
        runInBackground(log, 'a kernel was not removed', service.remove(id, true));
  }
}

function unavailableText({ job }: ExtensionServer, why: string): string {
  return `Extensions such as Git do not work now, because their server is not running (job ${job.record.id}): ${why}`;
}
