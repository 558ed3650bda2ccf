import { NbosError } from '../../../../core/errors.ts';
import type { KernelReport, StoredKernelSummary } from '../../../protocol/wire/messages.ts';
import type { CellLogReconciler } from '../cells/log-reconciler.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { hostShortageText } from '../hosts/host-shortage.ts';
import { schedulingStatusText } from '../hosts/scheduling-status.ts';
import { type LiveKernel, replicaId } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import { kernelFromReport } from '../kernels/recovery-from-reports.ts';
import type { LifecycleRunner } from './lifecycle-runner.ts';
import type { StartupRecovery } from './startup-recovery.ts';

export interface QuorumLossRecoveryOptions
  extends PickDependencies<'loop' | 'table' | 'links' | 'limits' | 'isPerCell' | 'onNamed'> {
  hosts: HostRegistry;
  lifecycle: LifecycleRunner;
  reconciler: CellLogReconciler;
  recovery: StartupRecovery;
}

/**
 * Recovers a kernel that has lost its Raft majority, from one replica or from the store. Entries
 * that only the other replicas had are lost, so only an operator can ask for this.
 */
export class QuorumLossRecovery {
  readonly #options: QuorumLossRecoveryOptions;

  constructor(options: QuorumLossRecoveryOptions) {
    this.#options = options;
  }

  /**
   * Recovers from `replica`, and resolves with the new member that replaces it. Rejects with
   * `change-refused`, or with the host's error.
   */
  async from(kernel: LiveKernel, replica: ReplicaRecord): Promise<ReplicaRecord> {
    const { links, hosts, lifecycle, reconciler, limits } = this.#options;
    const { host, member } = replica;
    if (!hosts.isUp(host))
      throw new NbosError(
        'change-refused',
        `host ${host} is not up: ${schedulingStatusText(hosts.get(host)?.note ?? { kind: 'unknown' })}`,
        'Name a replica on a host that is up.',
      );
    refuseWhole(kernel, (each) => hosts.isUp(each.host));
    refuseNewcomer(kernel, replica, (each) => hosts.isUp(each.host));
    const as = kernel.life.nextMember;
    let report: KernelReport | undefined;
    lifecycle.step(kernel, { kind: 'recovery-began', replica });
    try {
      const request = { t: 'recover-replica' as const, kernel: kernel.id, member, as };
      await links.request(host, request, limits.startMs);
      report = (await this.#reportsOf(kernel, host)).find((each) => each.member === as);
    } finally {
      lifecycle.step(kernel, { kind: 'recovery-ended', replica, report });
    }
    if (report === undefined)
      throw new NbosError('kernel-failed', `host ${host} has lost kernel ${kernel.id} again`);
    reconciler.recovered(kernel, report, member);
    return kernel.members.get(as)!;
  }

  /**
   * Restores the kernel from the store, on a host already assigned to it or else where the
   * scheduler places it. The other replicas are discarded afterwards. Resolves with the new member,
   * or undefined if the restore waits for the kernel's next cell.
   */
  async fromStore(kernel: LiveKernel): Promise<ReplicaRecord | undefined> {
    const { loop, lifecycle, hosts, limits } = this.#options;
    // The scheduler repeats a failed restore. An attempt that is under way may have read the store
    // before the operator repaired it, so its failure does not answer this request.
    const attempt = kernel.life.log;
    if (attempt.kind === 'restoring') {
      await lifecycle.until(kernel, () => kernel.life.log !== attempt, limits.restoreMs);
      if (attempt.replica.joined) return attempt.replica;
    }
    const up = (): ReplicaRecord[] =>
      [...kernel.members.values()].filter(({ host }) => hosts.isUp(host));
    // Ask the hosts which replicas they really have: a host may have come back without its disk.
    const reports = await Promise.all(up().map(({ host }) => this.#reportsOf(kernel, host)));
    refuseWhole(kernel, ({ member }) => reports.flat().some((each) => each.member === member));
    const placed = up().find(({ container }) => container !== -1);
    const host = (placed ?? kernel.life.starts[0])?.host;
    if (host === undefined) await this.#storedOf(kernel.id);
    lifecycle.step(kernel, { kind: 'restore-asked', host });
    if (host !== undefined) return this.#restored(kernel, limits.restoreMs);
    const isPlaced = loop.core.state.sessions[kernel.session]?.kernel === 'placed';
    return isPlaced && !kernel.isPerCell ? this.#restored(kernel, limits.startMs) : undefined;
  }

  /** Like `fromStore`, for a kernel that no host has reported to this gateway. */
  async unknown(id: string): Promise<{ kernel: LiveKernel; member: ReplicaRecord | undefined }> {
    const { table, loop, recovery, onNamed, limits } = this.#options;
    await recovery.done;
    if (recovery.isAwaited(id))
      throw new NbosError(
        'change-refused',
        `a host has a log of kernel ${id}, and other hosts have yet to report`,
        'Try again in a few seconds.',
      );
    const stored = await this.#storedOf(id);
    if (table.wasRemoved(id) || table.get(id) !== undefined)
      throw new NbosError('change-refused', `kernel ${id} was shut down, or is known by now`);
    // No host has data of this kernel, so the kernel can be converted to what the current policy
    // uses: a process per cell, or long-lived replicas.
    const { visits: _, ...meta } = stored.meta;
    const own = this.#options.isPerCell ? { replicas: 1, visits: true as const } : {};
    const session = table.newSession();
    const kernel = kernelFromReport({ ...stored, meta: { ...meta, ...own } }, session, 'lost');
    table.add(kernel);
    onNamed(kernel);
    const { need, gpuType, replicas } = kernel.meta;
    loop.post({ kind: 'session-opened', session, need, gpuType, replicas });
    const member = kernel.isPerCell ? undefined : await this.#restored(kernel, limits.startMs);
    return { kernel, member };
  }

  /**
   * Looks a kernel up in the store. Rejects with `change-refused` if absent, or the store's error.
   */
  async #storedOf(id: string): Promise<StoredKernelSummary> {
    const { hosts, links, limits } = this.#options;
    const host = hosts.all().find((each) => hosts.isUp(each.id));
    if (host === undefined)
      throw new NbosError('change-refused', 'no host is up that could ask the store', 'Start one.');
    const stored = await links.request(host.id, { t: 'stored-kernel', kernel: id }, limits.startMs);
    if (stored !== undefined) return stored;
    throw new NbosError(
      'change-refused',
      `kernel ${id} was not found in the store`,
      host.hello?.store === 'none'
        ? `${host.id} runs without a store. If the site never had one, wait for the kernel's host or restart the kernel.`
        : 'Check that agents run with the --store that they had before.',
    );
  }

  /** Waits for the next attempt to restore the kernel. */
  async #restored(kernel: LiveKernel, ms: number): Promise<ReplicaRecord> {
    const { life, members } = kernel;
    await this.#options.lifecycle.until(kernel, () => !kernel.restoring || !!life.restoreError, ms);
    if (life.restoreError !== undefined) throw life.restoreError;
    const [member] = members.values();
    if (!kernel.restoring && member !== undefined) return member;
    const shortage = hostShortageText(this.#options.loop.core.state, this.#options.hosts, kernel);
    const why = shortage ? `it ${shortage}` : kernel.life.lastFailure || 'no host has room for it';
    throw new NbosError(
      'kernel-failed',
      `kernel ${kernel.id} is not restored yet: ${why}`,
      'It will be restored as soon as enough hosts have room, or with its next cell.',
    );
  }

  async #reportsOf({ id }: LiveKernel, host: string): Promise<KernelReport[]> {
    const { links, limits } = this.#options;
    const reports = await links.request(host, { t: 'report' }, limits.startMs);
    return reports.filter(({ kernel }) => kernel === id);
  }
}

/**
 * Refuses to recover from a replacement replica that has not caught up, which would drop variables.
 * Such a replica cannot receive the Raft log while the kernel lacks a majority.
 */
function refuseNewcomer(
  kernel: LiveKernel,
  replica: ReplicaRecord,
  isThere: (member: ReplicaRecord) => boolean,
): void {
  if (replica.joined) return;
  const applied = ({ position }: ReplicaRecord): number => position?.applied ?? 0;
  const better = [...kernel.members.values()]
    .filter((each) => isThere(each) && applied(each) > applied(replica))
    .sort((a, b) => applied(b) - applied(a))[0];
  if (better === undefined && applied(replica) > 0) return;
  throw new NbosError(
    'change-refused',
    `the replica on ${replica.host} is new, and has not received the kernel's variables`,
    better === undefined
      ? 'Start a host that has a replica of the kernel, or recover it with --from store.'
      : `Recover it with --from ${replicaId(kernel, better)}, the replica on ${better.host}.`,
  );
}

function refuseWhole(kernel: LiveKernel, isThere: (member: ReplicaRecord) => boolean): void {
  const voters = [...kernel.members.values()].filter(({ joined }) => joined);
  const there = voters.filter(isThere);
  if (there.length * 2 <= voters.length || kernel.life.awaited !== undefined) return;
  throw new NbosError(
    'change-refused',
    `kernel ${kernel.id} has ${there.length} of its ${voters.length} replicas: nothing is lost`,
    'Recover a kernel only when most of its hosts are gone for good.',
  );
}
