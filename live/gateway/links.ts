import type { GatewayNotice, GatewayRequest } from '../wire/messages.ts';

/** The gateway's connections to its agents; see AgentLinks of live/wire. */
export interface Agents {
  /**
   * Sends a request and resolves with the answer, whose type depends on the request. Rejects with
   * the agent's own error, `link-timeout` or `link-lost`.
   */
  request(host: string, request: GatewayRequest, timeoutMs?: number): Promise<unknown>;
  /** Sends a notice without waiting. Returns false if the host is not connected. */
  tell(host: string, notice: GatewayNotice, frames?: readonly Uint8Array[]): boolean;
}
