import type { Signal } from '@preact/signals';
import { useState } from 'preact/hooks';
import { gpusText } from '../core/number-text.ts';
import { cellOrJobOutcomeOf } from '../core/status/cell-or-job-outcome.ts';
import { outcomeText } from '../core/status/state-labels.ts';
import type { JobLogPage, JobStatus } from '../live/protocol/api/job-types.ts';
import { requestGateway } from './gateway-request.ts';
import { useScrollToEnd } from './scroll-to-end.ts';
import { dateTimeText } from './time-format.ts';
import { useWatched } from './use-watched.ts';

interface JobsProps {
  /** URL prefix for requests to the gateway's API */
  base: string;
  user: string;
  /** id of the job whose log is shown, or '' */
  opened: Signal<string>;
}

/** Terminals and shells are listed only if their user may have to act, or has missed their end. */
export function isJobListed(job: JobStatus): boolean {
  const { role, state, gpus, endedAt, leftRunning, closedFor } = job;
  if (role === 'batch' || leftRunning.length > 0) return true;
  if (role === 'extensions') return endedAt === null || state === 'failed';
  return gpus > 0 && (endedAt === null || closedFor !== null);
}

/** A user's jobs, newest first, on the home page and in JupyterLab. */
export function JobList(props: JobsProps) {
  const [all, trouble] = useWatched<JobStatus[]>('jobs');
  const own = all?.filter((job) => job.user === props.user && isJobListed(job)).reverse();
  return (
    <div class="jobs">
      {trouble !== '' && <p class="trouble">{trouble}</p>}
      {own?.length === 0 && (
        <p class="empty">
          You have no jobs. In JupyterLab's file browser, right-click a script or a notebook, and
          choose “Run as a job”.
        </p>
      )}
      {own?.map((job) => (
        <JobItem key={job.id} job={job} {...props} />
      ))}
    </div>
  );
}

function cancelQuestion({ kind, leftRunning }: JobStatus): string {
  if (kind !== 'shell') return 'Cancel this job?';
  const question = 'End all programs of this terminal?';
  return leftRunning.includes('tmux')
    ? `${question} That includes all sessions of its tmux, also those that you started in other terminals.`
    : question;
}

/** What a job runs. */
export function jobCommandText({
  name,
  kind,
  command,
  leftRunning,
  parameters,
}: JobStatus): string {
  return [
    name && `${name}: `,
    kind === 'shell' ? 'Terminal' : command.join(kind === 'notebook' ? ' → ' : ' '),
    leftRunning.length > 0 ? `, closed. Still running: ${leftRunning.join(', ')}` : '',
    ...Object.entries(parameters).map(([key, value]) => ` ${key}=${value}`),
  ].join('');
}

export function jobStateText({ state, cause, exitCode, endedAt }: JobStatus): string {
  return endedAt === null
    ? state
    : outcomeText(cellOrJobOutcomeOf({ kind: 'job', state, cause, exitCode }));
}

/** One job, with its buttons and its log. */
export function JobItem({ job, base, opened }: Omit<JobsProps, 'user'> & { job: JobStatus }) {
  const { id, gpus, reason, submittedAt, endedAt } = job;
  const [outcome, setOutcome] = useState('');
  const [url, isOpen] = [`${base}nbos/jobs/${id}`, opened.value === id];
  const act = (what: string, told: string) =>
    requestGateway(`${url}/${what}`, 'POST').then(
      () => setOutcome(told),
      ({ message }: Error) => setOutcome(message),
    );
  return (
    <article>
      <b>{jobCommandText(job)}</b>
      <small>
        {jobStateText(job)} · {gpusText(gpus)} · {dateTimeText(Date.parse(submittedAt))} · {id}
      </small>
      <small>{(endedAt === null && outcome) || reason}</small>
      <button
        type="button"
        aria-expanded={isOpen}
        onClick={() => (opened.value = isOpen ? '' : id)}
      >
        Log
      </button>{' '}
      {job.cause === 'held' && (
        <button type="button" onClick={() => act('release', '')}>
          Release
        </button>
      )}{' '}
      {endedAt === null && (
        <button
          type="button"
          onClick={() => confirm(cancelQuestion(job)) && act('cancel', 'Cancelling…')}
        >
          Cancel
        </button>
      )}
      {isOpen && <Log id={id} />}
    </article>
  );
}

function Log({ id }: { id: string }) {
  const [page, trouble] = useWatched<JobLogPage>(`job-log:${id}`);
  const box = useScrollToEnd<HTMLPreElement>(page?.end);
  if (page === undefined) return <small>{trouble}</small>;
  const bytes = page.outputs.map(({ data }) => atob(data)).join('');
  const text = new TextDecoder().decode(Uint8Array.from(bytes, (each) => each.charCodeAt(0)));
  return (
    <>
      {page.isCut && <small>This is only the end. For all of it: nbos logs {page.job.id}</small>}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must scroll the log */}
      <pre ref={box} tabIndex={0}>
        {asTerminalShows(text) || 'No output.'}
      </pre>
    </>
  );
}

/** Removes ANSI colour codes from a log, and text that a carriage return has overwritten. */
function asTerminalShows(text: string): string {
  const lines = text.replaceAll(/\p{Cc}(?<![\n\r\t])\[[\d;?]*[A-Za-z]/gu, '').split('\n');
  return lines.map((line) => line.split('\r').filter(Boolean).at(-1)).join('\n');
}
