import type { Logger } from 'pino';
import type { CoreLoop } from './core-loop.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import type { KernelSpecs } from './kernels/service.ts';
import type { KernelTable } from './kernels/table.ts';
import type { LifeEvent } from './lifecycle/events.ts';
import type { GatewayLimits } from './limits.ts';
import type { Agents } from './links.ts';
import type { Waiters } from './waiters.ts';

/** What many parts of the gateway need. */
export interface Shared {
  loop: CoreLoop;
  table: KernelTable;
  links: Agents;
  log: Logger;
  /** Some change while the gateway serves, so look them up each time. */
  limits: GatewayLimits;
  waiters: Waiters;
  specs: () => Promise<KernelSpecs>;
  /** ids of the hosts that belong to the system, in order: core's first numbers */
  expected: readonly string[];
  /** kernels have a process for their cells only */
  isVisiting: boolean;
  isUp: (host: string) => boolean;
  isHeard: (host: string) => boolean;
  /** the gateway is shutting down, and takes no new work */
  isDraining: () => boolean;
  /** Tells the record that a kernel has a number, or another name, from now on. */
  onNamed: (kernel: LiveKernel) => void;
  /** Gives the kernel's state machine an event, from a part that its runner uses. */
  tellLife: (kernel: LiveKernel, event: LifeEvent) => void;
}

/** The options of a part name those that it uses. */
export type Uses<Names extends keyof Shared> = Pick<Shared, Names>;
