import type { StoreSaveStatus } from '../../../protocol/api/admin-types.ts';
import type { LiveKernel } from './kernel.ts';
import type { KernelTable } from './kernel-table.ts';

/** The kernel's save status in the store, as its Raft leader reports it; {} if there is none. */
export function saveStatusOf(kernel: LiveKernel): { store?: StoreSaveStatus } {
  for (const { position } of kernel.members.values()) {
    if (position?.role !== 'leader' || position.store === undefined) continue;
    const { saved, since, bytes } = position.store;
    return { store: { saved, behindMs: saved ? 0 : Math.max(0, Date.now() - since), bytes } };
  }
  return {};
}

/** How far the store is behind the kernels, for Prometheus. */
export function storeLagMetrics(table: KernelTable): [string, string, () => number][] {
  const unsaved = (): StoreSaveStatus[] =>
    [...table].flatMap((kernel) => {
      const { store } = saveStatusOf(kernel);
      return store === undefined || store.saved ? [] : [store];
    });
  return [
    ['nbos_store_unsaved_kernels', 'Kernels with pending uploads', () => unsaved().length],
    [
      'nbos_store_unsaved_bytes',
      'State not yet uploaded to the store',
      () => unsaved().reduce((sum, { bytes }) => sum + bytes, 0),
    ],
    [
      'nbos_store_lag_seconds',
      'Longest time for which the stored copy of a kernel has been out of date',
      () => unsaved().reduce((max, { behindMs }) => Math.max(max, behindMs), 0) / 1_000,
    ],
  ];
}
