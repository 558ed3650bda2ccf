import { hasRepeatedStartFailures } from '../../../../core/hosts/start-failures.ts';
import { deviceIdsInBits } from '../../../../core/state/gpu.ts';
import type { Host } from '../../../../core/state/host.ts';
import { mustStayOnReplica } from '../../../../core/state/replica-pinning.ts';
import type { SchedulerState } from '../../../../core/state/state.ts';
import type { HostStatus, HostStatusState } from '../../../protocol/api/admin-types.ts';
import type { ControlPlane } from '../control-plane.ts';
import type { LiveHost } from './host-registry.ts';
import { isShortOfMemory } from './memory-eviction.ts';
import type { RentedMachineRecord } from './rented-machines-file.ts';
import { schedulingStatusText } from './scheduling-status.ts';
import { kernelsRunningOn } from './silent-hosts.ts';
import { unusableGpusNote } from './unusable-gpus.ts';

/** A host's status, for the admin API. Errors are for administrators: they can quote a user's kernel. */
export function hostStatus(
  controlPlane: ControlPlane,
  host: LiveHost,
  showsErrors = true,
): HostStatus {
  const { id, number, hello } = host;
  const allocated = controlPlane.loop.core.state.hosts[number];
  const state = stateOf(controlPlane, host);
  const replicas = allocated?.containers.length ?? 0;
  const unguardedGpus = hello && (hello.unguardedGpus ?? host.vitals?.unguardedGpus);
  const rental = controlPlane.provisioning.rentals?.get(id);
  const { parking, whyNoRoom } = (state !== 'down' && host.gpuReport) || {};
  const driverError = state === 'down' ? undefined : host.driverError;
  const differences = showsErrors
    ? [
        ...controlPlane.gaps.differenceOf(host),
        ...controlPlane.differences.of(host),
        ...(controlPlane.provisioning.rentals?.differenceOf(id) ?? []),
      ]
    : [];
  return {
    id,
    pid: hello?.pid ?? 0,
    up: number !== -1,
    state,
    gpus: hello?.gpus ?? 0,
    ...(hello?.hasSimulatedGpus ? { hasSimulatedGpus: true } : {}),
    ...(hello?.gpuModels && { gpuModels: hello.gpuModels }),
    ...(host.gpuReport?.isStale === false &&
      state !== 'down' && { gpuMemory: host.gpuReport.gpus }),
    ...(driverError !== undefined && { driverError }),
    ...(parking && driverError === undefined && { parking }),
    ...(whyNoRoom && controlPlane.loop.core.state.sharesGpus && { whyNoRoom }),
    gpusCommitted: allocated === undefined ? 0 : allocated.allocated.gpuMillis / 1000,
    ...(allocated === undefined ? {} : gpusOf(controlPlane.loop.core.state, allocated)),
    ...(allocated &&
      host.gpuReport && { gpuUse: host.gpuReport.gpus.map((_, at) => useOf(allocated, at)) }),
    ...(controlPlane.drains.has(id) ? { isDrained: true } : {}),
    ...(state === 'down' &&
      (host.isRevoked || rental?.state === 'released') && { isRetired: true }),
    ...(host.isSuspect ? { isSuspect: true } : {}),
    replicas,
    ...(rental &&
      rental.state !== 'released' && {
        rental: { state: rental.state, since: new Date(rental.since).toISOString() },
      }),
    note: [
      rental && rentalNote(controlPlane, rental),
      rental && state === 'up' && stayingNote(controlPlane, host),
      showsErrors && rental?.failure,
      (rental === undefined || rental.state === 'running' || number !== -1) &&
        noteOf(controlPlane, host, state, replicas),
      state === 'failing' && failureNote(controlPlane, host, showsErrors),
      driverError && `cannot read its GPU driver: ${driverError}`,
      unusableGpusNote(host),
      diskNote(controlPlane, host),
      number !== -1 && memoryNote(host),
    ]
      .filter(Boolean)
      .join('; '),
    ...(unguardedGpus === undefined ? {} : { unguardedGpus }),
    ...(differences.length > 0 && { differences }),
  };
}

/** The health summary's entry for a host that cannot query its GPU driver; otherwise empty. */
export function driverProblem({ id, driverError }: HostStatus): { what: string; advice: string }[] {
  if (driverError === undefined) return [];
  const what = `Host ${id} cannot read its GPU driver: ${driverError}.`;
  const advice = `No notebook there gives way, so cells may wait. After a driver update, run "nbos hosts drain ${id}" and reboot. If nvidia-smi works on the host itself, restart the agent.`;
  return [{ what, advice }];
}

function rentalNote(
  { provisioning, hosts }: ControlPlane,
  { host, state, since }: RentedMachineRecord,
): string {
  if (state === 'released') return 'given back';
  const rented = `rented since ${new Date(since).toISOString().slice(0, 16)}Z`;
  if (state === 'starting') return `${rented}, starting`;
  if (state === 'releasing') return `${rented}, until down succeeds`;
  const kernels = hosts.isUp(host)
    ? []
    : provisioning.dependentsOf(host).map((id) => id.slice(0, 8));
  if (kernels.length === 0) return rented;
  return `${rented}, and kept for the kernels ${kernels.join(', ')}; nbos hosts revoke ${host} gives it up`;
}

/** Names the idle kernels that keep a rented machine, because they are not moved by choice. */
function stayingNote({ loop, table }: ControlPlane, { id, number }: LiveHost): string {
  const { hosts, sessions } = loop.core.state;
  if (hosts[number]!.running > 0) return '';
  const staying = [...table].filter((kernel) => {
    const isHere =
      !kernel.isHibernatedOrArchived && kernel.members.get(kernel.executor)?.host === id;
    return isHere && sessions[kernel.session]?.stays !== undefined;
  });
  if (staying.length === 0) return '';
  const ids = staying.map((kernel) => kernel.id.slice(0, 8)).join(', ');
  return `stays until the kernels ${ids} hibernate, or nbos hosts drain ${id}`;
}

/** The status fields about running, excluded and reserved GPUs. */
function gpusOf(
  { nominees }: SchedulerState,
  { id, boundGpuMillis, excludedDevices, reservedFor }: Host,
): Partial<HostStatus> {
  const excluded = deviceIdsInBits(excludedDevices);
  const isReserved =
    reservedFor !== -1 || nominees.some((each) => each.nomination!.plan.host === id);
  return {
    gpusRunning: boundGpuMillis / 1000,
    ...(excluded.length === 0 ? {} : { excludedGpus: excluded }),
    ...(isReserved && { isReserved }),
  };
}

function useOf({ gpus, freeDevices, excludedDevices }: Host, device: number) {
  if (deviceIdsInBits(excludedDevices).includes(device)) return 'excluded';
  if (deviceIdsInBits(freeDevices).includes(device)) return 'free';
  return gpus[device]?.cells ? 'shared' : 'taken';
}

/** A warning if the disk is forecast to be full within `diskWarnDays`, or ''. */
function diskNote({ limits }: ControlPlane, { disk }: LiveHost): string {
  const days = disk.daysLeft();
  if (days > limits.diskWarnDays) return '';
  const left = days < 1 ? `${Math.ceil(days * 24)} hours` : `${Math.ceil(days)} days`;
  return `its disk will be full in about ${left}, at the current rate`;
}

const NO_SWAP_TEXTS = {
  containers: 'kernels in containers are not paged out to swap',
  unprivileged: 'only an agent that runs as root pages idle kernels out to swap',
};

function memoryNote({ memory }: LiveHost): string {
  if (memory === undefined || !isShortOfMemory(memory)) return '';
  const swap = memory.whyNoSwap ? `, and ${NO_SWAP_TEXTS[memory.whyNoSwap]}` : '';
  return `short of memory: ${memory.availableMb} of ${memory.totalMb} MB are available${swap}`;
}

function stateOf({ loop, hosts, drains }: ControlPlane, { id, number }: LiveHost): HostStatusState {
  const used = loop.core.state.hosts[number];
  if (used?.state === 'up') return hasRepeatedStartFailures(used) ? 'failing' : 'up';
  if (number !== -1) return 'draining';
  if (!hosts.isHeard(id)) return 'down';
  return drains.has(id) ? 'drained' : 'idle';
}

function failureNote({ loop }: ControlPlane, host: LiveHost, showsErrors: boolean): string {
  const { count, retryAt, healthyHosts } = loop.core.state.hosts[host.number]!.failedStarts!;
  const seconds = healthyHosts === 0 ? 0 : Math.ceil((retryAt - loop.now()) / 1000);
  const retry = seconds > 0 ? `it is tried again in ${seconds} s` : 'a new kernel tries it again';
  const why = showsErrors && host.startFailure ? `. Last error: ${host.startFailure}` : '';
  return `${count} starts in a row have failed; ${retry}${why}`;
}

function noteOf(
  controlPlane: ControlPlane,
  host: LiveHost,
  state: HostStatusState,
  replicas: number,
): string {
  const { note, hello } = host;
  const namesRuns = host.isSuspect || state === 'draining';
  const runs = namesRuns ? kernelsRunningOn(controlPlane.table, host.id) : [];
  if (host.isSuspect) {
    const waiting = runs.length === 0 ? '' : `; running cells that wait for it: ${runs.length}`;
    return `missed heartbeats: it gets no new work until they resume${waiting}`;
  }
  switch (state) {
    case 'drained':
      return `out of service; nbos hosts enable ${host.id} ends that`;
    case 'draining': {
      if (replicas === 0) return 'is being released';
      if (runs.length > 0) return `is draining; kernels whose cells run here: ${runs.length}`;
      const { state: core } = controlPlane.loop.core;
      const kept = [...controlPlane.table]
        .filter(({ session, members, executor }) => {
          const { host: on, ready } = members.get(executor) ?? {};
          return on === host.id && ready && mustStayOnReplica(core, core.sessions[session]!);
        })
        .map(({ id }) => id.slice(0, 8));
      if (kept.length > 0)
        return `is draining; kernels that cannot leave, because a move would lose something: ${kept.join(', ')}`;
      return core.policy.migrates
        ? 'is draining; a replica that stays has no other host to go to'
        : 'waits until its kernels are shut down: the policy moves none';
    }
    case 'down':
      return hello === undefined || note.kind !== 'unneeded'
        ? schedulingStatusText(note)
        : 'its agent is not connected';
    default:
      return schedulingStatusText(note);
  }
}
