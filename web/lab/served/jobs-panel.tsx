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
  render(
    <JobList base={base} user={user} opened={opened} isShown={() => panel.isVisible} />,
    panel.node,
  );
  app.shell.add(panel, 'right');
  return (id) => {
    opened.value = id;
    app.shell.activateById(panel.id);
  };
}
