import { useEffect, useState } from 'preact/hooks';
import type { Intervention } from '../live/api/interventions.ts';
import { ask } from './ask.ts';
import { status } from './follow.ts';

/** What administrators have done to the work that this user may see, oldest first. */
export function useInterventions(): readonly Intervention[] {
  const [all, setAll] = useState<readonly Intervention[]>([]);
  const { intervenedAt, gateway } = status.value ?? {};
  useEffect(() => {
    // A request fails only with the gateway, whose next start asks again.
    if (intervenedAt !== undefined)
      ask<Intervention[]>('nbos/interventions').then(setAll, () => undefined);
  }, [intervenedAt, gateway?.startedAt]);
  return all;
}
