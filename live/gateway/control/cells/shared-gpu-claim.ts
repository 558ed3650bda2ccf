import { POLICIES } from '../../../../core/policies/index.ts';
import type { Execution } from '../../../../core/state/execution.ts';
import type { MemoryClaim } from '../../../../core/state/gpu.ts';
import type { SchedulerState } from '../../../../core/state/state.ts';

/** A cell's claim on a shared GPU, with what the host must know of the scheduler. */
export function sharedGpuClaimFor(
  { policy, takesTurns }: SchedulerState,
  cell: Execution | undefined,
  kernels: { bySession(session: number): { readonly id: string } | undefined },
): MemoryClaim | undefined {
  if (cell?.claim === undefined) return undefined;
  const claim = {
    ...cell.claim,
    ...(takesTurns && { mayQueue: true as const }),
  };
  if (policy === POLICIES[policy.name]) return claim;
  const givingWay = cell.sharing?.givingWay?.flatMap(
    (session) => kernels.bySession(session)?.id ?? [],
  );
  return { ...claim, measuresLoad: true, ...(givingWay && { givingWay }) };
}
