import type { Logger } from 'pino';
import type { ConditionWaiters } from '../condition-waiters.ts';
import type { GatewayLimits } from '../limits.ts';
import type { AgentConnections } from './agent-connections.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import type { KernelTable } from './kernels/kernel-table.ts';
import type { LifecycleEvent } from './kernels/lifecycle/events.ts';
import type { KernelSpecs } from './kernels/service-interface.ts';
import type { SchedulerLoop } from './scheduler-loop.ts';

/** Dependencies that many of the gateway's components share. */
export interface GatewayDependencies {
  loop: SchedulerLoop;
  table: KernelTable;
  links: AgentConnections;
  log: Logger;
  /** Some limits change at run time, so do not cache them. */
  limits: GatewayLimits;
  waiters: ConditionWaiters;
  specs: () => Promise<KernelSpecs>;
  /** ids of the configured hosts; a host's index is its preferred host number in the scheduler */
  expected: readonly string[];
  /** true if the policy gives a kernel a process only while a cell runs */
  isPerCell: boolean;
  isUp: (host: string) => boolean;
  isHeard: (host: string) => boolean;
  /** whether the host lacks a link to other hosts; see hosts/partition-detector.ts */
  isApart: (host: string) => boolean;
  /** whether the kernel's running cell is on a host that is silent, or cut off from its peers */
  isOutOfReach: (kernel: LiveKernel) => boolean;
  /** the gateway is shutting down, and takes no new work */
  isDraining: () => boolean;
  /** Records that a kernel got its session number in the scheduler, or was renamed. */
  onNamed: (kernel: LiveKernel) => void;
  /**
   * Sends an event to the kernel's lifecycle state machine. Components that LifecycleRunner depends
   * on use this, because calling it directly would be a circular dependency.
   */
  notifyLifecycle: (kernel: LiveKernel, event: LifecycleEvent) => void;
}

/** Lets a component's options declare which shared dependencies it uses. */
export type PickDependencies<Names extends keyof GatewayDependencies> = Pick<
  GatewayDependencies,
  Names
>;
