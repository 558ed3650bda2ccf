import type { JsonChange } from '../../../util/json-changes.ts';

/**
 * The WebSocket over which a page watches values, each by a name such as `jobs`. The gateway and
 * the Jupyter Server extension both serve it. It is no public API.
 */
export const PAGE_UPDATES_PATH = 'nbos/updates';

/** The server sends at least one message in this time, if only an empty list. */
export const PAGE_HEARTBEAT_MS = 5_000;

/** A message of the page. Each new watch is answered with the whole value. */
export type PageWatchRequest = { watch: string } | { unwatch: string };

/** Each message of the server is a list of these. A change applies to the value sent last. */
export type PageUpdate = { name: string } & ({ change: JsonChange } | { error: string });
