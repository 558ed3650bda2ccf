import type { VisibleGpuNumbers } from '../kernel/kernel-gpu-operations.ts';
import type { GpuAccessControl } from './access-control-types.ts';

/** Maps device ids to CUDA's numbers, which count only accessible GPUs, in bus order. */
export function toCudaDeviceNumbers(
  access: GpuAccessControl | undefined,
  moves: boolean,
  ids: readonly number[],
): VisibleGpuNumbers {
  const { enforced = 'none', numbers = [] } = access ?? {};
  if (enforced !== 'none')
    return { devices: ids.map((id) => ids.filter((other) => other < id).length) };
  const devices = ids.map((id) => numbers[id] ?? id);
  if (!moves || ids.length === 0) return { devices };
  return { devices, spare: numbers.filter((each) => !devices.includes(each)) };
}

/**
 * Builds the [old, new] UUID pairs that move a process between GPUs. The driver requires a
 * permutation of all visible GPUs, so unused GPUs are paired too.
 */
export function migrationUuidPairs(
  access: GpuAccessControl | undefined,
  moves: boolean,
  from: readonly number[],
  to: readonly number[],
): string[][] {
  if (!moves || to.every((id, at) => from[at] === id)) return [];
  const uuids = access?.uuids ?? [];
  const ordered = (first: readonly number[]): string[] => [
    ...first.map((id) => uuids[id]!),
    ...uuids.filter((_, id) => !first.includes(id)),
  ];
  const targets = ordered(to);
  return ordered(from).map((uuid, at) => [uuid, targets[at]!]);
}
