import { NbosError } from '../../../core/errors.ts';

/** Up to 0.3.0, this text alone marks a shortage between gateways and relays: do not reword it. */
export const HOST_SHORTAGE_HINT =
  '`nbos hosts` shows them: start their agents, or shut down kernels that are not needed.';

/** A kernel did not start because too few hosts have room for it. A later attempt may succeed. */
export class HostShortageError extends NbosError {
  /** The `kind` of the HTTP error, whose `code` is that of any kernel that did not start. */
  static readonly KIND = 'host-shortage';

  constructor(message: string, hint: string) {
    super('kernel-failed', message, hint);
  }
}
