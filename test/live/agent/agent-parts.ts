import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import type { RaftMessage } from '../../../core/raft/index.ts';
import { startAgent } from '../../../live/agent/agent.ts';
import type {
  Agent,
  AgentOptions,
  AgentReplicaDependencies,
  NewReplicaOptions,
} from '../../../live/agent/agent-options.ts';
import type { ReplicaHandle } from '../../../live/agent/interfaces.ts';
import type { KernelRuntime, RuntimeFactory } from '../../../live/agent/kernel/runtime.ts';
import type { AgentLimits } from '../../../live/agent/limits.ts';
import { AllowList, allowKey, loadOrCreateKeyPair } from '../../../live/protocol/keys/keys.ts';
import type { KernelMeta, LogEntry } from '../../../live/protocol/log/entries.ts';
import { AgentLinks } from '../../../live/protocol/wire/agent-links.ts';
import type {
  AgentFault,
  AgentHello,
  AgentNotification,
  KernelReport,
} from '../../../live/protocol/wire/messages.ts';
import { NO_EVENTS } from './stub-runtime.ts';

const log = pino({ level: process.env['NBOS_LOG'] ?? 'silent' });

export function metaOf(kernel: string): KernelMeta {
  return {
    kernel,
    spec: 'python3',
    language: 'python',
    argv: ['python3'],
    userId: 'u',
    path: '',
    name: '',
    sessionType: 'notebook',
    jupyterSession: '',
    env: {},
    cwd: '/',
    need: { cpuMillis: 0, memoryMb: 0, gpuMillis: 0, vramMb: 0 },
    gpuType: '',
    replicas: 1,
    hashSeed: 0,
    stateKey: '',
    createdAt: 0,
    session: 0,
  };
}

/** A replica that writes down what it is told, and keeps its member in the store. */
export class PaperReplica implements ReplicaHandle {
  readonly usesGpus = false;
  readonly vacateGpu = async (): Promise<boolean> => false;
  readonly pageOut = async (): Promise<number> => 0;
  suspend = async () => ({ refused: 'busy' as const });
  resume = async () => ({ isResumed: false });
  settled = async (): Promise<void> => {};
  readonly kernel: string;
  readonly member: number;
  readonly parts: AgentReplicaDependencies;
  readonly said: string[] = [];
  readonly runtime: KernelRuntime;
  ticks = 0;
  isBusy = false;

  constructor(parts: AgentReplicaDependencies, member: number, meta: KernelMeta) {
    this.parts = parts;
    this.kernel = parts.kernel;
    this.member = member;
    this.runtime = parts.makeRuntime(meta, parts.niced, true, NO_EVENTS);
  }

  static async open(
    parts: AgentReplicaDependencies,
    fresh: NewReplicaOptions | undefined,
  ): Promise<PaperReplica> {
    if (fresh === undefined) {
      const { identity } = (await parts.store.load(parts.kernel))!;
      const { member, meta } = JSON.parse(identity);
      return new PaperReplica(parts, member, meta);
    }
    const { member, meta } = fresh;
    await parts.store.create(parts.kernel, {
      identity: JSON.stringify({ member, meta }),
      hardState: { term: 0, vote: 0, commit: 0 },
      snapshot: undefined,
      entries: [],
    });
    return new PaperReplica(parts, member, meta);
  }

  step(messages: readonly RaftMessage[]): void {
    for (const { type } of messages) this.said.push(`step ${type}`);
  }
  tick(): void {
    this.ticks++;
  }
  hostGone(host: string): void {
    this.said.push(`gone ${host}`);
  }
  async propose(entries: readonly LogEntry[]): Promise<void> {
    this.said.push(`propose ${entries.map(({ type }) => type).join()}`);
    if (entries[0]?.type === 'reset')
      await this.parts.store.write(this.kernel, {
        hardState: { term: 2, vote: 1, commit: 0 },
        mustSync: true,
      });
    if (entries.length === 0)
      throw new NbosError('replica-stopped', 'nothing to propose', 'Say something.');
  }
  async proposeHere(): Promise<{ ok: boolean; code: string; leader: string }> {
    return { ok: true, code: '', leader: '' };
  }
  async changeMembers(add: { member: number } | undefined, remove?: number): Promise<void> {
    this.said.push(`change +${add?.member} -${remove}`);
  }
  bridge(): never {
    throw new Error('a paper replica has no ports');
  }

  toKernel(channel: string, message: { content: Uint8Array }): void {
    this.said.push(`${channel} ${Buffer.from(message.content)}`);
  }
  async interrupt(): Promise<void> {
    this.said.push('interrupt');
  }
  async resendOutputs(from: number): Promise<void> {
    this.said.push(`resend ${from}`);
  }
  outputsSeen(upTo: number): void {
    this.said.push(`seen ${upTo}`);
  }
  wake(): void {
    this.said.push('wake');
  }
  async rest(): Promise<undefined> {
    this.said.push('rest');
  }
  borrow(): void {}
  fork(): never {
    throw new Error('a paper replica has no variables');
  }

  async flush(): ReturnType<ReplicaHandle['flush']> {
    this.said.push('flush');
    return { unreplicated: [], pinned: [], stateBytes: 0 };
  }
  async describe(): Promise<undefined> {}

  async save(): ReturnType<ReplicaHandle['save']> {
    this.said.push('save');
    return { checked: 'listed' };
  }
  unnamedBytes(): number {
    return 0;
  }

  report(): KernelReport {
    const outputs = { first: 0, next: 0, seen: -1 };
    const lists = { members: [], decided: [], unreplicated: [], pinned: [] };
    return { ...this.position(), meta: metaOf(this.kernel), outputs, ...lists } as never;
  }
  position() {
    const { kernel, member } = this;
    return { kernel, member, role: 'leader', applied: 1, process: 'ready', pid: 7 } as const;
  }
  fault(fault: AgentFault): void {
    this.said.push(fault.kind);
  }
  async stop(how: 'leave' | 'purge'): Promise<void> {
    this.said.push(how);
  }
}

/** Processes that are not there. */
export class PaperRuntimes implements RuntimeFactory {
  readonly made: string[] = [];
  /** asked for ahead of a kernel */
  readonly ahead: string[] = [];
  /** those of them that do not know of packages that were installed since */
  readonly outdated = new Set<string>();
  leftovers: number[] = [];
  #held = Promise.resolve();

  make(options: { directory: string }, pooled?: { pooled: string }): KernelRuntime {
    this.made.push(`${options.directory.split('/').slice(-2).join('/')} ${pooled?.pooled ?? ''}`);
    return {} as KernelRuntime;
  }
  /** Nothing is started ahead until what it returns is called. */
  holdPooled(): () => void {
    let go = (): void => undefined;
    this.#held = new Promise((resolve) => {
      go = resolve;
    });
    return go;
  }

  async startPooled({ pooled, argv }: { pooled: string; argv: readonly string[] }) {
    this.ahead.push(pooled);
    await this.#held;
    if (argv.length === 0) throw new NbosError('kernel-failed', 'no command');
    const isOutdated = async (): Promise<boolean> => this.outdated.has(pooled);
    return { pooled, pid: 1, isOutdated, stop: () => Promise.resolve() };
  }
  async endLeftovers(): Promise<readonly number[]> {
    return this.leftovers;
  }
}

export interface PaperHost {
  agent: Agent;
  replicas: Map<string, PaperReplica>;
  runtimes: PaperRuntimes;
}

/** A gateway that writes down what it hears, and agents of paper replicas in one folder. */
export class PaperSystem {
  readonly folder: string;
  readonly hellos: AgentHello[] = [];
  readonly notices: { host: string; notice: AgentNotification; frames: readonly Buffer[] }[] = [];
  /** lines of the agents' logs */
  readonly said: string[] = [];
  links: AgentLinks | undefined;
  endpoint = 'tcp://127.0.0.1:0';
  readonly #agents = new Set<Agent>();

  private constructor(folder: string) {
    this.folder = folder;
  }

  static async make(): Promise<PaperSystem> {
    const system = new PaperSystem(await mkdtemp(join(tmpdir(), 'nbos-agent-')));
    await system.startGateway();
    return system;
  }

  async startGateway(): Promise<void> {
    this.links = await new AgentLinks({
      endpoint: this.endpoint,
      keys: await loadOrCreateKeyPair(this.folder, 'gateway'),
      allowed: new AllowList(this.folder),
      log,
      onHello: (_, hello) => {
        this.hellos.push(hello);
        const { host, peer, key } = hello;
        this.hosts.set(host, { host, peer, key });
        queueMicrotask(() => {
          for (const each of this.hosts.keys())
            this.links?.notify(each, { t: 'hosts', hosts: [...this.hosts.values()] });
        });
      },
      onNotice: (host, notice, frames) => this.notices.push({ host, notice, frames }),
      onLost: () => undefined,
    }).open();
    this.endpoint = this.links.endpoint;
  }

  readonly hosts = new Map<string, { host: string; peer: string; key: string }>();

  /** `parts`: real ones in place of paper */
  async startHost(
    host: string,
    limits: Partial<AgentLimits> = {},
    parts: Partial<AgentOptions> = {},
  ): Promise<PaperHost> {
    const keys = await loadOrCreateKeyPair(this.folder, host);
    await allowKey(this.folder, host, keys.publicKey);
    const replicas = new Map<string, PaperReplica>();
    const runtimes = new PaperRuntimes();
    const agent = await startAgent({
      host,
      folder: join(this.folder, host),
      runtimeDir: join(this.folder, 'run'),
      gateway: {
        endpoint: this.endpoint,
        key: (await loadOrCreateKeyPair(this.folder, 'gateway')).publicKey,
      },
      keys,
      allowed: new AllowList(this.folder),
      capacity: { gpus: 2, cpuMillis: 1000, memoryMb: 100, vramMb: 10 },
      runtimes,
      openReplica: async (parts, fresh) => {
        const replica = await PaperReplica.open(parts, fresh);
        replicas.set(parts.kernel, replica);
        return replica;
      },
      log: pino({ level: 'info' }, { write: (line: string) => void this.said.push(line) }),
      limits: { hostBeatMs: 50, hostGoneMs: 600, ...limits },
      ...parts,
    });
    this.#agents.add(agent);
    return { agent, replicas, runtimes };
  }

  async close(): Promise<void> {
    for (const agent of this.#agents) await agent.close();
    this.links?.close();
    await rm(this.folder, { recursive: true, force: true });
  }
}
