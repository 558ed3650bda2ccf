import { randomUUID } from 'node:crypto';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { Registry } from 'prom-client';
import { NbosError } from '../../../../core/errors.ts';
import type { AdminService, GatewayHealth } from '../../../../live/gateway/admin.ts';
import type {
  ClientTransport,
  CreateKernelRequest,
  KernelClientHandle,
  KernelModel,
  KernelService,
  SessionFields,
} from '../../../../live/gateway/control/kernels/service-interface.ts';
import { JournalChunkReader } from '../../../../live/gateway/record/journal-files.ts';
import {
  type HttpOptions,
  type HttpServer,
  serveHttp,
} from '../../../../live/gateway/server/api/serve.ts';
import type { User } from '../../../../live/gateway/users/known-users.ts';
import {
  openUserTokenStore,
  type UserTokenStore,
} from '../../../../live/gateway/users/user-tokens.ts';
import type {
  HostStatus,
  QuotaChange,
  UserUsage,
} from '../../../../live/protocol/api/admin-types.ts';
import { QUOTA_DEFINITIONS } from '../../../../live/protocol/api/quotas.ts';
import type { Channel, JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import { until } from '../control/control-plane-kit.ts';

interface FakeKernel {
  model: KernelModel;
  user: string;
  fields: SessionFields;
  env: Record<string, string>;
  clients: Set<ClientTransport>;
}

/** Kernels that exist in memory only, and echo what a client sends on the channel it came by. */
export class FakeKernels implements KernelService {
  readonly kernels = new Map<string, FakeKernel>();
  readonly received: { channel: Channel; message: JupyterMessage }[] = [];
  readonly calls: string[] = [];
  folder = '';
  createMs = 0;
  /** how many are being made */
  creating = 0;
  /** of each that was asked for: whether its clients have left */
  readonly signals: AbortSignal[] = [];

  async specs() {
    const spec = { argv: ['python3'], display_name: 'Python 3', language: 'python', env: {} };
    return {
      default: 'python3',
      specs: { python3: { name: 'python3', spec, folder: this.folder } },
    };
  }

  async create(request: CreateKernelRequest): Promise<KernelModel> {
    const { spec, user, env, path, name, type, id, signal } = request;
    if (signal !== undefined) this.signals.push(signal);
    if (spec !== 'python3') throw new NbosError('spec-unknown', `no kernelspec ${spec}`);
    if (this.kernels.has(request.kernel ?? '')) throw new NbosError('kernel-exists', 'it is there');
    this.creating++;
    if (this.createMs > 0) await new Promise((resolve) => setTimeout(resolve, this.createMs));
    this.creating--;
    const model: KernelModel = {
      id: request.kernel ?? randomUUID(),
      name: spec,
      last_activity: '2026-11-23T13:09:56.416462Z',
      execution_state: 'idle',
      connections: 0,
    };
    const fields = { path, name, type, id };
    this.kernels.set(model.id, { model, user: user.id, fields, env, clients: new Set() });
    return model;
  }

  list(user: User): KernelModel[] {
    const own = [...this.kernels.values()].filter((each) => user.admin || each.user === user.id);
    return own.map(({ model, clients }) => ({ ...model, connections: clients.size }));
  }

  get(kernel: string, user: User): KernelModel | undefined {
    return this.list(user).find(({ id }) => id === kernel);
  }

  async remove(kernel: string): Promise<void> {
    for (const client of this.of(kernel).clients) client.close(1001, 'kernel removed');
    this.kernels.delete(kernel);
  }

  leave(kernel: string): Promise<void> {
    return this.remove(kernel);
  }

  interruptCell(kernel: string, msgId: string): void {
    this.calls.push(`interrupt ${kernel} ${msgId}`);
  }

  async interrupt(kernel: string): Promise<void> {
    this.calls.push(`interrupt ${kernel}`);
  }

  async restart(kernel: string): Promise<KernelModel> {
    this.calls.push(`restart ${kernel}`);
    return this.of(kernel).model;
  }

  async annotate(kernel: string, session: SessionFields): Promise<void> {
    this.of(kernel).fields = session;
  }

  async checkNotebook(): Promise<void> {}

  sessionOf(kernel: string): SessionFields {
    return this.of(kernel).fields;
  }

  attach(kernel: string, client: ClientTransport): KernelClientHandle {
    const { clients } = this.of(kernel);
    clients.add(client);
    return {
      receive: (channel, message) => {
        this.received.push({ channel, message });
        client.send(channel, message);
      },
      position: () => 0,
      detach: () => clients.delete(client),
    };
  }

  outputsOf(_: string, msgId: string): readonly unknown[] | undefined {
    if (msgId !== 'm1') return undefined;
    return [
      { output_type: 'stream', name: 'stdout', text: ['one\n', 'two\n'] },
      { output_type: 'execute_result', data: { 'text/plain': '3' }, metadata: {} },
    ];
  }

  of(kernel: string): FakeKernel {
    const found = this.kernels.get(kernel);
    if (found === undefined) throw new NbosError('kernel-unknown', `no kernel ${kernel}`);
    return found;
  }
}

const HOST = { pid: 1, up: true, gpus: 2, gpusCommitted: 0, replicas: 1, note: '' };

export class FakeAdmin implements AdminService {
  closedNotebooks = () => [];
  stateOf = () => undefined;
  interventions = () => [];
  siteChanges = () => [];
  readonly changes: unknown[] = [];
  recordChange = (by: User, change: object) => void this.changes.push({ by: by.id, ...change });
  stopIdle = () => ({ action: 'hibernate' as const, total: 0, done: 0, skipped: [] });
  deleteClosed = () => {};
  state: GatewayHealth = { ready: true, draining: false, reason: '' };
  readonly faults: unknown[] = [];
  /** kernels that were put to sleep */
  readonly sent: string[] = [];

  health(): GatewayHealth {
    return this.state;
  }

  whenReady(ms: number): Promise<unknown> {
    return until(() => this.state.ready, 'it is ready', ms).catch(() => undefined);
  }

  status() {
    const gateway = { pid: 1, url: '', version: '0', policy: 'notebookos', startedAt: '' };
    return { gateway, hosts: [], kernels: [], states: {} };
  }

  clusterStatus() {
    return { ...this.status(), gpuUsage: { gpus: [], parked: [], waiting: [] } };
  }

  userStatus(user: User) {
    return { user, kernels: [], states: {}, holderNames: {} };
  }

  async migrate(): Promise<never> {
    throw new NbosError('migrate-refused', 'there are as many hosts as replicas', 'Add a host.');
  }

  async forward(): Promise<object> {
    return {};
  }

  async fork(kernel: string) {
    return { kernel, path: 'copy.ipynb', when: 'after [1]', notes: [] };
  }

  async sleep(kernel: string): Promise<void> {
    this.sent.push(kernel);
  }

  stopWaiting(): Promise<never> {
    return this.recover();
  }

  async recover(): Promise<never> {
    throw new NbosError('change-refused', 'nothing is lost', 'See `nbos kernels`.');
  }

  drainHost(host: string): HostStatus {
    return { ...HOST, id: host, state: 'draining' };
  }

  enableHost(host: string): HostStatus {
    if (host !== 'h1') throw new NbosError('request-invalid', `no host is called ${host}`);
    return { ...HOST, id: host, state: 'up' };
  }

  async revokeHost(host: string): Promise<HostStatus> {
    return { ...this.enableHost(host), state: 'down', note: 'its key was revoked' };
  }

  retained: string[] = [];
  readonly quotas = new Map<string, QuotaChange>();

  knownKernels(): string[] {
    return ['k1'];
  }

  usageOf(name: string): UserUsage {
    const none = { used: 0, most: 0 };
    const kernels = { used: 1, most: this.quotas.get(name)?.kernels ?? 9 };
    const all = Object.fromEntries(Object.keys(QUOTA_DEFINITIONS).map((quota) => [quota, none]));
    return { ...all, name, kernels, weight: 1, priority: 0 } as UserUsage;
  }

  usageOfEach(names: readonly string[]): UserUsage[] {
    return names.map((name) => this.usageOf(name));
  }

  usageBetween(from: string) {
    return ['admin', 'ann'].map((user) => ({ month: from, user, gpuHours: 1 }));
  }

  kernelsOf(): string[] {
    return [];
  }

  retainedOf(): string[] {
    return this.retained;
  }

  deleteRetained(): void {
    this.retained = [];
  }

  setQuota(name: string, change: QuotaChange): UserUsage {
    this.quotas.set(name, change);
    return this.usageOf(name);
  }

  async fault(request: unknown): Promise<void> {
    this.faults.push(request);
  }

  cellsOf() {
    return [{ cell: 0, msgId: 'm1', count: 1, state: 'ok' as const, code: '1', cellId: '' }];
  }

  removeHost(id: string) {
    return this.revokeHost(id);
  }

  resumeRenting(): void {}

  async compareHosts() {
    return [];
  }

  async workspaceSights(mark: string) {
    return [{ host: mark, sees: 'yes' as const }];
  }

  async drain() {
    return { running: 0 };
  }

  parts = new JournalChunkReader('');

  async *journal() {
    const line = { t: 'session', session: 1, kernel: 'k', user: 'u', path: '', name: '' } as const;
    for (let at = 0; at < 1000; at++) yield line;
  }
}

/** A response whose JSON may be anything. */
export type Answer = Omit<Response, 'json'> & { json(): Promise<ReturnType<typeof JSON.parse>> };

export function fetched(url: string, init: RequestInit = {}): Promise<Answer> {
  return fetch(url, init) as Promise<Answer>;
}

export interface Served {
  server: HttpServer;
  service: FakeKernels;
  admin: FakeAdmin;
  users: UserTokenStore;
  token: string;
  registry: Registry;
  /** lines of the log */
  log: string[];
  folder: string;
  /** fetch of a path with the admin's token */
  ask(path: string, options?: RequestInit & { json?: unknown }): Promise<Answer>;
  stop(): Promise<void>;
}

/** A folder of the workspace that nobody may see, when a test makes it. */
export const HIDDEN = 'system';

/** The HTTP side over kernels in memory, on a free port. */
export async function served(
  options: Partial<HttpOptions> = {},
  isShared = false,
): Promise<Served> {
  const folder = await mkdtemp(join(tmpdir(), 'nbos-http-'));
  const { users, adminToken: token } = await openUserTokenStore(join(folder, 'keys'));
  const service = new FakeKernels();
  const admin = new FakeAdmin();
  const registry = new Registry();
  const log: string[] = [];
  const work = join(folder, 'work');
  await mkdir(work);
  const hidden = join(work, HIDDEN);
  const server = await serveHttp({
    service,
    admin,
    users,
    host: '127.0.0.1',
    port: 0,
    log: pino({ level: 'debug' }, { write: (line: string) => void log.push(line) }),
    metrics: registry,
    workspace: {
      folder: work,
      reached: work,
      isShared,
      isContained: false,
      hidden: [hidden],
      data: join(folder, 'keys'),
    },
    readersFolder: join(folder, 'readers'),
    enableFaults: false,
    version: '0.1.0',
    ...options,
  });
  const ask = (path: string, { json, ...init }: RequestInit & { json?: unknown } = {}) =>
    fetched(server.url + path, {
      ...(json === undefined ? {} : { body: JSON.stringify(json) }),
      ...init,
      headers: { authorization: `token ${token}`, ...init.headers },
    });
  const stop = async (): Promise<void> => {
    await server.close(false);
    await rm(folder, { recursive: true, force: true });
  };
  return { server, service, admin, users, token, registry, log, folder: work, ask, stop };
}
