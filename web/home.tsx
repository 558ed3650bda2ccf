import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { interventionText } from '../live/protocol/api/admin-interventions.ts';
import type { SystemStatus, UserUsage } from '../live/protocol/api/admin-types.ts';
import type { NamedClusterGpuUsage } from '../live/protocol/api/gpu-usage.ts';
import { useInterventions } from './admin-interventions.ts';
import { ClosedNotebooks } from './closed-notebooks.tsx';
import { notebookDisplayName } from './display-text.ts';
import { freeGpusText, usageRows } from './free-gpus-and-usage-text.ts';
import { GpuBars } from './gpu-bars.tsx';
import type { HostRow, NotebookRow } from './host-and-notebook-rows.ts';
import { JobList } from './jobs.tsx';
import { NotebookLink } from './notebook-link.tsx';
import { NotebookStateBadge } from './state-badge.tsx';
import { dateTimeText } from './time-format.ts';
import { useWatched } from './use-watched.ts';

const SHOWN_MS = 7 * 86_400_000;
const MAX_SHOWN = 5;
const opened = signal('');

interface HomeProps {
  status: SystemStatus;
  hosts: readonly HostRow[];
  usage: NamedClusterGpuUsage;
  notebooks: readonly NotebookRow[];
}

/** What an ordinary user sees first: their own work, and the GPUs. */
export function HomePage({ status, hosts, usage, notebooks }: HomeProps) {
  const [ownUsage] = useWatched<UserUsage[]>('users')[0] ?? [];
  const own = notebooks.filter(({ kernel }) => kernel !== undefined && !kernel.job);
  return (
    <main class="home">
      <div class="column">
        <Interventions />
        <Card title="My notebooks">
          {own.length === 0 && <p class="empty">You have no open notebook.</p>}
          {own.map(({ id, name, state, why, kernel }) => (
            <article key={id}>
              {name === kernel?.path ? <NotebookLink path={name} /> : name}{' '}
              <NotebookStateBadge state={state} />
              <small>{why}</small>
            </article>
          ))}
        </Card>
        <Card title="GPUs">
          <GpuBars hosts={hosts} usage={usage} summaryOf={freeGpusText} />
        </Card>
        <Card title="My jobs">
          <JobList base="" user={status.user!.id} opened={opened} />
        </Card>
      </div>
      <div class="column">
        <Card title="My usage">
          {ownUsage &&
            usageRows(ownUsage).map(([label, value]) => (
              <article key={label}>
                {label}: <b>{value}</b>
              </article>
            ))}
        </Card>
        <ClosedNotebooks />
      </div>
    </main>
  );
}

/** What administrators have lately done to the user's work, newest first. */
function Interventions() {
  const recent = useInterventions().filter(({ at }) => Date.now() - at < SHOWN_MS);
  if (recent.length === 0) return null;
  return (
    <Card title="Done by administrators">
      {recent
        .slice(-MAX_SHOWN)
        .reverse()
        .map((each) => (
          <article key={each.at}>
            {interventionText(each, notebookDisplayName({ path: each.path, id: each.kernel }))}
            <small>{dateTimeText(each.at)}</small>
          </article>
        ))}
    </Card>
  );
}

function Card({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}
