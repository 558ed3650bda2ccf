import { devicesAreFree } from '../../../../../core/state/host.ts';
import { schedulerExecutionOf } from '../../../../../live/gateway/control/cells/scheduler-queries.ts';
import type { ControlPlane } from '../../../../../live/gateway/control/control-plane.ts';
import type { LiveKernel } from '../../../../../live/gateway/control/kernels/kernel.ts';

/** Where the gateway's kernels and core's state contradict each other. */
export function disagreements(controlPlane: ControlPlane): string[] {
  const { core } = controlPlane.loop;
  core.check();
  const orphans = core.state.sessions.flatMap((session) =>
    session?.state === 'open' && controlPlane.table.bySession(session.id) === undefined
      ? [`session ${session.id} is open without a kernel`]
      : [],
  );
  const ofKernels = [...controlPlane.table].flatMap((kernel) =>
    [...ofKernel(controlPlane, kernel)].map((wrong) => `kernel ${kernel.id}: ${wrong}`),
  );
  return [...orphans, ...ofKernels];
}

/**
 * Whether core has a running cell's GPUs on another host, or takes them for free. Fake agents do
 * not guard their GPUs, so a cell may also find them booked for another.
 */
export function isMisbooked({ loop, hosts }: ControlPlane, kernel: LiveKernel): boolean {
  const cell = kernel.running;
  if (cell?.state !== 'running' || kernel.isPerCell) return false;
  const executor = kernel.members.get(cell.executor);
  const execution = schedulerExecutionOf(loop, cell);
  if (execution !== undefined) return execution.container !== executor?.container;
  const host = loop.core.state.hosts[hosts.get(executor?.host ?? '')?.number ?? -1];
  const devices = cell.devices.reduce((bits, device) => bits | (1 << device), 0);
  return host !== undefined && devicesAreFree(host, cell.submit.need.gpuMillis, devices);
}

function* ofKernel({ loop, hosts }: ControlPlane, kernel: LiveKernel): Generator<string> {
  const { sessions, containers } = loop.core.state;
  const session = sessions[kernel.session];
  if (session?.state !== 'open') return yield 'its session is not open';
  if (kernel.isArchived && [...kernel.members.values()].some(({ joined }) => joined))
    yield 'it is archived and has a log';
  if (kernel.isRetained && kernel.clients.links.size > 0) yield 'it is retained and has clients';
  for (const { member, container, host } of kernel.members.values()) {
    if (container === -1) continue;
    const allocated = containers.get(container);
    if (allocated === undefined) yield `core does not know the container of replica ${member}`;
    else if (allocated.host !== hosts.get(host)?.number)
      yield `replica ${member} is not on ${host}`;
  }
  for (const { container, state } of session.replicas) {
    if (state !== 'ready' || kernel.memberOfContainer(container)?.ready === true) continue;
    yield `core would run a cell in container ${container}, which has no usable process`;
  }
}
