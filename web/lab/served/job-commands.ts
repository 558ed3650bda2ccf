import type { Application, FileBrowser, LabModules } from '../jupyterlab-types.ts';
import { addJobsPanel } from './jobs-panel.tsx';
import { submitJobWithDialog } from './submit-job.ts';

const RUNNABLE = /\.(ipynb|py|sh)$/;

/** Adds the tab "Jobs" for the gateway's user `user`, and "Run as a job" to the file browser. */
export function addJobCommands(
  lab: LabModules,
  app: Application,
  browser: FileBrowser,
  user: string,
): void {
  const base = lab.PageConfig.getOption('baseUrl');
  const showJob = addJobsPanel(lab, app, base, user);
  const selected = (): string => [...browser.selectedItems()][0]?.path ?? '';
  const [command, label] = ['notebookos:run-job', 'Run as a job…'];
  const execute = () =>
    submitJobWithDialog(lab, app, base, selected()).then(
      (job) => job && showJob(job.id),
      ({ message }) => lab.showErrorMessage(label, message),
    );
  app.commands.addCommand(command, { label, execute, isVisible: () => RUNNABLE.test(selected()) });
  app.contextMenu.addItem({
    command,
    selector: '.jp-DirListing-item[data-isdir="false"]',
    rank: 2,
  });
}
