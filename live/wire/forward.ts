/**
 * The steps of a connection that `nbos forward` carries to a kernel's port. Each is one request
 * through the gateway to the agent, so each is authorized, and no sender outruns its reader.
 */
export type PortStep =
  | { step: 'open'; port: number }
  /** `data` is base64 */
  | { step: 'write'; connection: string; data: string }
  /** `end` closes the client's side only */
  | { step: 'read' | 'end' | 'close'; connection: string };

export interface PortAnswer {
  /** answers `open` */
  connection?: string;
  /** answers `read`: base64, '' if nothing came for a while, or null at the end */
  data?: string | null;
}

/** Longest time that an agent takes for a step. */
export const FORWARD_STEP_MS = 20_000;
