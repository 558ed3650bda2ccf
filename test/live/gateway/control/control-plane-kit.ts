import { pino } from 'pino';
import { resolveConfig } from '../../../../core/config/config.ts';
import type { PartialConfig } from '../../../../core/config/options.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import type { Policy } from '../../../../core/policies/policy.ts';
import {
  ControlPlane,
  type ControlPlaneOptions,
} from '../../../../live/gateway/control/control-plane.ts';
import type { LiveKernel } from '../../../../live/gateway/control/kernels/kernel.ts';
import { createNotebookLocator } from '../../../../live/gateway/control/kernels/notebook-locator.ts';
import type {
  ClientTransport,
  KernelClientHandle,
} from '../../../../live/gateway/control/kernels/service-interface.ts';
import { toLiveSchedulerConfig } from '../../../../live/gateway/gateway.ts';
import { GATEWAY_LIMITS, type GatewayLimits } from '../../../../live/gateway/limits.ts';
import type { StateFile } from '../../../../live/gateway/state-file.ts';
import { withSingleHibernateTimer } from '../../../../live/options.ts';
import { buildMessage, newHeader } from '../../../../live/protocol/jupyter/headers.ts';
import type { Channel, JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { StoredKernelSummary } from '../../../../live/protocol/wire/messages.ts';
import { isTimeVirtual } from '../../../support/virtual-time.ts';
import { FakeAgents } from './fake-agents.ts';

export const USER = { id: 'ann', admin: false };
const SPECS = {
  default: 'python3',
  specs: {
    python3: {
      name: 'python3',
      spec: { argv: ['python3', '{connection_file}'], env: {}, language: 'python', metadata: {} },
      folder: '',
    },
    bash: { name: 'bash', spec: { argv: ['bash'], language: 'bash' }, folder: '' },
  },
};
const WORKSPACE = { folder: '/', reached: '/', isShared: false, isContained: false, hidden: [] };
const LOG = pino({ level: process.env['NBOS_LOG'] ?? 'silent' });
const WAIT_MS = 30_000;
/** Times of a gateway whose agents are in its own process. */
const FAST = { beatMs: 20, suspectMs: 100, patienceLeastMs: 200, recoveryMs: 200 };

export interface Kit {
  agents: FakeAgents;
  controlPlane: ControlPlane;
}

export interface KitOptions {
  hosts?: number;
  /** interval of the agents' heartbeats */
  heartbeatMs?: number;
  config?: PartialConfig;
  limits?: Partial<GatewayLimits>;
  witness?: ControlPlaneOptions['witness'];
  provisioner?: ControlPlaneOptions['provisioner'];
  policy?: Policy;
  log?: ControlPlaneOptions['log'];
  takeGpus?: ControlPlaneOptions['takeGpus'];
  files?: ControlPlaneOptions['files'];
  locate?: ControlPlaneOptions['locate'];
  /** the hosts that have joined before; all when left out */
  known?: readonly string[];
  /** those whose agents are there from the start; all when left out */
  connected?: readonly string[];
}

/** A gateway's inside with agents in memory. */
export function startKit(options: KitOptions = {}): Kit {
  const agents = new FakeAgents(options.hosts ?? 4, options.heartbeatMs);
  const controlPlane = controlPlaneOver(agents, options);
  agents.connect(controlPlane, options.connected);
  return { agents, controlPlane };
}

/** Another gateway over the same agents; the one before must have been closed. */
export function newControlPlane(
  agents: FakeAgents,
  config: PartialConfig = {},
  limits: Partial<GatewayLimits> = {},
  witness?: ControlPlaneOptions['witness'],
  provisioner?: ControlPlaneOptions['provisioner'],
  policy: Policy = notebookosPolicy,
): ControlPlane {
  return controlPlaneOver(agents, { config, limits, witness, provisioner, policy });
}

/** The same, with the options by name. */
export function controlPlaneOver(agents: FakeAgents, options: KitOptions): ControlPlane {
  const {
    config = {},
    limits = {},
    witness,
    provisioner,
    policy = notebookosPolicy,
    files,
  } = options;
  const layers: PartialConfig[] = [
    policy.defaults,
    policy === notebookosPolicy ? { prewarmPool: 'none' } : {},
    { gpusPerHost: 2, hosts: agents.hosts.length, scaleIntervalMs: 1_000 },
    config,
  ];
  const controlPlane = new ControlPlane({
    policy,
    config: toLiveSchedulerConfig(
      resolveConfig(...layers),
      agents.hosts.length,
      provisioner !== undefined,
    ),
    provisioner,
    links: agents.links,
    log: options.log ?? LOG,
    limits: {
      ...GATEWAY_LIMITS,
      ...FAST,
      outageWaitMs: 1_000,
      ...withSingleHibernateTimer(limits),
    },
    hosts: options.known ?? agents.hosts,
    specs: () => Promise.resolve(SPECS),
    ownSpecs: async () => [{ ...SPECS.specs['python3']!, name: 'mine', isOwn: true }],
    locate: options.locate ?? (isTimeVirtual() ? locateNowhere : createNotebookLocator(WORKSPACE)),
    takeGpus: options.takeGpus ?? 'auto',
    clock: Date.now,
    witness,
    files,
    revoked: () => [],
    onBroken: (error) => {
      throw error;
    },
  });
  controlPlane.start();
  return controlPlane;
}

export function fileInMemory<State>(): StateFile<State> {
  let stored: State | undefined;
  return {
    read: () => stored,
    write: (state) => {
      stored = state;
    },
  };
}

/** The list of kernels that are in the store only, in memory. */
export function storedList(kernels: readonly StoredKernelSummary[] = []) {
  const list = {
    kernels,
    read: () => ({ v: 1 as const, kernels: list.kernels }),
    write: (state: { kernels: readonly StoredKernelSummary[] }): void => {
      list.kernels = state.kernels;
    },
  };
  return list;
}

/** Archives a kernel that sleeps, as its idle time would, and waits for the outcome. */
export async function archive({ controlPlane }: Kit, kernel: LiveKernel): Promise<void> {
  Object.assign(kernel.activity, { lastActivityMs: 0, lastOpenMs: 0 });
  controlPlane.lifecycle.step(kernel, { kind: 'sleep-asked', force: false });
  await until(() => kernel.life.log.kind !== 'archiving', 'the store has answered');
}

/** Finds every notebook without looking at a disk. */
export const locateNowhere: ControlPlaneOptions['locate'] = async ({ path }) => ({
  folder: { cwd: '/' },
  notebook: { file: path, isBlank: false },
});

export function stopKit({ agents, controlPlane }: Kit): void {
  controlPlane.close();
  agents.close();
}

export async function create(
  { controlPlane }: Kit,
  env: Record<string, string> = {},
  spec = 'python3',
): Promise<string> {
  const session = { path: 'a.ipynb', name: 'a', type: 'notebook', id: 's' };
  const model = await controlPlane.kernels.create({ spec, user: USER, env, ...session });
  return model.id;
}

interface Received {
  channel: Channel;
  type: string;
  parent: string;
  content: Record<string, unknown>;
  /** `header.session` */
  session: unknown;
}

let nextId = 0;

/** A notebook: keeps what it gets. */
export class Client implements ClientTransport {
  readonly user = USER;
  readonly session: string;
  readonly backlog = 0;
  isAway = false;
  readonly noteKinds: unknown[] = [];
  readonly received: Received[] = [];
  closed = 0;
  attachment: KernelClientHandle | undefined;

  constructor(session: string) {
    this.session = session;
  }

  attach(controlPlane: ControlPlane, kernel: string): this {
    this.attachment = controlPlane.kernels.attach(kernel, this);
    return this;
  }

  send(channel: Channel, message: JupyterMessage): boolean {
    const header = parsed(message.header);
    const type = header['msg_type'] as string;
    const parent = (parsed(message.parent)['msg_id'] ?? '') as string;
    const { session } = header;
    const note = parsed(message.metadata)['nbos_note'];
    if (note !== undefined) this.noteKinds.push(note);
    this.received.push({ channel, type, parent, session, content: parsed(message.content) });
    return true;
  }

  close(code: number): void {
    this.closed = code;
  }

  /** Sends a request and returns its msg_id. */
  ask(type: string, content: object, metadata: object = {}, channel: Channel = 'shell'): string {
    const header = newHeader(type, this.session);
    header.msg_id = `${this.session}-${nextId++}`;
    this.again(header, content, metadata, channel);
    return header.msg_id;
  }

  again(
    header: ReturnType<typeof newHeader>,
    content: object,
    metadata: object,
    channel: Channel,
  ): void {
    this.attachment!.receive(channel, buildMessage({ header, content, metadata }));
  }

  run(code: string, metadata: object = {}, more: object = {}): string {
    return this.ask('execute_request', { code, silent: false, ...more }, metadata);
  }

  of(parent: string, type: string): Record<string, unknown>[] {
    return this.received
      .filter((each) => each.parent === parent && each.type === type)
      .map(({ content }) => content);
  }

  async reply(parent: string, type = 'execute_reply'): Promise<Record<string, unknown>> {
    await until(() => this.of(parent, type).length > 0, `${type} of ${parent}`);
    return this.of(parent, type)[0]!;
  }

  text(parent: string): string {
    return this.of(parent, 'stream')
      .map(({ text }) => text)
      .join('');
  }
}

function parsed(bytes: Uint8Array): Record<string, unknown> {
  return JSON.parse(Buffer.from(bytes).toString()) as Record<string, unknown>;
}

export async function until(holds: () => boolean, what: string, ms = WAIT_MS): Promise<void> {
  const end = Date.now() + ms;
  while (!holds()) {
    if (Date.now() > end) throw new Error(`not within ${ms} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
