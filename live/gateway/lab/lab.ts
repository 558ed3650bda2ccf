import { NbosError } from '../../../core/errors.ts';
import { findJupyterLab, type Installation, readInstallation } from './installation.ts';
import { PreferenceFiles } from './preferences.ts';

/** How long the gateway caches its scan of JupyterLab's files and extensions. */
const FRESH_MS = 10_000;

/** The JupyterLab that the gateway serves. It may be installed or changed while the gateway runs. */
export class Lab {
  readonly preferences: PreferenceFiles;
  readonly #places: readonly string[];
  #wasFound = false;
  #latest: { at: number; installation: Promise<Installation> } | undefined;

  /** `places` are `share/jupyter` directories, and `folder` keeps the users' preferences. */
  constructor(places: readonly string[], folder: string) {
    this.#places = places;
    this.preferences = new PreferenceFiles(folder);
  }

  /** Stays true after JupyterLab is uninstalled, because its pages may still be open. */
  get isServed(): boolean {
    return (this.#wasFound ||= findJupyterLab(this.#places) !== undefined);
  }

  /** @throws NbosError file-not-found, and as `readInstallation` */
  async installation(): Promise<Installation> {
    const at = performance.now();
    if (this.#latest !== undefined && at - this.#latest.at < FRESH_MS)
      return this.#latest.installation;
    const share = findJupyterLab(this.#places);
    if (share === undefined)
      throw new NbosError(
        'file-not-found',
        'JupyterLab is not installed on this server',
        'The operator installs it with "pip install jupyterlab": into the Python of kernels, or ' +
          'into another environment, whose directory the setting gateway.jupyterlab (--jupyterlab) names.',
      );
    this.#wasFound = true;
    this.#latest = { at, installation: readInstallation(share) };
    return this.#latest.installation;
  }
}
