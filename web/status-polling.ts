import { signal } from '@preact/signals';
import type { SystemStatus } from '../live/protocol/api/admin-types.ts';
import { timeOfDayText } from './time-format.ts';

const EVERY_MS = 1_000;
const LIMIT_MS = 5_000;

/** The latest status from the gateway. */
export const systemStatus = signal<SystemStatus | undefined>(undefined);
/** Why the page is not up to date; '' when it is. */
export const statusError = signal('');

/**
 * Polls the system's status while the page is visible. Stops if the page shows a finished run,
 * which has no status.
 */
export async function pollStatus(): Promise<void> {
  for (let since = new Date(); ;) {
    if (!document.hidden || systemStatus.value === undefined) {
      const answer = await ask();
      if (answer === undefined) return;
      if (typeof answer === 'string')
        statusError.value = `${answer} Last updated at ${timeOfDayText(since.getTime())}.`;
      else {
        systemStatus.value = answer;
        statusError.value = '';
        since = new Date();
      }
    }
    await new Promise((resolve) => setTimeout(resolve, EVERY_MS));
  }
}

/**
 * Fetches the gateway's status. Returns an error message on failure, or undefined if the page shows
 * a finished run, which has no status.
 */
async function ask(): Promise<SystemStatus | string | undefined> {
  const asked = fetch('nbos/status', { signal: AbortSignal.timeout(LIMIT_MS) });
  const response = await asked.catch(() => undefined);
  if (response === undefined) return 'The gateway is not responding. This page will reconnect.';
  if (response.status === 403)
    return 'You are signed out, or your access has ended. Sign in again, or ask your administrator.';
  if (response.status === 204) return undefined;
  if (!response.ok) return `The gateway returned an error (${response.status}).`;
  // The connection may end in the middle of the answer.
  const cut = (): string => 'The gateway sent an incomplete response. Retrying.';
  return (response.json() as Promise<SystemStatus>).catch(cut);
}
