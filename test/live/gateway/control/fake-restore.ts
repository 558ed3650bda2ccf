import type { RaftLogStore, StoredRaftGroup } from '../../../../live/agent/interfaces.ts';
import {
  restoreGroupFromStore,
  type SavedStateSource,
} from '../../../../live/agent/raft/restore-from-store.ts';
import { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';
import type { GatewayRequest, RestoreOrigin } from '../../../../live/protocol/wire/messages.ts';
import { type FakeGroup, newGroup } from './fake-group.ts';

export type Restoring = Extract<GatewayRequest, { t: 'restore-replica' }>;

/** The group that an agent makes of what the store has, in memory. */
export async function groupFrom(
  host: string,
  request: Restoring,
  latestTable: SavedStateSource['latestTable'],
): Promise<RestoreOrigin & { group: FakeGroup }> {
  let made: StoredRaftGroup | undefined;
  const logs = {
    create: async (_kernel: string, group: StoredRaftGroup): Promise<void> => {
      made = group;
    },
  } as unknown as RaftLogStore;
  const source = { name: 'shelf:', latestTable };
  const nothing = async (): Promise<void> => undefined;
  const ground = { host, logs, fetch: nothing, clear: nothing };
  const begun = await restoreGroupFromStore(ground, source, request);
  const { index, data } = made!.snapshot!;
  const { state } = JSON.parse(String(data)) as { state: unknown };
  const group = newGroup(KernelLogStateMachine.from(state), index);
  group.addresses.set(request.member, host);
  group.members.set(request.member, { host, process: 'starting' });
  return { ...begun, group };
}
