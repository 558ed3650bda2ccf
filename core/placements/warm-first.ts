// Chooses the fitting host with the fewest idle GPUs, preferring hosts with a prewarmed container.
import type { PlacementStrategy } from '../state/placement-request.ts';

export const warmFirstPlacement = {
  name: 'warm-first',
  summary: 'fewest idle GPUs among hosts with a warm container, else among all that fit',
  choose: (state, { query }) => state.index.bestFit(query, true),
} satisfies PlacementStrategy;
