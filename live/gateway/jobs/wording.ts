import type { JobResourceRequest } from '../../../core/jobs/job-resources.ts';
import { pluralize } from '../../../core/number-text.ts';
import type { JobWaitCause, ShellCloseReason } from '../../protocol/api/job-types.ts';
import type { JobWaitReason } from './state.ts';

const WAITS: Record<JobWaitCause, (detail: string) => string> = {
  held: (lost) =>
    'held, because it comes from a backup and may have run since. ' +
    (lost
      ? `Backups lack the values of its environment variables (${lost}), so cancel it and submit it again.`
      : 'Use nbos release or nbos cancel.'),
  'switched-off': () => 'waiting, because the operator has switched jobs off.',
  'earlier-jobs': () => 'waiting behind your earlier jobs.',
  quota: (detail) => `waiting for your quota: ${detail}`,
  room: (detail) => `waiting for a host with ${detail} free.`,
  host: (detail) => `waiting for a host that is up and has room. ${detail}`.trim(),
  scheduler: (detail) => detail,
  'start-failed': (detail) => `waiting to try again, because it could not start: ${detail}`,
  'not-stored': (what) =>
    `${what || 'waiting'}, because the gateway cannot store its list of jobs. Tell the operator.`,
  'workspace-full': () =>
    "waiting, because the workspace's disk is full. Delete files, or tell the operator.",
  'host-silent': (host) =>
    `${host} does not answer. The job may still be running there, so it waits until the host is back. To give it up, cancel it.`,
};

export const SHELL_CLOSE_TEXTS: Record<ShellCloseReason, string> = {
  idleness: 'it was closed, because nothing ran in it and no page showed it',
  drain: 'it was closed while it was idle, because its host is being taken out of service',
};

export function jobWaitText({ cause, detail = '' }: JobWaitReason): string {
  return WAITS[cause](detail);
}

export function cpuAndMemoryText({ cpus, memoryMb }: Omit<JobResourceRequest, 'gpus'>): string {
  const parts = [cpus && pluralize(cpus, 'core'), memoryMb && `${memoryMb} MB of memory`];
  return parts.filter(Boolean).join(' and ') || 'a core and its memory';
}

export function errorText(error: unknown): string {
  const { message, hint = '' } = error as { message: string; hint?: string };
  return `${message}. ${hint}`.trim();
}

/** Makes one line for a job's log of a notice for the job's cell. */
export function noticeAsLogLine(notice: string): string {
  return notice.trim().replaceAll(/\s*\n/g, ' ');
}
