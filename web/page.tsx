import { computed } from '@preact/signals';
import { render } from 'preact';
import type { JobStatus } from '../live/protocol/api/job-types.ts';
import { ActivityLog } from './activity.tsx';
import { HostsPage } from './admin/hosts.tsx';
import { IdleBatchProgress, IdleNotebooksButton } from './admin/idle-notebooks.tsx';
import { PeoplePage } from './admin/people.tsx';
import { ConfirmationDialog } from './dialog.tsx';
import { GpuOccupancySection } from './gpu-occupancy.tsx';
import { HealthSummary } from './health.tsx';
import { HomePage } from './home.tsx';
import {
  closedNotebookRow,
  hostRows,
  notebookRows,
  shownGpuUsage,
} from './host-and-notebook-rows.ts';
import { JobDetailsPanel, JobTable } from './job-table.tsx';
import { ActionConfirmDialog } from './kernel-actions.tsx';
import { LongestWaits } from './longest-waits.tsx';
import {
  followJournalWhile,
  isFinishedRun,
  journalError,
  selectedMoment,
  selectedNotebookId,
  shownDashboardView,
  viewedRun,
} from './model/signals.ts';
import { NotebookDetails } from './notebook-details.tsx';
import { labUrl } from './notebook-link.tsx';
import { NotebookTable } from './notebook-table.tsx';
import {
  dashboardUrlOf,
  hasJupyterLab,
  linkPropsFor,
  navigateTo,
  type PageName,
  selectedPage,
  syncWithBrowserHistory,
} from './routing.ts';
import { statusError, systemStatus, watchStatus } from './system-status.ts';
import { TimeSlider, UsageChart } from './usage-chart.tsx';
import { useWatched } from './use-watched.ts';
import { WorkloadsSection } from './workloads/workloads.tsx';

const root = document.getElementById('page');

/** The page to show. People and Hosts are for administrators, the home page for other users. */
const shownPage = computed((): PageName | 'home' => {
  const isAdmin = systemStatus.value?.user?.admin;
  if (isAdmin === true) return selectedPage.value ?? 'dashboard';
  const isHome = hasJupyterLab && isAdmin === false && selectedPage.value !== 'dashboard';
  return isHome ? 'home' : 'dashboard';
});

/** The root component of the dashboard, for a live system or a finished run. */
export function DashboardPage() {
  const shown = shownPage.value;
  const isDashboard = shown === 'dashboard';
  const now = isDashboard ? shownDashboardView.value : undefined;
  const told = systemStatus.value;
  const wrong = statusError.value || (isDashboard ? journalError.value : '');
  const isPast = isFinishedRun.value || now?.isPast === true;
  const hosts = hostRows(now, told);
  const usage = shownGpuUsage(now, told);
  const simulated = told?.hosts.filter(({ hasSimulatedGpus }) => hasSimulatedGpus) ?? [];
  const notebooks = notebookRows(now, told);
  const hasHome = hasJupyterLab && told?.user?.admin === false;
  const isHome = shown === 'home';
  const isAdmin = told?.user?.admin === true;
  const switchPage = (): void =>
    navigateTo(dashboardUrlOf({ page: isHome ? 'dashboard' : undefined }));
  const [jobs = []] = useWatched<JobStatus[]>(told && isDashboard ? 'jobs' : undefined);
  const job = jobs.find(
    ({ id, kernel }) =>
      id === selectedNotebookId.value || (kernel && kernel === selectedNotebookId.value),
  );
  const closed =
    job === undefined && now?.closed?.id === selectedNotebookId.value ? now.closed : undefined;
  const open =
    notebooks.find(({ id }) => id === selectedNotebookId.value) ??
    (closed && closedNotebookRow(closed));
  return (
    <>
      <header>
        <h1>NotebookOS</h1>
        {isAdmin && shown !== 'home' && <Tabs shown={shown} />}
        {hasJupyterLab && (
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
            {viewedRun.value === undefined ? 'Policy ' : `${viewedRun.value.name} under `}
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
      {isDashboard && <TimeSlider />}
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
        <PeoplePage status={told} />
      ) : told !== undefined && shown === 'hosts' ? (
        <HostsPage status={told} />
      ) : told !== undefined && isHome ? (
        <HomePage status={told} hosts={hosts} usage={usage} notebooks={notebooks} />
      ) : (
        <main aria-busy={selectedMoment.value !== undefined && now?.isPast !== true}>
          <HealthSummary
            hosts={hosts}
            notebooks={notebooks}
            usage={usage}
            totals={now?.totals}
            fullDisks={systemStatus.value?.fullDisks ?? []}
            problems={systemStatus.value?.problems ?? []}
            unlistedJobs={told?.unlistedJobs ?? 0}
            ofAllUsers={isAdmin ? undefined : told?.totals}
            lacksRows={now?.unrecorded.includes('notebooks') === true}
            isPast={isPast}
            isStale={wrong !== ''}
          />
          <div class="column">
            {!now?.unrecorded.includes('hosts') && (
              <GpuOccupancySection hosts={hosts} usage={usage} />
            )}
            <UsageChart hasWhatIf={told?.user?.admin !== false} />
            <LongestWaits seesAll={told?.user?.admin !== false} />
            {!now?.unrecorded.includes('notebooks') && (
              <NotebookTable
                rows={notebooks}
                isPast={isPast}
                buttons={isAdmin && !isPast && <IdleNotebooksButton rows={notebooks} />}
              >
                {told?.idleBatch && !isPast && <IdleBatchProgress batch={told.idleBatch} />}
              </NotebookTable>
            )}
            {!isPast && <JobTable jobs={jobs} />}
            <WorkloadsSection />
          </div>
          <div class="side">
            <div class="column">
              {open !== undefined && (
                <NotebookDetails key={open.id} row={open} cells={now?.cells ?? []} />
              )}
              {open === undefined && job !== undefined && (
                <JobDetailsPanel key={job.id} job={job} />
              )}
              <ActivityLog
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
      <ConfirmationDialog />
      <ActionConfirmDialog
        hosts={hosts.filter(({ state }) => state === 'up').map(({ id }) => id)}
      />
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
          {...linkPropsFor(dashboardUrlOf({ page: name === 'dashboard' ? undefined : name }))}
        >
          {title}
        </a>
      ))}
    </nav>
  );
}

if (root !== null) {
  syncWithBrowserHistory();
  render(<DashboardPage />, root);
  const isLive = !root.hasAttribute('data-finished');
  if (isLive) watchStatus(() => shownPage.value !== 'people');
  // Until the status has come, it is unknown whether this user starts on the home page.
  const isUserKnown = (): boolean => !isLive || systemStatus.value !== undefined;
  followJournalWhile(() => isUserKnown() && shownPage.value === 'dashboard');
}
