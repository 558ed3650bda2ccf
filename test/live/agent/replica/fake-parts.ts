import { NbosError } from '../../../../core/errors.ts';
import type { RaftEntry } from '../../../../core/raft/index.ts';
import type {
  ForwardedEntriesReply,
  HostBlobStore,
  PeerTransport,
  RaftLogStore,
  RaftLogUpdate,
  ReplicaHandle,
  StoredRaftGroup,
} from '../../../../live/agent/interfaces.ts';
import type {
  NumberedKernelOutput,
  ReplicaOutputBuffer,
} from '../../../../live/agent/replica/options.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { LogEntry } from '../../../../live/protocol/log/entries.ts';
import { parseEntry } from '../../../../live/protocol/log/entry-codec.ts';
import type { FingerprintRequest } from '../../../../live/protocol/wire/messages.ts';
import type { MemberHistory } from '../../protocol/log/history-check.ts';
import type { Host, World } from './world.ts';

const FORWARD_MS = 2_000;

/** A disk: what was written is there after a crash; a write may be in flight then. */
export class FakeStore {
  readonly #world: World;
  readonly groups = new Map<string, StoredRaftGroup>();
  readonly #ever = new Map<number, RaftEntry>();
  /** state of the newest snapshot taken over from another member */
  #commit = 0;
  #life = 0;
  failing = false;
  writes = 0;

  constructor(world: World) {
    this.#world = world;
  }

  crash(): void {
    this.#life++;
  }

  revive(): void {
    this.#life++;
  }

  forLife(): RaftLogStore {
    const life = this.#life;
    const write = (change: () => void): Promise<void> =>
      new Promise((resolve, reject) => {
        this.writes++;
        this.#world.after(this.#world.options.writeMs, () => {
          if (life !== this.#life) return;
          if (this.failing) reject(new NbosError('disk-full', 'the disk takes no more'));
          else {
            change();
            resolve();
          }
        });
      });
    return {
      kernels: async () => [...this.groups.keys()],
      load: async (kernel) => structuredClone(this.groups.get(kernel)),
      create: (kernel, group) =>
        write(() => {
          this.groups.set(kernel, structuredClone(group));
          this.#ever.clear();
          this.#commit = 0;
        }),
      write: (kernel, update) => write(() => this.#update(kernel, update)),
      remove: (kernel) => write(() => void this.groups.delete(kernel)),
      close: async () => undefined,
    };
  }

  #update(kernel: string, update: RaftLogUpdate): void {
    const group = this.groups.get(kernel)!;
    if (update.identity !== undefined) group.identity = update.identity;
    if (update.restored)
      for (const index of this.#ever.keys()) if (index > this.#commit) this.#ever.delete(index);
    if (update.hardState !== undefined) group.hardState = update.hardState;
    if (update.snapshot !== undefined) group.snapshot = update.snapshot;
    if (update.restored) group.entries = [];
    const [first] = update.entries ?? [];
    if (first !== undefined) {
      group.entries = [
        ...group.entries.filter(({ index }) => index < first.index),
        ...update.entries!,
      ];
      for (const index of this.#ever.keys()) if (index >= first.index) this.#ever.delete(index);
      for (const entry of update.entries!) this.#ever.set(entry.index, entry);
    }
    if (update.compactTo !== undefined)
      group.entries = group.entries.filter(({ index }) => index > update.compactTo!);
    while (this.#commit < group.hardState.commit) {
      const entry = this.#ever.get(++this.#commit);
      if (entry?.kind === 'data') this.#world.committed.set(entry.index, entry.data);
    }
  }

  /** Committed entries that this disk ever held, compacted away or not. */
  history(member: number): MemberHistory {
    const entries = [...this.#ever.values()]
      .filter(({ index, kind }) => kind === 'data' && index <= this.#commit)
      .map(({ index, data }) => ({ index, entry: parseEntry(data) }));
    return { member, entries };
  }
}

export class FakePeers implements PeerTransport {
  readonly host: string;
  readonly #host: Host;
  readonly #alive: () => boolean;

  constructor(host: Host, alive: () => boolean) {
    this.host = host.name;
    this.#host = host;
    this.#alive = alive;
  }

  #deliver(to: string, call: (host: Host) => void): void {
    const { world } = this.#host;
    const { delayMs, loss } = world.options;
    if (!this.#alive() || world.random() < loss) return;
    world.after(delayMs * (1 + Math.floor(world.random() * 3)), () => {
      if (world.connected(this.host, to)) call(world.host(to));
    });
  }

  sendRaft(to: string, _kernel: string, messages: Parameters<ReplicaHandle['step']>[0]): void {
    const copy = structuredClone(messages);
    this.#deliver(to, (host) => host.replica?.step(copy, this.host));
  }

  async describe(to: string, request: FingerprintRequest): Promise<string | undefined> {
    const { world } = this.#host;
    return world.connected(this.host, to) ? world.host(to).replica?.describe(request) : undefined;
  }

  forward(
    to: string,
    _kernel: string,
    entries: readonly LogEntry[],
  ): Promise<ForwardedEntriesReply> {
    const { world } = this.#host;
    return new Promise((resolve, reject) => {
      world.after(FORWARD_MS, () => reject(new NbosError('peer-unreachable', 'no answer')));
      this.#deliver(to, (host) => {
        if (host.replica === undefined) return;
        host.replica.proposeHere(entries).then((answer) => {
          world.after(1, () => {
            if (world.connected(to, this.host)) resolve(answer);
          });
        }, reject);
      });
    });
  }

  gatewaySilentMs(): number {
    return this.#host.world.gatewaySilentMs;
  }

  endedSilenceMs(): number {
    return this.#host.world.endedSilenceMs;
  }

  hearsGateway(host: string): boolean {
    const { world, contact } = this.#host;
    const isRecent = (contact.get(host) ?? Number.NEGATIVE_INFINITY) > world.now - 1_000;
    return isRecent && !world.cut.has(`gateway>${host}`);
  }

  isEnding(host: string): boolean {
    const { world } = this.#host;
    return world.connected(host, this.host) && world.host(host).replica?.isEnding === true;
  }

  lastContact(host: string): number {
    return this.#host.contact.get(host) ?? Number.NEGATIVE_INFINITY;
  }
}

export class FakeBlobs implements HostBlobStore {
  readonly #host: Host;

  constructor(host: Host) {
    this.#host = host;
  }

  directory(): string {
    return '/nowhere';
  }

  async replicate(
    _kernel: string,
    blobs: Parameters<HostBlobStore['replicate']>[1],
    hosts: readonly string[],
    quorum: number,
  ): Promise<void> {
    const { world, name } = this.#host;
    const isNew = blobs.some(({ hash }) => !this.#host.blobs.has(hash));
    await new Promise<void>((resolve) => world.after(isNew ? this.#host.copyMs : 5, resolve));
    const reached = hosts.filter((host) => host === name || world.connected(name, host));
    if (reached.length < quorum) throw new NbosError('peer-unreachable', 'too few hosts');
    const roomy = reached.filter((host) => host === name || !world.host(host).lacksDisk);
    if (roomy.length < quorum) throw new NbosError('disk-full', 'the disk of a host is full');
    for (const host of roomy) for (const { hash } of blobs) world.host(host).blobs.add(hash);
  }

  hasRoomFor(_kernel: string, blobs: Parameters<HostBlobStore['ensure']>[1]): boolean {
    return !this.#host.lacksDisk || blobs.every(({ hash }) => this.#host.blobs.has(hash));
  }

  async ensure(_kernel: string, blobs: Parameters<HostBlobStore['ensure']>[1]): Promise<void> {
    const { world, name } = this.#host;
    for (const { hash } of blobs) {
      const found = world.hosts.some(
        (host) => host.blobs.has(hash) && (host.name === name || world.connected(host.name, name)),
      );
      if (this.#host.isDiskFull) throw new NbosError('disk-full', `${name} is full`);
      if (!found) throw new NbosError('blob-lost', `no host has ${hash}`);
      this.#host.blobs.add(hash);
    }
  }

  async collect(_kernel: string, keep: ReadonlySet<string>): Promise<boolean> {
    for (const hash of this.#host.blobs) if (!keep.has(hash)) this.#host.blobs.delete(hash);
    return false;
  }

  async remove(): Promise<void> {
    this.#host.blobs.clear();
  }
}

export class FakeOutputs implements ReplicaOutputBuffer {
  next = 0;
  first = 0;
  seen = -1;
  readonly kept: NumberedKernelOutput[] = [];

  advanceTo(next: number): void {
    this.next = Math.max(this.next, next);
  }

  add(cell: number, attempt: number, message: JupyterMessage): NumberedKernelOutput {
    const after = this.kept.at(-1)?.seq ?? -1;
    const output = { seq: this.next++, after, cell, attempt, message };
    this.kept.push(output);
    return output;
  }

  outputsSeen(seq: number): void {
    this.seen = seq;
  }

  decided(): void {}

  has(from: number): boolean {
    return this.kept.some(({ seq }) => seq >= from);
  }

  async read(from: number): Promise<NumberedKernelOutput[]> {
    return this.kept.filter(({ seq }) => seq >= from);
  }

  async close(): Promise<void> {}
}
