import { Fragment } from 'preact';
import type { Workload } from '../../live/api/workload-types.ts';
import { status } from '../follow.ts';
import { GpuChart, hours, Sessions } from './charts.tsx';
import { change, details, followWorkloads, list, refusal, remove, shown } from './requests.ts';
import { Speed } from './speed.tsx';
import { Start } from './start.tsx';

/**
 * The dashboard section in which administrators start and watch replays of traces on the cluster.
 */
export function Workloads() {
  if (status.value?.user?.admin !== true) return null;
  followWorkloads();
  return (
    <section class="wide workloads">
      <h2>Workloads</h2>
      <p class="help">
        A workload opens notebooks on this cluster and runs their cells as recorded in a trace.
      </p>
      <Start />
      <p role="alert" class={refusal.value === '' ? 'hidden' : 'trouble'}>
        {refusal.value}
      </p>
      <ul class="played">
        {list.value.map((workload) => (
          <Row key={workload.name} {...workload} />
        ))}
      </ul>
      {details.value !== undefined && <Details {...details.value} />}
    </section>
  );
}

export function isActive({ state }: Pick<Workload, 'state'>): boolean {
  return state === 'starting' || state === 'running' || state === 'stopping';
}

/** A workload's state, for display. */
export function stateText({ state, isPaused, reason, speed }: Workload): string {
  if (state === 'running') return isPaused ? 'paused' : `runs ${speed} times as fast as the trace`;
  if (state === 'starting' || state === 'stopping') return state;
  return reason === '' || state === 'stopped' ? state : `${state}: ${reason}`;
}

function Row(workload: Workload) {
  const { name, cells, state, isPaused } = workload;
  const done = cells.ok + cells.error + cells.lost;
  const failed = cells.error + cells.lost;
  return (
    <li class={shown.value === name ? 'marked' : ''}>
      <button
        type="button"
        class="plain"
        aria-pressed={shown.value === name}
        onClick={() => {
          shown.value = name;
        }}
      >
        <b>{name}</b>
      </button>
      <span class={state === 'failed' ? 'trouble' : ''}>{stateText(workload)}</span>
      <span class="help">
        {cells.total === 0 ? '' : `${done} of ${cells.total} cells`}
        {failed === 0 ? '' : `, ${failed} failed`}
      </span>
      <span class="actions">
        {isActive(workload) && state !== 'stopping' && (
          <>
            <button type="button" onClick={() => void change(name, { isPaused: !isPaused })}>
              {isPaused ? 'Resume' : 'Pause'}
            </button>
            <button
              type="button"
              title="Shuts down the workload’s notebooks. It cannot be resumed."
              onClick={() => void change(name, { isStopped: true })}
            >
              Stop
            </button>
          </>
        )}
        {!isActive(workload) && (
          <button type="button" onClick={() => void remove(name)}>
            Delete
          </button>
        )}
      </span>
    </li>
  );
}

function Details(workload: Workload) {
  const { name, trace, atMs, speed, comparison, files = [] } = workload;
  return (
    <div class="details">
      <h3>
        {name}{' '}
        <span class="help">
          {isActive(workload)
            ? `replaying ${trace}, at ${hours(atMs)}`
            : `replayed ${hours(atMs)} of ${trace}`}
        </span>
      </h3>
      {isActive(workload) && (
        <Speed key={name} speed={speed} set={(value) => void change(name, { speed: value })} />
      )}
      <GpuChart {...workload} />
      <Sessions {...workload} />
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
          <p class="help">Both cover all activity since the gateway started.</p>
          <div class="scrolls">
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
