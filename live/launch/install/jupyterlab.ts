import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { JUPYTERLAB_VENV_FOLDER } from '../../site/jupyterlab-paths.ts';
import type { InstallActionRunner } from './install-action-runner.ts';

/** Packages of which only static files are used, with their folders in `share/jupyter`. */
const STATIC_FILES = {
  'jupyterlab==4.7.1': 'lab/static',
  'jupyterlab_widgets==3.0.17': 'labextensions/@jupyter-widgets/jupyterlab-manager',
  'plotly==7.3.0': 'labextensions/jupyterlab-plotly',
  'anywidget==0.11.0': 'labextensions/anywidget',
  'ipympl==0.10.0': 'labextensions/jupyter-matplotlib',
  'jupyter_bokeh==4.1.0': 'labextensions/@bokeh/jupyter_bokeh',
};
/** Packages for exports and course links, with their commands. IPython translates magics. */
const TOOLS = {
  'nbconvert==7.18.0': 'jupyter-nbconvert',
  'nbgitpuller==1.3.0': 'gitpuller',
  ipython: 'ipython',
};

/** Keep in sync with the packages in live/swarm/Dockerfile. */
export const LAB_PACKAGES = Object.keys(STATIC_FILES);

/**
 * Installs what the environment for JupyterLab lacks, and leaves the operator's own versions alone.
 * Returns why it failed, or ''.
 */
export function installJupyterLab(
  machine: Pick<InstallActionRunner, 'run'>,
  folder = JUPYTERLAB_VENV_FOLDER,
): string {
  const pip = join(folder, 'bin/pip');
  const install = (packages: Record<string, string>, below: string, ...flags: string[]): void => {
    const lacking = Object.keys(packages).filter(
      (name) => !existsSync(join(folder, below, packages[name]!)),
    );
    if (lacking.length > 0) machine.run([pip, 'install', ...flags, ...lacking]);
  };
  try {
    if (!existsSync(pip)) machine.run(['/usr/bin/python3', '-m', 'venv', folder]);
    // Only the static files of these packages are used, so ignore their required Python version.
    install(STATIC_FILES, 'share/jupyter', '--no-deps', '--no-compile', '--ignore-requires-python');
    install(TOOLS, 'bin', '--no-warn-conflicts');
    return '';
  } catch (error) {
    return (error as Error).message.trim().split('\n').at(-1)!;
  }
}
