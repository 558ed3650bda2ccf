import { Fragment } from 'preact';
import { useEffect } from 'preact/hooks';
import type { Workload } from '../../live/protocol/api/workload-types.ts';
import { askForConfirmation } from '../dialog.tsx';
import { systemStatus } from '../system-status.ts';
import { formatHours, SessionTimelines, WorkloadGpuChart } from './charts.tsx';
import {
  lastRequestError,
  requestWorkloadChange,
  requestWorkloadRemoval,
  shownWorkload,
  shownWorkloadName,
  watchWorkloads,
  workloadList,
} from './requests.ts';
import { SpeedSlider } from './speed-slider.tsx';
import { StartWorkloadForm } from './start-form.tsx';

/**
 * The dashboard section in which administrators start and watch replays of traces on the cluster.
 */
export function WorkloadsSection() {
  const isAdmin = systemStatus.value?.user?.admin === true;
  useEffect(() => (isAdmin ? watchWorkloads() : undefined), [isAdmin]);
  if (!isAdmin) return null;
  return (
    <section class="wide workloads">
      <h2>Workloads</h2>
      <p class="help">
        A workload opens notebooks on this cluster and runs their cells as recorded in a trace.
      </p>
      <StartWorkloadForm />
      <p role="alert" class={lastRequestError.value === '' ? 'hidden' : 'trouble'}>
        {lastRequestError.value}
      </p>
      <ul class="played">
        {workloadList.value.map((workload) => (
          <Row key={workload.name} {...workload} />
        ))}
      </ul>
      {shownWorkload.value !== undefined && <Details {...shownWorkload.value} />}
    </section>
  );
}

export function isWorkloadActive({ state }: Pick<Workload, 'state'>): boolean {
  return state === 'starting' || state === 'running' || state === 'stopping';
}

/** A workload's state, for display. */
export function workloadStateText({ state, isPaused, reason, speed }: Workload): string {
  if (state === 'running') return isPaused ? 'paused' : `runs ${speed} times as fast as the trace`;
  if (state === 'starting' || state === 'stopping') return state;
  return reason === '' || state === 'stopped' ? state : `${state}: ${reason}`;
}

function Row(workload: Workload) {
  const { name, cells, state, isPaused } = workload;
  const done = cells.ok + cells.error + cells.lost;
  return (
    <li class={shownWorkloadName.value === name ? 'marked' : ''}>
      <button
        type="button"
        class="plain"
        aria-pressed={shownWorkloadName.value === name}
        onClick={() => {
          shownWorkloadName.value = name;
        }}
      >
        <b>{name}</b>
      </button>
      <span class={state === 'failed' ? 'trouble' : ''}>{workloadStateText(workload)}</span>
      <span class="help">
        {cells.total === 0 ? '' : `${done} of ${cells.total} cells`}
        {cells.error > 0 && `, ${cells.error} failed`}
        {cells.lost > 0 && `, ${cells.lost} without a reply`}
      </span>
      <span class="actions">
        {isWorkloadActive(workload) && state !== 'stopping' && (
          <>
            <button
              type="button"
              onClick={() => void requestWorkloadChange(name, { isPaused: !isPaused })}
            >
              {isPaused ? 'Resume' : 'Pause'}
            </button>
            <button type="button" onClick={() => askToStop(name)}>
              Stop
            </button>
          </>
        )}
        {!isWorkloadActive(workload) && (
          <button type="button" onClick={() => askToDelete(name)}>
            Delete
          </button>
        )}
      </span>
    </li>
  );
}

function askToStop(name: string): void {
  askForConfirmation({
    title: `Stop ${name}?`,
    warning: 'Its notebooks are shut down, and it cannot be resumed. The results so far are kept.',
    action: 'Stop',
    run: () => requestWorkloadChange(name, { isStopped: true }),
  });
}

function askToDelete(name: string): void {
  askForConfirmation({
    title: `Delete ${name}?`,
    warning: 'Its report and CSV files are deleted for good. Download those that you need first.',
    action: 'Delete',
    run: () => requestWorkloadRemoval(name),
  });
}

function playedText(workload: Workload): string {
  const { trace, played } = workload;
  const what = `${isWorkloadActive(workload) ? 'replaying' : 'replayed'} ${trace}`;
  return played === undefined
    ? what
    : `${what}: ${formatHours(played.ms)} of ${formatHours(played.totalMs)}`;
}

function Details(workload: Workload) {
  const { name, speed, comparison, files = [], notes = [] } = workload;
  return (
    <div class="details">
      <h3>
        {name} <span class="help">{playedText(workload)}</span>
      </h3>
      {notes.map((note) => (
        <p key={note} class="help">
          Note: {note}.
        </p>
      ))}
      {isWorkloadActive(workload) && (
        <SpeedSlider
          key={name}
          speed={speed}
          set={(value) => requestWorkloadChange(name, { speed: value })}
        />
      )}
      <WorkloadGpuChart {...workload} />
      <SessionTimelines {...workload} />
      {files.length > 0 && (
        <p>
          Download:
          {files.map((file) => (
            <Fragment key={file}>
              {' '}
              <a href={`nbos/workloads/${name}/files/${file}`} download>
                {file}
              </a>
            </Fragment>
          ))}
        </p>
      )}
      {comparison !== undefined && (
        <>
          <h3>Live compared with simulated</h3>
          <p>{comparison.words}</p>
          <p class="help">
            Figures of cells are the workload's own. Those of hosts and GPUs cover the site since
            the gateway started.
          </p>
          <div class="listing">
            <table>
              <thead>
                <tr>
                  {comparison.heads.map((head) => (
                    <th key={head}>{head}</th>
                  ))}
                </tr>
              </thead>
              <tbody>
                {comparison.rows.map((row) => (
                  <tr key={row[0]}>
                    {row.map((cell, column) => (
                      <td key={comparison.heads[column]} class={column === 0 ? '' : 'number'}>
                        {cell}
                      </td>
                    ))}
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        </>
      )}
    </div>
  );
}
