import type { Host } from '../state/host.ts';
import type { ResourceVector } from '../state/resources.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/**
 * How oversubscribed the host would be with another replica that requests `need`: the total request
 * of its replicas, divided by its capacity and by the replicas per kernel. Returns the largest such
 * ratio over GPUs, CPU, memory and GPU memory. A resource that the host lacks counts as 0.
 */
export function subscriptionRatioWith(
  state: SchedulerState,
  host: Host,
  need: Readonly<ResourceVector>,
): number {
  const { subscribed, spec } = host;
  return (
    Math.max(
      share(subscribed.gpuMillis + need.gpuMillis, spec.gpuMillis),
      share(subscribed.cpuMillis + need.cpuMillis, spec.cpuMillis),
      share(subscribed.memoryMb + need.memoryMb, spec.memoryMb),
      share(subscribed.vramMb + need.vramMb, spec.vramMb),
    ) / state.config.replicas
  );
}

function share(claimed: number, spec: number): number {
  return spec === 0 ? 0 : claimed / spec;
}

/**
 * Whether the session's replicas may exceed the hosts' oversubscription limit, so that its waiting
 * cell can use idle GPUs. See `waiveSubscriptionLimit`.
 */
export function mayExceedSubscription(state: SchedulerState, { active }: Session): boolean {
  return active !== -1 && state.executions.slots[active]!.isOverLimit;
}

/**
 * Whether another replica of the session would put the host above the subscription limit. Always
 * false while the limit is waived for the session's cell.
 */
export function wouldExceedSubscription(
  state: SchedulerState,
  host: Host,
  session: Session,
): boolean {
  return (
    subscriptionRatioWith(state, host, session.need) > state.scaling.limit &&
    !mayExceedSubscription(state, session)
  );
}

/**
 * The highest allowed ratio of the GPUs that a host's replicas request to the GPUs that the host
 * has, when placing a replica of this session. Infinity while the limit is waived for the session.
 */
export function maxSubscriptionRatio(state: SchedulerState, session: Session): number {
  if (mayExceedSubscription(state, session)) return Number.POSITIVE_INFINITY;
  return state.scaling.limit * state.config.replicas;
}

/**
 * The ratio of the GPUs that open sessions ask for to the GPUs in use. Returns
 * `maxSubscriptionRatio` while no GPU is in use.
 */
export function currentDemandRatio(state: SchedulerState): number {
  const { demandedGpuMillis, runningGpuMillis, allocatedGpuMillis } = state.totals;
  const busy = Math.max(runningGpuMillis, allocatedGpuMillis);
  return busy === 0 ? state.config.maxSubscriptionRatio : demandedGpuMillis / busy;
}

/**
 * Adds the current ratio of demanded to busy GPUs to the moving average that sets the subscription
 * limit. Returns true if the limit rose, so that more replicas may fit.
 */
export function sampleDemandRatio(state: SchedulerState): boolean {
  const { scaling, config } = state;
  const { samples, limit } = scaling;
  if (config.subscriptionSamples === 0) return false;
  // Drop the oldest sample. A plain loop is cheap for this short list, and runs every scaling
  // round.
  if (samples.length >= config.subscriptionSamples) {
    for (let i = 1; i < samples.length; i++) samples[i - 1] = samples[i]!;
    samples.pop();
  }
  samples.push(currentDemandRatio(state));
  scaling.limit = subscriptionLimitOf(samples, config.maxSubscriptionRatio);
  return scaling.limit > limit;
}

/** Whether a further sample would leave the samples as they are. */
export function isDemandSteady(state: SchedulerState): boolean {
  const { samples } = state.scaling;
  if (samples.length < state.config.subscriptionSamples) return false;
  const ratio = currentDemandRatio(state);
  return samples.every((sample) => sample === ratio);
}

/**
 * The subscription limit: the mean of the sampled ratios of demanded to busy GPUs, clamped between
 * 1 and `maximum`. Without samples, the limit is `maximum`.
 */
export function subscriptionLimitOf(samples: readonly number[], maximum: number): number {
  if (samples.length === 0) return maximum;
  let sum = 0;
  for (const sample of samples) sum += sample;
  return Math.min(maximum, Math.max(1, sum / samples.length));
}
