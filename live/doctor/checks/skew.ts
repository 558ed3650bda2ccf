import { ok, problem, type Told, warning } from '../finding.ts';

/** Tolerated skew: HTTP and file system dates have a resolution of whole seconds. */
const GRAIN_MS = 3_000;
/** Skew beyond which S3 and TLS refuse requests. */
const REFUSED_MS = 300_000;
const TODO = 'Set the clocks by NTP (timedatectl set-ntp true) on both.';

/** Rates a clock skew. `ms` is how far the other clock is ahead. */
export function skewTold(clock: string, ms: number): Told {
  const size = Math.abs(ms);
  if (size <= GRAIN_MS) return ok(`${clock} agrees with ours`);
  const found = `${clock} is ${Math.round(size / 1000)} s ${ms > 0 ? 'ahead of' : 'behind'} ours`;
  return size > REFUSED_MS ? problem(found, TODO) : warning(found, TODO);
}
