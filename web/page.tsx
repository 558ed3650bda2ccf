import { render } from 'preact';
import type { JobStatus } from '../live/api/job-types.ts';
import { Question } from './actions.tsx';
import { Activity } from './activity.tsx';
import { addressOf, followAddress, hasLab, linkTo, type PageName, page, show } from './address.ts';
import { Hosts } from './admin/hosts.tsx';
import { People } from './admin/people.tsx';
import { Cluster } from './cluster.tsx';
import { PendingQuestion } from './dialog.tsx';
import { follow, status, trouble } from './follow.ts';
import { Health } from './health.tsx';
import { Home, labUrl } from './home.tsx';
import { JobPanel, JobTable } from './job-table.tsx';
import { chosen, isOver, journalTrouble, moment, run, startModel, view } from './model/model.ts';
import { Notebook } from './notebook.tsx';
import { Notebooks } from './notebooks.tsx';
import { usePolled } from './polled.ts';
import { closedRow, hostRows, notebookRows, usageOf } from './rows.ts';
import { Time, TimeBar } from './time.tsx';
import { Waits } from './waits.tsx';
import { Workloads } from './workloads/workloads.tsx';

const root = document.getElementById('page');

/** The root component of the dashboard, for a live system or a finished run. */
export function Page() {
  const now = view.value;
  const told = status.value;
  const wrong = trouble.value || journalTrouble.value;
  const isPast = isOver.value || now?.isPast === true;
  const hosts = hostRows(now, told);
  const usage = usageOf(now, told);
  const simulated = told?.hosts.filter(({ hasSimulatedGpus }) => hasSimulatedGpus) ?? [];
  const notebooks = notebookRows(now, told);
  const hasHome = hasLab && told?.user?.admin === false;
  const isHome = hasHome && page.value !== 'dashboard';
  const isAdmin = told?.user?.admin === true;
  const shown = (isAdmin && page.value) || 'dashboard';
  const isDashboard = !isHome && shown === 'dashboard';
  const switchPage = (): void => show(addressOf({ page: isHome ? 'dashboard' : undefined }));
  const [jobs = []] = usePolled<JobStatus[]>('nbos/jobs', () => status.peek() !== undefined);
  const job = jobs.find(
    ({ id, kernel }) => id === chosen.value || (kernel && kernel === chosen.value),
  );
  const closed = job === undefined && now?.closed?.id === chosen.value ? now.closed : undefined;
  const open = notebooks.find(({ id }) => id === chosen.value) ?? (closed && closedRow(closed));
  return (
    <>
      <header>
        <h1>NotebookOS</h1>
        {isAdmin && <Tabs shown={shown} />}
        {hasLab && (
          <a class="open-lab" href={labUrl()}>
            Open JupyterLab
          </a>
        )}
        {hasHome && (
          <button type="button" onClick={switchPage}>
            {isHome ? 'Show the dashboard' : 'Show my work'}
          </button>
        )}
        {now !== undefined && isDashboard && (
          <span>
            {run.value === undefined ? 'Policy ' : `${run.value.name} under `}
            <b>{now.policy}</b>
          </span>
        )}
        {isDashboard && !isAdmin && <span class="help">who is on the GPUs, and who waits</span>}
        <div class="who">
          <span class="help">
            {told?.user !== undefined &&
              `${told.user.id}${told.user.admin ? ' (sees all notebooks)' : ''}`}{' '}
            {told?.hasAccount === true && (
              <a href="nbos/account">Connect JupyterLab, or sign out</a>
            )}
          </span>
          {told?.user !== undefined && told.hasAccount !== true && (
            <form method="post" action="nbos/sign-out">
              <button type="submit">Sign out</button>
            </form>
          )}
        </div>
      </header>
      <p role="status" class={wrong === '' ? 'hidden' : 'trouble'}>
        {wrong}
      </p>
      {isDashboard && <TimeBar />}
      {simulated.length > 0 && shown !== 'people' && (
        <p class="recorded">
          The GPUs of {simulated.map(({ id }) => id).join(', ')} are simulated: cells take turns on
          them, but no real GPU is reserved.
        </p>
      )}
      {now !== undefined && now.note !== '' && (
        <p role="note" class="recorded">
          {now.note}
        </p>
      )}
      {now === undefined && told === undefined ? (
        <p class="help">Loading …</p>
      ) : told !== undefined && shown === 'people' ? (
        <People status={told} />
      ) : told !== undefined && shown === 'hosts' ? (
        <Hosts status={told} />
      ) : isHome ? (
        <Home status={told} hosts={hosts} usage={usage} notebooks={notebooks} />
      ) : (
        <main aria-busy={moment.value !== undefined && now?.isPast !== true}>
          <Health
            hosts={hosts}
            notebooks={notebooks}
            usage={usage}
            totals={now?.totals}
            fullDisks={status.value?.fullDisks ?? []}
            problems={status.value?.problems ?? []}
            unlistedJobs={told?.unlistedJobs ?? 0}
            ofAllUsers={isAdmin ? undefined : told?.totals}
            lacksRows={now?.unrecorded.includes('notebooks') === true}
            isPast={isPast}
            isStale={wrong !== ''}
          />
          <div class="column">
            {!now?.unrecorded.includes('hosts') && <Cluster hosts={hosts} usage={usage} />}
            <Time hasWhatIf={told?.user?.admin !== false} />
            <Waits seesAll={told?.user?.admin !== false} />
            {!now?.unrecorded.includes('notebooks') && (
              <Notebooks rows={notebooks} isPast={isPast} />
            )}
            {!isPast && <JobTable jobs={jobs} />}
            <Workloads />
          </div>
          <div class="side">
            <div class="column">
              {open !== undefined && <Notebook key={open.id} row={open} cells={now?.cells ?? []} />}
              {open === undefined && job !== undefined && <JobPanel key={job.id} job={job} />}
              <Activity
                viewer={told?.user?.id}
                happenings={now?.happenings}
                until={now?.isPast ? now.at : undefined}
                open={
                  new Set([
                    ...notebooks.map(({ id }) => id),
                    ...(now?.happenings ?? []).flatMap(({ path, notebook }) =>
                      path === undefined ? [] : notebook,
                    ),
                    ...jobs.map(({ kernel }) => kernel).filter(Boolean),
                  ])
                }
              />
            </div>
          </div>
        </main>
      )}
      <PendingQuestion />
      <Question hosts={hosts.filter(({ state }) => state === 'up').map(({ id }) => id)} />
    </>
  );
}

const TITLES: Readonly<Record<PageName, string>> = {
  dashboard: 'Dashboard',
  people: 'People',
  hosts: 'Hosts',
};

function Tabs({ shown }: { shown: PageName }) {
  return (
    <nav aria-label="Pages">
      {Object.entries(TITLES).map(([name, title]) => (
        <a
          key={name}
          aria-current={name === shown ? 'page' : undefined}
          {...linkTo(addressOf({ page: name === 'dashboard' ? undefined : name }))}
        >
          {title}
        </a>
      ))}
    </nav>
  );
}

if (root !== null) {
  followAddress();
  render(<Page />, root);
  startModel();
  void follow();
}
