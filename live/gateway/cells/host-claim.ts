import { POLICIES } from '../../../core/policies/index.ts';
import type { Execution } from '../../../core/state/execution.ts';
import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { State } from '../../../core/state/state.ts';

/** A cell's claim on a shared GPU, with what the host must know in order to follow a policy file. */
export function claimForHost(
  { policy }: State,
  cell: Execution | undefined,
  kernels: { bySession(session: number): { readonly id: string } | undefined },
): MemoryClaim | undefined {
  if (cell?.claim === undefined || policy === POLICIES[policy.name]) return cell?.claim;
  const givingWay = cell.sharing?.givingWay?.flatMap(
    (session) => kernels.bySession(session)?.id ?? [],
  );
  return { ...cell.claim, measuresLoad: true, ...(givingWay && { givingWay }) };
}
