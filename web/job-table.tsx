import { useSignal } from '@preact/signals';
import { useState } from 'preact/hooks';
import type { JobStatus } from '../live/protocol/api/job-types.ts';
import { DetailsPanel } from './details-panel.tsx';
import { isJobListed, JobItem, jobCommandText, jobStateText } from './jobs.tsx';
import { selectedNotebookId } from './model/signals.ts';
import { toggleNotebookSelection } from './state-badge.tsx';
import { dateTimeText } from './time-format.ts';

/** Rows shown before "Show all". */
const MANY = 10;

/** The jobs that this user may see, newest first. Unlike kernels, ended jobs stay listed. */
export function JobTable({ jobs }: { jobs: readonly JobStatus[] }) {
  const [isWhole, setWhole] = useState(false);
  const listed = jobs.filter(isJobListed).reverse();
  if (listed.length === 0) return null;
  const shown = isWhole ? listed : listed.slice(0, MANY);
  return (
    <section class="listing" aria-labelledby="jobs">
      <h2 id="jobs">Jobs</h2>
      <table>
        <thead>
          <tr>
            <th>Command</th>
            <th>Owner</th>
            <th>State</th>
            <th class="minor">Submitted</th>
          </tr>
        </thead>
        <tbody>
          {shown.map((job) => (
            <Row key={job.id} job={job} />
          ))}
        </tbody>
      </table>
      {shown.length < listed.length && (
        <button type="button" class="more" onClick={() => setWhole(true)}>
          Show all {listed.length} jobs
        </button>
      )}
    </section>
  );
}

function Row({ job }: { job: JobStatus }) {
  const isChosen = selectedNotebookId.value === job.id;
  return (
    <tr class={isChosen ? 'marked' : ''}>
      <td class="in-name">
        <button
          type="button"
          class="plain"
          aria-pressed={isChosen}
          onClick={() => toggleNotebookSelection(job.id)}
        >
          <span class="clipped">{jobCommandText(job)}</span>
        </button>
      </td>
      <td>{job.user}</td>
      <td class={job.state === 'failed' ? 'bad' : ''}>{jobStateText(job)}</td>
      <td class="minor">{dateTimeText(Date.parse(job.submittedAt))}</td>
    </tr>
  );
}

/** The details of the selected job, with its log. */
export function JobDetailsPanel({ job }: { job: JobStatus }) {
  const opened = useSignal(job.id);
  return (
    <DetailsPanel title={`Job ${job.id} of ${job.user}`}>
      <JobItem job={job} base="" opened={opened} />
    </DetailsPanel>
  );
}
