import type { SchedulerState } from '../../../../../core/state/state.ts';
import type { GatewayRequest } from '../../../../protocol/wire/messages.ts';
import type { GatewayLimits } from '../../../limits.ts';
import type { UntimedEvent } from '../../scheduler-loop.ts';
import type { KernelWithMutableLifecycle, LiveKernel } from '../kernel.ts';
import type { LifecycleEffect, LifecycleEffectResult } from './events.ts';

/** The state machine's read-only view of hosts, the scheduler and limits. */
export interface LifecycleView {
  /** when this gateway started, ms since the epoch */
  readonly startedMs: number;
  readonly limits: GatewayLimits;
  readonly core: Readonly<SchedulerState>;
  isUp(host: string): boolean;
  isHeard(host: string): boolean;
  /** whether the host has left the site for good */
  isRetired(host: string): boolean;
  /** a connected host that can read the store */
  hostWithStore(): string | undefined;
  /** the number of further hosts that a new kernel can expect for its standby replicas */
  spareHosts(): number;
  /** the scheduler's number of the host; -1 when it is not up */
  numberOf(host: string): number;
  /** whether the container exists in the scheduler, and is assigned to this kernel */
  holds(kernel: LiveKernel, container: number): boolean;
  /** a prewarmed process that is free on the host */
  prewarmedOn(host: string): { container: number; pooled: string } | undefined;
  /** how many processes the host was asked to end after `since`, and has not ended yet */
  endingOn(host: string, since: number): number;
}

/** The context of one step of one kernel: the current time, and the effects so far. */
export interface LifecycleContext {
  readonly kernel: KernelWithMutableLifecycle;
  readonly view: LifecycleView;
  /** the current time in ms since the epoch, for timestamps that must survive a gateway restart */
  readonly dateMs: number;
  /** the current time in ms on the monotonic clock */
  readonly now: number;
  /** the current time in ms on the scheduler's clock */
  readonly coreMs: number;
  readonly effects: LifecycleEffect[];
}

/** Adds an effect that sends an event to the scheduler. */
export function notifyScheduler({ effects }: LifecycleContext, event: UntimedEvent): void {
  effects.push({ kind: 'tell-core', event });
}

/** Adds an effect that sends a request to a host. The result comes back as the event `outcome`. */
export function requestFromHost(
  { effects, view }: LifecycleContext,
  host: string,
  request: GatewayRequest,
  outcome: LifecycleEffectResult,
  withinMs = view.limits.startMs,
): void {
  effects.push({ kind: 'ask', host, request, withinMs, outcome });
}
