import { useEffect, useState } from 'preact/hooks';
import type { AdminIntervention } from '../live/protocol/api/admin-interventions.ts';
import { requestGateway } from './gateway-request.ts';
import { systemStatus } from './status-polling.ts';

/** What administrators have done to the work that this user may see, oldest first. */
export function useInterventions(): readonly AdminIntervention[] {
  const [all, setAll] = useState<readonly AdminIntervention[]>([]);
  const { intervenedAt, gateway } = systemStatus.value ?? {};
  useEffect(() => {
    // A request fails only with the gateway, whose next start asks again.
    if (intervenedAt !== undefined)
      requestGateway<AdminIntervention[]>('nbos/interventions').then(setAll, () => undefined);
  }, [intervenedAt, gateway?.startedAt]);
  return all;
}
