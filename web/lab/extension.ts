import { addIndicator, kernelOf } from './indicator.ts';
import type { Application, Lab } from './jupyterlab.ts';
import { STYLE } from './style.ts';
import { addRestoreCommand } from './variables.ts';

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
  '@jupyterlab/ui-components',
];

function pluginOf(lab: Lab) {
  return {
    id: 'notebookos:toolbar',
    description: 'Shows the GPUs and the saved state of a NotebookOS kernel.',
    autoStart: true,
    activate: (app: Application): void => {
      document.head.appendChild(document.createElement('style')).textContent = STYLE;
      app.docRegistry.addWidgetExtension('Notebook', {
        createNew: (panel) => addIndicator(lab, app, panel),
      });
      addRestoreCommand(lab, app, kernelOf);
    },
  };
}

let shared: SharedScope = {};
const containers = ((window as { _JUPYTERLAB?: Record<string, object> })._JUPYTERLAB ??= {});
containers['notebookos'] = {
  init: (scope: SharedScope): void => {
    shared = scope;
  },
  get: async () => {
    const loaded = PACKAGES.map(async (name) => (await Object.values(shared[name]!)[0]!.get())());
    const lab: Lab = Object.assign({}, ...(await Promise.all(loaded)));
    return () => ({ __esModule: true, default: pluginOf(lab) });
  },
};
