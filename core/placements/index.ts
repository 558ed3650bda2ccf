import type { Placement } from '../state/placement.ts';
import { emptiest } from './emptiest.ts';
import { gandivaPools } from './gandiva-pools.ts';
import { leastLoaded } from './least-loaded.ts';
import { mostLoaded } from './most-loaded.ts';
import { random } from './random.ts';
import { warmFirst } from './warm-first.ts';

/** All placement strategies by name. To add one, write its file and list it here. */
export const PLACEMENTS: Readonly<Record<string, Placement>> = {
  [leastLoaded.name]: leastLoaded,
  [mostLoaded.name]: mostLoaded,
  [random.name]: random,
  [gandivaPools.name]: gandivaPools,
  [warmFirst.name]: warmFirst,
  [emptiest.name]: emptiest,
};
