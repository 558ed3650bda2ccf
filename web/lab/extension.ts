import { requestGateway } from '../gateway-request.ts';
import { pageConnection } from '../page-connection.ts';
import type {
  Application,
  FileBrowser,
  LabModules,
  Launcher,
  MainMenu,
} from './jupyterlab-types.ts';
import { addGatewayLabCommands } from './served/commands.ts';
import { addJobCommands } from './served/job-commands.ts';
import { mergeExternalChanges } from './served/merging/external-changes.ts';
import { explainMissingRenderers } from './served/missing-renderers.ts';
import { createKernelAwaitingExecutor } from './served/run-cells-once-kernel-starts.ts';
import { addStatusButton, notebookosKernelOf } from './status-button.ts';
import { EXTENSION_CSS } from './style.ts';
import { addRestoreCommand } from './variable-commands.ts';

/**
 * The entry of the prebuilt extension. JupyterLab loads it as a container of webpack's module
 * federation, which is an object with `init` and `get`. Writing those two here spares the project
 * webpack and JupyterLab's packages.
 */

/** Shared modules by package and version. JupyterLab registers its own before any extension. */
type SharedScope = Record<string, Record<string, { get(): Promise<() => object> }>>;

const PACKAGES = [
  '@lumino/widgets',
  '@lumino/commands',
  '@jupyterlab/apputils',
  '@jupyterlab/coreutils',
  '@jupyterlab/ui-components',
];
/** Packages used only where a server has our routes. Notebook 7 lacks the launcher. */
const SERVED_PACKAGES = [
  '@jupyterlab/application',
  '@jupyterlab/filebrowser',
  '@jupyterlab/launcher',
  '@jupyterlab/mainmenu',
  '@jupyterlab/notebook',
  '@jupyterlab/rendermime',
];

function pluginOf(lab: LabModules) {
  return {
    id: 'notebookos:toolbar',
    description: 'Shows the GPUs and the saved state of a NotebookOS kernel.',
    autoStart: true,
    activate: (app: Application): void => {
      document.head.appendChild(document.createElement('style')).textContent = EXTENSION_CSS;
      app.docRegistry.addWidgetExtension('Notebook', {
        createNew: (panel) => addStatusButton(lab, app, panel),
      });
      addRestoreCommand(lab, app, notebookosKernelOf);
    },
  };
}

function servedPluginsOf(lab: LabModules): object[] {
  const commands = {
    id: 'notebookos:served',
    description: 'Adds jobs, terminals with a GPU and the trash.',
    autoStart: true,
    requires: [lab.IDefaultFileBrowser, lab.IMainMenu],
    optional: lab.ILauncher ? [lab.ILauncher] : [],
    activate: (app: Application, browser: FileBrowser, menu: MainMenu, launcher?: Launcher): void =>
      addGatewayLabCommands(lab, app, browser, menu, launcher),
  };
  // The last provider wins. JupyterLab's own stays enabled, so that notebooks work without ours.
  const executor = {
    id: 'notebookos:cell-executor',
    description: 'Runs cells that were started before their kernel.',
    provides: lab.INotebookCellExecutor,
    activate: (app: Application) => createKernelAwaitingExecutor(lab, app),
  };
  const connectionLost = {
    id: 'notebookos:connection-lost',
    description: 'Drops the dialog about a lost connection, because our banner reports it.',
    provides: lab.IConnectionLost,
    activate: () => async (): Promise<void> => {},
  };
  const renderers = {
    id: 'notebookos:missing-renderers',
    description: 'Says which extension an output needs.',
    autoStart: true,
    activate: () => explainMissingRenderers(lab),
  };
  return [commands, mergingPluginOf(lab), executor, connectionLost, renderers];
}

function mergingPluginOf(lab: LabModules): object {
  return {
    id: 'notebookos:merging',
    description: "Shows others' changes to a notebook's file in its open tab.",
    autoStart: true,
    activate: (app: Application) => mergeExternalChanges(lab, app),
  };
}

/** For a Jupyter Server, such as a hub's, in which our server extension forwards our routes. */
function forwardedPluginsOf(lab: LabModules): object[] {
  const me = `${lab.PageConfig.getOption('baseUrl')}nbos/me`;
  const jobs = {
    id: 'notebookos:jobs',
    description: 'Adds jobs.',
    autoStart: true,
    requires: [lab.IDefaultFileBrowser],
    activate: (app: Application, browser: FileBrowser): void =>
      void requestGateway<{ identity: { username: string } }>(me).then(
        ({ identity }) => addJobCommands(lab, app, browser, identity.username),
        ({ message }) => lab.Notification.warning(message, { autoClose: false }),
      ),
  };
  // jupyter-collaboration sets this option. It loads and saves notebooks by itself.
  const collaborates = lab.PageConfig.getOption('disableRTC') === 'false';
  return collaborates ? [jobs] : [jobs, mergingPluginOf(lab)];
}

async function load(packages: readonly string[]): Promise<LabModules> {
  const loaded = packages
    .filter((name) => name in shared)
    .map(async (name) => (await Object.values(shared[name]!)[0]!.get())());
  return Object.assign({}, ...(await Promise.all(loaded)));
}

let shared: SharedScope = {};
const containers = ((window as { _JUPYTERLAB?: Record<string, object> })._JUPYTERLAB ??= {});
containers['notebookos'] = {
  init: (scope: SharedScope): void => {
    shared = scope;
  },
  get: async () => {
    const lab = await load(PACKAGES);
    const isServed = lab.PageConfig.getOption('nbosUser') !== '';
    const pluginsOf = isServed ? servedPluginsOf : forwardedPluginsOf;
    const hasRoutes = isServed || lab.PageConfig.getOption('nbosForwards') === 'true';
    if (hasRoutes) pageConnection(lab.PageConfig.getOption('baseUrl'));
    const more = hasRoutes ? pluginsOf({ ...lab, ...(await load(SERVED_PACKAGES)) }) : [];
    return () => ({ __esModule: true, default: [pluginOf(lab), ...more] });
  },
};
