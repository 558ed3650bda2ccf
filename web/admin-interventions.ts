import { useEffect, useState } from 'preact/hooks';
import type { AdminIntervention } from '../live/protocol/api/admin-interventions.ts';
import type { SiteChange } from '../live/protocol/api/site-changes.ts';
import { requestGateway } from './gateway-request.ts';
import { systemStatus } from './system-status.ts';

/** What administrators have done to the work that this user may see, oldest first. */
export function useInterventions(): readonly AdminIntervention[] {
  return useAdminRecords('nbos/interventions');
}

/** What administrators have changed about the people and hosts that this user may see. */
export function useSiteChanges(): readonly SiteChange[] {
  return useAdminRecords('nbos/site-changes');
}

function useAdminRecords<Entry>(path: string): readonly Entry[] {
  const [all, setAll] = useState<readonly Entry[]>([]);
  const { intervenedAt, gateway } = systemStatus.value ?? {};
  useEffect(() => {
    // A request fails only with the gateway, whose next start asks again.
    if (intervenedAt !== undefined) requestGateway<Entry[]>(path).then(setAll, () => undefined);
  }, [intervenedAt, gateway?.startedAt]);
  return all;
}
