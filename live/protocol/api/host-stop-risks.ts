import { notebookStateText } from '../../../core/status/state-labels.ts';
import { lossesAndCaveats, withoutLeftovers } from '../log/reasons-to-keep-process.ts';
import type { KernelStatus, SystemStatus } from './admin-types.ts';
import { isExtensionKernelId } from './extension-kernel-id.ts';
import type { SavingState } from './saving-status.ts';

/** What a restart of the agent would mean for a kernel whose process is in that state. */
const AT_RESTART: Record<SavingState, 'by-pins' | 'too-early' | 'loss'> = {
  saved: 'by-pins',
  caveats: 'by-pins',
  unverified: 'by-pins',
  incomplete: 'by-pins',
  verifying: 'too-early',
  lagging: 'too-early',
  pinned: 'loss',
  failed: 'loss',
  'not-saved': 'loss',
  unsupported: 'loss',
};

interface Obstacle {
  readonly text: string;
  /** Waiting does not remove the obstacle. */
  readonly isLasting: boolean;
  readonly advice?: string;
  /** The kernel whose process must end, with its loss, before the host is free. */
  readonly staying?: KernelStatus;
}

export type StatusForStopCheck = Pick<SystemStatus, 'kernels'> &
  Partial<Pick<SystemStatus, 'hosts' | 'closing'>>;

/** What would be lost or stopped if the agent of `host` ended now. */
export function risksOfStoppingHost(status: StatusForStopCheck, host: string): Obstacle[] {
  return [
    ...status.kernels.flatMap(
      (kernel) => kernelRiskOfHostStop(kernel, host) ?? quorumLossRisk(status, kernel, host) ?? [],
    ),
    ...(status.closing ?? []).flatMap((kernel) => kernelRiskOfHostStop(kernel, host) ?? []),
  ];
}

/** The health summary's entries for the drains that waiting does not finish. */
export function stuckDrainProblems(status: StatusForStopCheck): { what: string; advice: string }[] {
  const draining = status.hosts?.filter(({ isDrained, state }) => isDrained && state !== 'down');
  return (draining ?? []).flatMap(({ id }) => {
    const [first, ...others] = risksOfStoppingHost(status, id).filter(({ isLasting }) => isLasting);
    if (first === undefined) return [];
    const more = others.length === 0 ? '' : `, and ${others.length} more`;
    const advice = first.advice ?? 'Ask the owners, or end the processes on the page “Hosts”';
    return {
      what: `The drain of ${id} cannot finish: ${first.text}${more}.`,
      advice: `${advice}.`,
    };
  });
}

/** Says so if a replicated kernel could run no cell anywhere while the host is stopped. */
export function quorumLossRisk(
  { hosts = [] }: StatusForStopCheck,
  kernel: KernelStatus,
  host: string,
): Obstacle | undefined {
  const voters = kernel.replicas.filter(({ role }) => role !== 'learner');
  const others = voters.filter((each) => each.host !== host);
  if (others.length === 0 || others.length === voters.length) return undefined;
  const down = others.filter(({ role }) => role === 'gone').map((each) => each.host);
  if ((others.length - down.length) * 2 > voters.length) return undefined;
  // The gateway soon takes the vote of a removed host away, and then leaves a single replica.
  const awaited = down.filter((id) => hosts.some((each) => each.id === id && !each.isRetired));
  const why = down.length === 0 ? 'it has only two' : `${down.join(', ')} is down`;
  return {
    text: `${nameOf(kernel)} would lose the majority of its replicas, because ${why}`,
    isLasting: awaited.length > 0,
    advice: `Start ${awaited.join(', ')} first, or take it out for good with nbos hosts remove`,
  };
}

function nameOf({ id, job, path, user }: KernelStatus): string {
  // The name of an extension server's job lists the programs that it runs.
  if (job !== undefined && isExtensionKernelId(id)) return `${path} of ${user}`;
  const name = job === undefined ? `kernel ${id.slice(0, 8)} ${path}`.trim() : `job ${job}`;
  return `${name} of ${user}`;
}

/** What the kernel would lose with its replica on `host`. */
export function kernelRiskOfHostStop(kernel: KernelStatus, host: string): Obstacle | undefined {
  const { replicas, executor, queue, saving } = kernel;
  const here = replicas.find((replica) => replica.host === host);
  if (here === undefined) return undefined;
  const obstacle = (what: string): Obstacle => ({
    text: `${nameOf(kernel)} ${what}`,
    isLasting: false,
  });
  const isExecutor = here.id === executor;
  if (isExecutor && queue.some(({ state }) => state === 'running')) return obstacle('is running');
  if (isExecutor && kernel.notebookState?.is === 'saving')
    return obstacle(`is ${notebookStateText(kernel.notebookState)}`);
  const others = replicas.filter((replica) => replica !== here && replica.role !== 'gone');
  if (others.some(({ role, process }) => role === 'learner' || process === 'starting'))
    return obstacle('is moving');
  if (!isExecutor || here.pid === 0 || saving === undefined) return undefined;
  if (AT_RESTART[saving.state] === 'too-early')
    return obstacle(`is being saved and verified (${saving.reason})`);
  // The status names only its worst state, which can hide a pin, or be due to leftovers alone.
  const lasting = withoutLeftovers(kernel);
  const lost = AT_RESTART[saving.state] === 'loss' ? saving.reason : lossesAndCaveats(lasting)[0];
  if (lost === undefined && lasting === kernel) return undefined;
  if (lost === undefined)
    return obstacle(
      `has leftovers, which give way ten minutes after their last use (${lossesAndCaveats(kernel)[0]})`,
    );
  const { text } = obstacle(`has state that is not saved (${lost})`);
  return { text, isLasting: true, staying: kernel };
}
