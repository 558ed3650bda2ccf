import type { StateUnit } from '../../protocol/log/entries.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';

/** Estimates of the memory that loading saved variables takes. */

const MB = 2 ** 20;
/** An ipykernel with the helper and no variables. */
const BARE_PROCESS_MB = 64;
/** A load holds a pickle's bytes and the objects made from them. */
const COPIES_OF_PICKLE = 2;

/** The least that these units add to a process. Buffers do not count, as their files are mapped. */
function loadMb(units: readonly StateUnit[]): number {
  return (COPIES_OF_PICKLE * units.reduce((sum, { skeleton }) => sum + skeleton.bytes, 0)) / MB;
}

/** What these units add if their libraries copy the buffers too, as Polars does. */
export function estimateLoadMbWithCopies(units: readonly StateUnit[]): number {
  const buffers = units.flatMap((unit) => unit.buffers);
  return (
    loadMb(units) + (COPIES_OF_PICKLE * buffers.reduce((sum, { bytes }) => sum + bytes, 0)) / MB
  );
}

/** The size of a second process with these units. `originalMb` is the size of the first one. */
export function estimateSecondProcessMb(units: readonly StateUnit[], originalMb = 0): number {
  const mappedMb = fileBlobsOf(units).reduce((sum, { bytes }) => sum + bytes, 0) / MB;
  return Math.ceil(loadMb(units) + Math.max(BARE_PROCESS_MB, originalMb - mappedMb));
}
