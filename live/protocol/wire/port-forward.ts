/**
 * The operations on a TCP connection that `nbos forward` tunnels to a kernel's port. Each is a
 * separate request through the gateway to the agent, which gives both an authorization check per
 * operation and backpressure.
 */
export type PortForwardOperation =
  | { step: 'open'; port: number }
  /** Sends `data`, encoded in base64, to the kernel's port. */
  | { step: 'write'; connection: string; data: string }
  /** `read` fetches data, `end` closes only the client's sending side, and `close` closes both. */
  | { step: 'read' | 'end' | 'close'; connection: string };

/** The agent's answer to one operation on a forwarded TCP connection. */
export interface PortForwardAnswer {
  /** id of the new connection, in the answer to `open` */
  connection?: string;
  /** In the answer to `read`: base64 data, '' if none arrived in time, or null at end of stream. */
  data?: string | null;
}

/** Longest time that an agent takes to answer one port forwarding request (`PortForwardOperation`). */
export const PORT_FORWARD_TIMEOUT_MS = 20_000;

/** A connection to this port yields the kernel's listening ports as JSON; see `port_bridge.py`. */
export const LIST_PORTS_PSEUDO_PORT = 0;

/**
 * These numbers stand for the Unix sockets of an extension server, whose files are named
 * `nbos-NUMBER`. No client can ask for them, because they are not valid ports.
 */
export const EXTENSION_SERVER_PSEUDO_PORTS = { http: 65_536, link: 65_537 } as const;
