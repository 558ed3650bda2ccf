import type { RequestedHibernation } from './admin-types.ts';

/**
 * The header of a request to hibernate that is answered with 202 as soon as it is accepted. A save
 * can outlast the timeout of any client or proxy, so its progress is read from the status.
 */
export const RESPOND_ASYNC = { prefer: 'respond-async' } as const;

const STEP_TEXTS: Partial<Record<RequestedHibernation['step'], string>> = {
  verifying: 'saving its variables, and checking that they load',
  waiting: 'waiting for a process that is starting or moving',
  saving: 'saving its variables',
};

/** What a hibernation is busy with; undefined if it has ended, or none was requested. */
export function hibernationStepText(asked: RequestedHibernation | undefined): string | undefined {
  return asked && STEP_TEXTS[asked.step];
}
