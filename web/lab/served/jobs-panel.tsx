import { signal } from '@preact/signals';
import { render } from 'preact';
import { JobList } from '../../jobs.tsx';
import type { Application, LabModules } from '../jupyterlab-types.ts';

/** Adds the user's jobs to the right side bar. Returns a function that shows one job's log there. */
export function addJobsPanel(
  lab: LabModules,
  app: Application,
  base: string,
  user: string,
): (id: string) => void {
  const panel = new lab.Widget();
  const opened = signal('');
  panel.id = 'nbos-jobs';
  panel.title.label = panel.title.caption = 'Jobs';
  // The list watches the jobs, so it exists only while the panel is open.
  const renderIfOpen = (): void =>
    render(panel.isVisible && <JobList base={base} user={user} opened={opened} />, panel.node);
  new ResizeObserver(renderIfOpen).observe(panel.node);
  app.shell.add(panel, 'right');
  return (id) => {
    opened.value = id;
    app.shell.activateById(panel.id);
  };
}
