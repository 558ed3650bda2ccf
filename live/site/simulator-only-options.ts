import type { OptionGroup } from '../../core/config/option.ts';
import { type Config, OPTIONS } from '../../core/config/options.ts';

const SIMULATED_GROUPS: OptionGroup[] = [
  'reclamation',
  'latency',
  'faults',
  'money',
  'replay',
  'output',
];
const ALSO_SIMULATED: (keyof Config)[] = [
  'replyAfter',
  'releaseAfter',
  'pinnedShare',
  'unparkableShare',
  'oversizedShare',
  'scriptShare',
  'stayingShare',
];
/** A live scheduler reads these too, for its estimates and its metrics. */
const ALSO_LIVE: (keyof Config)[] = [
  'deviceStartMs',
  'hostToDeviceGbPerS',
  'storeReadMbPerS',
  'storeWriteMbPerS',
  'hostPricePerHour',
];

/** The options that a live site accepts, but that only the simulator reads. */
export const SIMULATOR_OPTIONS: ReadonlySet<string> = new Set(
  (Object.keys(OPTIONS) as (keyof Config)[])
    .filter((name) => SIMULATED_GROUPS.includes(OPTIONS[name].group) && !ALSO_LIVE.includes(name))
    .concat(ALSO_SIMULATED),
);
