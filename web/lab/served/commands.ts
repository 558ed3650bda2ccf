import { NbosError } from '../../../core/errors.ts';
import { requestGateway } from '../../gateway-request.ts';
import type {
  Application,
  FileBrowser,
  LabModules,
  Launcher,
  MainMenu,
  NotebookPanel,
} from '../jupyterlab-types.ts';
import { addAppsButton } from './apps.tsx';
import { watchGatewayConnection } from './connection-watch.ts';
import { addExtensionNotices } from './extension-notices.ts';
import { addJobCommands } from './job-commands.ts';
import { showTrash } from './trash.tsx';

/** Adds what only works where the gateway itself serves JupyterLab: jobs, GPU terminals, the trash. */
export function addGatewayLabCommands(
  lab: LabModules,
  app: Application,
  browser: FileBrowser,
  menu: MainMenu,
  launcher: Launcher | undefined,
): void {
  const base = lab.PageConfig.getOption('baseUrl');
  // Notebook 7 has no launcher, and the gateway chooses the folder that it shows.
  if (launcher) startAtHome(lab, browser).catch(console.warn);
  watchGatewayConnection(lab, app, base);
  addAppsButton(lab, app, base);
  addJobCommands(lab, app, browser, lab.PageConfig.getOption('nbosUser'));
  if (lab.PageConfig.getOption('nbosHasExtensionServer') === 'true')
    addExtensionNotices(lab, app, base);
  const add = (id: string, label: string, act: () => Promise<unknown>, more = {}): string => {
    const execute = () => act().catch(({ message }) => lab.showErrorMessage(label, message));
    app.commands.addCommand(`notebookos:${id}`, { label, execute, ...more });
    return `notebookos:${id}`;
  };
  const selected = (): string => [...browser.selectedItems()][0]?.path ?? '';
  const openTerminal = async () => {
    const wanted = { cwd: browser.model.path, gpus: 1 };
    const { name } = await requestGateway<{ name: string }>(`${base}api/terminals`, 'POST', wanted);
    return app.commands.execute('terminal:open', { name });
  };
  app.contextMenu.addItem({
    command: add('trash', 'Show the trash…', () => showTrash(lab, browser, base)),
    selector: '.jp-DirListing-content',
    rank: 100,
  });
  app.contextMenu.addItem({
    command: add('archive', 'Download as an archive', () => downloadFolder(base, selected())),
    selector: '.jp-DirListing-item[data-isdir="true"]',
    rank: 9,
  });
  const caption = 'Its programs can use one GPU';
  launcher?.add({
    command: add('gpu-terminal', 'Terminal with a GPU', openTerminal, {
      icon: lab.terminalIcon,
      caption,
    }),
    category: 'Other',
    rank: 0.5,
  });
  const home = add('home', 'NotebookOS Home', async () => open(base, '_blank', 'noopener'));
  const signOut = add('sign-out', 'Sign Out…', async () => location.assign(`${base}logout`));
  menu.fileMenu.addGroup([{ command: home }, { command: signOut }], 1000);
  app.docRegistry.addWidgetExtension('Notebook', {
    createNew: (panel) => void findKernel(lab, app, base, panel),
  });
}

/**
 * Shows the user's directory, unless a link or the workspace names another. JupyterLab's option
 * `preferredPath` would not do: version 4.6 restores the last folder by a relative path, and a
 * refresh at that moment returns to the preferred folder, below which that path does not exist.
 */
async function startAtHome({ PageConfig }: LabModules, { model }: FileBrowser): Promise<void> {
  if (PageConfig.getOption('treePath') !== '') return;
  await model.restored;
  if (model.path === '') await model.cd(`/${PageConfig.getOption('nbosHome')}`);
}

async function downloadFolder(base: string, path: string): Promise<void> {
  const href = `${base}nbos/archives/${path.split('/').map(encodeURIComponent).join('/')}`;
  // A browser does not say why a download was refused, so ask first.
  const trial = await fetch(href);
  if (!trial.ok) throw new NbosError('request-refused', (await trial.json()).message);
  await trial.body?.cancel();
  Object.assign(document.createElement('a'), { href, download: '' }).click();
}

/**
 * Has the gateway look for a `.venv` near a notebook. If the notebook names a missing kernel, which
 * JupyterLab would silently replace, its user chooses another.
 */
async function findKernel(lab: LabModules, app: Application, base: string, panel: NotebookPanel) {
  const { context, sessionContext } = panel;
  const { kernelspecs } = app.serviceManager;
  const near = encodeURIComponent(context.path.replace(/[^/]*$/, ''));
  const listed = requestGateway(`${base}api/kernelspecs?near=${near}`).then(() =>
    kernelspecs.refreshSpecs(),
  );
  await context.ready;
  const name = context.model.defaultKernelName;
  const isMissing = (): boolean => kernelspecs.specs?.kernelspecs[name] === undefined;
  if (name === '' || !isMissing()) return;
  // Without a language to go by, JupyterLab opens its dialog. `shouldStart: false` would not do:
  // ipywidgets never works in a notebook that has become ready without a kernel.
  await new Promise<void>((resolve) =>
    sessionContext.kernelPreferenceChanged.connect(() => {
      const now = sessionContext.kernelPreference;
      if (now.name !== name) return;
      if (now.language || now.autoStartDefault)
        sessionContext.kernelPreference = { ...now, language: '', autoStartDefault: false };
      resolve();
    }),
  );
  const [isAsking] = await Promise.all([sessionContext.initialize(), listed]);
  if (!isAsking) return;
  if (!isMissing()) {
    lab.Dialog.flush();
    return sessionContext.changeKernel({ name });
  }
  const text = `This server has no kernel "${name}". Choose another for ${context.path.split('/').at(-1)}.`;
  const warning = lab.Notification.warning(text, { autoClose: false });
  sessionContext.kernelChanged.connect(() => lab.Notification.dismiss(warning));
}
