import type { PlacementStrategy } from '../state/placement-request.ts';
import { emptiestPlacement } from './emptiest.ts';
import { gandivaPoolsPlacement } from './gandiva-pools.ts';
import { leastLoadedPlacement } from './least-loaded.ts';
import { mostLoadedPlacement } from './most-loaded.ts';
import { randomPlacement } from './random.ts';
import { warmFirstPlacement } from './warm-first.ts';

/** All placement strategies by name. To add one, write its file and list it here. */
export const PLACEMENTS: Readonly<Record<string, PlacementStrategy>> = {
  [leastLoadedPlacement.name]: leastLoadedPlacement,
  [mostLoadedPlacement.name]: mostLoadedPlacement,
  [randomPlacement.name]: randomPlacement,
  [gandivaPoolsPlacement.name]: gandivaPoolsPlacement,
  [warmFirstPlacement.name]: warmFirstPlacement,
  [emptiestPlacement.name]: emptiestPlacement,
};
