import { requestGateway } from '../../gateway-request.ts';
import type { Application, LabModules, NotebookPanel } from '../jupyterlab-types.ts';

/** JupyterLab cuts a notification off after this many characters. */
const MAX_NOTIFICATION_CHARS = 140;
const PAIRED =
  'This notebook is paired, but saving updates only this file. To update the other, run in a terminal: jupytext --sync FILE';

/** Says why a panel does not work, and that jupytext's pairs are not kept in step. */
export function addExtensionNotices(lab: LabModules, app: Application, base: string): void {
  const report = async (): Promise<void> => {
    await app.restored;
    const { problems } = await requestGateway<{ problems: string[] }>(`${base}nbos/extensions`);
    for (const problem of problems) {
      const details = {
        label: 'Details',
        callback: () => lab.showErrorMessage('Extensions', problem),
      };
      const actions = problem.length > MAX_NOTIFICATION_CHARS ? [details] : [];
      lab.Notification.warning(problem, { autoClose: false, actions });
    }
  };
  report().catch(console.warn);
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: (panel) => void warnOfPairing(lab, panel),
  });
}

function warnOfPairing({ Notification }: LabModules, { context: { model } }: NotebookPanel): void {
  let isTold = false;
  model.metadataChanged.connect(() => {
    const { formats } = Object(model.getMetadata('jupytext'));
    if (isTold || !`${formats}`.includes(',')) return;
    isTold = true;
    Notification.warning(PAIRED, { autoClose: false });
  });
}
