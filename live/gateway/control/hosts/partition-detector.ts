import type { HostDifference } from '../../../protocol/api/admin-types.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import type { HostRegistry, LiveHost } from './host-registry.ts';
import { type GiveUpReplicaCallback, replicaWaitMs } from './silent-hosts.ts';

/** A shorter gap is only a link that is being made, so it is neither reported nor acted on. */
const SETTLED_MS = 3_000;

type Parts = PickDependencies<'loop' | 'table' | 'limits'> & {
  hosts: HostRegistry;
  giveUp: GiveUpReplicaCallback;
};

/**
 * Finds hosts that reach the gateway but not each other, as behind a closed port. It sets as few
 * hosts *apart* as it takes for all others to be linked. Only those others share kernels.
 */
export class PartitionDetector {
  readonly #parts: Parts;
  /** By host: the peers that it does not hear although the gateway hears both, and since when. */
  #gaps = new Map<string, Map<string, number>>();
  readonly #unheard = new Map<string, readonly string[]>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Takes a heartbeat's list of the peers that its host does not hear. */
  reported(host: string, unheard: readonly string[] = []): void {
    if (String(unheard) === String(this.#unheard.get(host) ?? [])) return;
    if (unheard.length === 0) this.#unheard.delete(host);
    else this.#unheard.set(host, unheard);
    this.check();
  }

  check(): void {
    if (this.#unheard.size === 0 && this.#gaps.size === 0) return;
    const { hosts, loop } = this.#parts;
    const now = performance.now();
    const before = this.#gaps;
    this.#gaps = new Map();
    for (const [host, unheard] of this.#unheard) {
      const peers = hosts.isHeard(host) ? unheard.filter((peer) => hosts.isHeard(peer)) : [];
      const since = (peer: string): number => before.get(host)?.get(peer) ?? now;
      if (peers.length > 0) this.#gaps.set(host, new Map(peers.map((peer) => [peer, since(peer)])));
    }
    const apart = this.#apart();
    for (const host of hosts.all()) {
      const known = loop.core.state.hosts[host.number];
      const on = apart.has(host.id);
      if (known === undefined || on === (known.isApart === true)) continue;
      loop.post({ kind: 'host-apart', host: host.number, on });
      // The report brings back the replicas that were given up.
      if (!on && hosts.isHeard(host.id)) hosts.askReport(host);
    }
    if (apart.size > 0) for (const kernel of this.#parts.table) this.#leaveBehind(kernel, apart);
  }

  /** Names the hosts that cannot connect to this one. Each host sends on its own connections. */
  differenceOf({ id, hello }: LiveHost): HostDifference[] {
    const settled = performance.now() - SETTLED_MS;
    const peers = [...(this.#gaps.get(id) ?? [])].filter(([, since]) => since <= settled);
    if (peers.length === 0 || hello === undefined) return [];
    const address = hello.peer.replace('tcp://', '');
    return [
      {
        what: `${peers.map(([peer]) => peer).join(', ')} cannot reach ${id} at ${address}, so no kernel is replicated or moved between them.`,
        advice: `Open that TCP port on ${id} for the other hosts. If the address of ${id} has changed, restart its agent (sudo systemctl restart nbos), which interrupts the cells that run there.`,
        stopsWork: true,
      },
    ];
  }

  /** Takes out the host with the most gaps until none is left. Of equals, the later host goes. */
  #apart(): Set<string> {
    const all = this.#parts.hosts.all().map(({ id }) => id);
    const unlinked = new Map(all.map((id) => [id, new Set<string>()]));
    for (const [host, peers] of this.#gaps)
      for (const peer of peers.keys()) {
        unlinked.get(host)?.add(peer);
        unlinked.get(peer)?.add(host);
      }
    const apart = new Set<string>();
    for (;;) {
      const max = Math.max(0, ...Array.from(unlinked.values(), ({ size }) => size));
      if (max === 0) return apart;
      const worst = all.findLast((id) => unlinked.get(id)?.size === max)!;
      apart.add(worst);
      unlinked.delete(worst);
      for (const peers of unlinked.values()) peers.delete(worst);
    }
  }

  /** Gives up a kernel's replicas on hosts that are apart, if the others are a majority. */
  #leaveBehind(kernel: LiveKernel, apart: ReadonlySet<string>): void {
    const { hosts, giveUp } = this.#parts;
    const voters = [...kernel.members.values()].filter(({ joined }) => joined);
    const heard = kernel.reachable((host) => hosts.isHeard(host));
    const linked = heard.filter(({ host }) => !apart.has(host));
    if (linked.length * 2 <= voters.length) return;
    for (const member of heard)
      if (apart.has(member.host) && this.#isDue(kernel, member)) giveUp(kernel, member);
  }

  /** Whether the replica's host hears no majority of the kernel, and so pauses a running cell. */
  isolates(kernel: LiveKernel, member: ReplicaRecord): boolean {
    return this.#gaps.has(member.host) && this.#cutOffMs(kernel, member) >= SETTLED_MS;
  }

  #isDue(kernel: LiveKernel, member: ReplicaRecord): boolean {
    const ms = this.#cutOffMs(kernel, member);
    return ms >= SETTLED_MS && ms >= replicaWaitMs(this.#parts, kernel, member, ms);
  }

  /** For how long gaps have made a replica useless; negative if they have not. */
  #cutOffMs({ running, members, executor }: LiveKernel, { host, member }: ReplicaRecord): number {
    const runs = running?.state === 'running' && running.executor === member;
    // Only a host that does not hear the others pauses its cell. That they do not hear it is no
    // proof that the cell stands still.
    const msOf = (peer: string): number =>
      runs
        ? this.#unheardMs(host, peer)
        : Math.max(this.#unheardMs(host, peer), this.#unheardMs(peer, host));
    const voters = [...members.values()].filter(({ joined }) => joined);
    const gapsMs = voters.map((each) => msOf(each.host)).sort((a, b) => b - a);
    // The last cell's process may have values that no other has, so it stays if it has a majority.
    return gapsMs[member === executor ? Math.floor((voters.length - 1) / 2) : 0] ?? -1;
  }

  #unheardMs(host: string, peer: string): number {
    const since = this.#gaps.get(host)?.get(peer);
    return since === undefined ? -1 : performance.now() - since;
  }
}
