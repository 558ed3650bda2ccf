import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import type { HostStatus, SystemStatus, UserUsage } from '../live/api/admin-types.ts';
import { ClosedNotebooks } from './closed.tsx';
import { GpuMemory } from './gpu-memory.tsx';
import { freeGpusText, usageRows } from './home-text.ts';
import { Jobs } from './jobs.tsx';
import { usePolled } from './polled.ts';
import type { NotebookRow } from './rows.ts';
import { State } from './state.tsx';

const opened = signal('');

/**
 * JupyterLab's address. It is absolute, because the page's base may hold an administrator's key.
 */
export function labUrl(path = ''): string {
  const tree = path && `/tree/${path.split('/').map(encodeURIComponent).join('/')}`;
  return new URL(`lab${tree}`, location.href).href;
}

/** What an ordinary user sees first: their own work, and the free GPUs. */
export function Home({ status, notebooks }: { status: SystemStatus; notebooks: NotebookRow[] }) {
  const [usage] = usePolled<UserUsage[]>('nbos/users')[0] ?? [];
  const own = notebooks.filter(({ kernel }) => kernel !== undefined && !kernel.job);
  return (
    <main class="home">
      <div class="column">
        <Card title="My notebooks">
          {own.length === 0 && <p class="empty">You have no open notebook.</p>}
          {own.map(({ id, name, state, why, kernel }) => (
            <article key={id}>
              {/^[^/].*\.ipynb$/.test(name) && name === kernel?.path ? (
                <a href={labUrl(name)}>{name}</a>
              ) : (
                name
              )}{' '}
              <State state={state} />
              <small>{why}</small>
            </article>
          ))}
        </Card>
        <Card title="My jobs">
          <Jobs base="" user={status.user!.id} opened={opened} isShown={() => true} />
        </Card>
      </div>
      <div class="column">
        <Card title="Free GPUs">
          {status.hosts.map((host) => (
            <FreeGpus key={host.id} {...host} />
          ))}
        </Card>
        <Card title="My usage">
          {usage &&
            usageRows(usage).map(([label, value]) => (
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

function Card({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}

function FreeGpus(host: HostStatus) {
  const { id, excludedGpus = [], gpuModels = [], gpuMemory, gpuUse } = host;
  return (
    <article>
      {id}: <b>{freeGpusText(host)}</b>
      {excludedGpus.length > 0 && `, ${excludedGpus.length} out of use`}
      <small>{gpuModels.join('; ')}</small>
      <GpuMemory gpus={gpuMemory} use={gpuUse} />
    </article>
  );
}
