import { computed, effect, signal } from '@preact/signals';
import type { SystemStatus } from '../live/protocol/api/admin-types.ts';
import {
  type ClusterStatus,
  combineStatus,
  type UserStatus,
} from '../live/protocol/api/status-parts.ts';
import { reloadAfterUpgrade } from './model/signals.ts';
import { pageConnection, REACH_TEXTS, type Watched } from './page-connection.ts';
import { timeOfDayText } from './time-format.ts';

/** The latest status from the gateway. A finished run has none. */
export const systemStatus = signal<SystemStatus | undefined>(undefined);
/** Why the page is not up to date; '' when it is. */
export const statusError = signal('');

/** Keeps the status up to date. Its notebooks stay as they are while `showsNotebooks` is false. */
export function watchStatus(showsNotebooks: () => boolean): void {
  const connection = pageConnection();
  const cluster = signal<Watched<ClusterStatus>>({ error: '' });
  const own = signal<Watched<UserStatus>>({ error: '' });
  const needsOwn = computed(showsNotebooks);
  connection.watch<ClusterStatus>('cluster', (now) => (cluster.value = now));
  effect(() =>
    needsOwn.value ? connection.watch<UserStatus>('own', (now) => (own.value = now)) : undefined,
  );
  effect(() => {
    const shared = cluster.value.value;
    if (shared === undefined || own.value.value === undefined) return;
    const before = systemStatus.peek() ?? shared;
    if (before.gateway.version !== shared.gateway.version) reloadAfterUpgrade();
    systemStatus.value = combineStatus(shared, own.value.value);
  });
  effect(() => {
    const lost = REACH_TEXTS[connection.reach.value];
    statusError.value =
      lost === ''
        ? cluster.value.error || own.value.error
        : `${lost} Last updated at ${timeOfDayText(connection.heardAt)}.`;
  });
}
