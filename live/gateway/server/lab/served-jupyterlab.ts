import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../../core/errors.ts';
import {
  findJupyterLab,
  type JupyterLabInstallation,
  readLabInstallation,
} from './installation.ts';
import { PreferenceFiles } from './preferences.ts';
import { findServerExtensions, type ServerExtensions } from './server-extensions.ts';

/** How long the gateway caches its scan of JupyterLab's files and extensions. */
const FRESH_MS = 10_000;

/** The `share/jupyter` directories in which to look for JupyterLab and for extensions, in order. */
export interface LabSearchPaths {
  lab: readonly string[];
  extensions: readonly string[];
}

/** The JupyterLab that the gateway serves. It may be installed or changed while the gateway runs. */
export class ServedJupyterLab {
  readonly preferences: PreferenceFiles;
  readonly #places: LabSearchPaths;
  readonly #log: Logger;
  #warnings: readonly string[] = [];
  #wasFound = false;
  #latest: { at: number; installation: Promise<JupyterLabInstallation> } | undefined;

  /** `folder` keeps the users' preferences. */
  constructor(places: LabSearchPaths, folder: string, log: Logger) {
    this.#log = log;
    this.#places = places;
    this.preferences = new PreferenceFiles(folder);
  }

  /** Stays true after JupyterLab is uninstalled, because its pages may still be open. */
  get isServed(): boolean {
    return (this.#wasFound ||= findJupyterLab(this.#places.lab) !== undefined);
  }

  /** @throws NbosError file-not-found, and as `readLabInstallation` */
  async installation(): Promise<JupyterLabInstallation> {
    const at = performance.now();
    if (this.#latest !== undefined && at - this.#latest.at < FRESH_MS)
      return this.#latest.installation;
    const share = findJupyterLab(this.#places.lab);
    if (share === undefined)
      throw new NbosError(
        'file-not-found',
        'JupyterLab is not installed on this server',
        'The operator installs it with "pip install jupyterlab": into the Python of kernels, or ' +
          'into another environment, whose directory the setting gateway.jupyterlab (--jupyterlab) names.',
      );
    this.#wasFound = true;
    this.#latest = { at, installation: this.#read(share) };
    return this.#latest.installation;
  }

  /** There are none where JupyterLab is missing or broken. */
  async serverExtensions(): Promise<ServerExtensions> {
    const installation = this.isServed
      ? await this.installation().catch(() => undefined)
      : undefined;
    return installation?.server ?? findServerExtensions([]);
  }

  /** The Pythons of the operator's environments, which may have nbconvert and nbgitpuller. */
  get pythons(): string[] {
    return this.#places.lab.map((share) => join(share, '../../bin/python'));
  }

  async #read(share: string): Promise<JupyterLabInstallation> {
    const installation = await readLabInstallation(share, [...this.#places.extensions, share]);
    for (const warning of installation.warnings)
      if (!this.#warnings.includes(warning)) this.#log.warn(warning);
    this.#warnings = installation.warnings;
    return installation;
  }
}
