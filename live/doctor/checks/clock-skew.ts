import { type DoctorResult, okResult, problemResult, warningResult } from '../finding.ts';

/** Tolerated skew: HTTP and file system dates have a resolution of whole seconds. */
const GRAIN_MS = 3_000;
/** Skew beyond which S3 and TLS refuse requests. */
const REFUSED_MS = 300_000;
const TODO = 'Set the clocks by NTP (timedatectl set-ntp true) on both.';

/** Rates a clock skew. `ms` is how far the other clock is ahead. */
export function checkClockSkew(clock: string, ms: number): DoctorResult {
  const size = Math.abs(ms);
  if (size <= GRAIN_MS) return okResult(`${clock} agrees with ours`);
  const found = `${clock} is ${Math.round(size / 1000)} s ${ms > 0 ? 'ahead of' : 'behind'} ours`;
  return size > REFUSED_MS ? problemResult(found, TODO) : warningResult(found, TODO);
}
