import { NbosError } from '../../../../core/errors.ts';
import type { Provisioner, ProvisionerHostView } from './provisioner.ts';

/** A provisioner for hosts whose agents are always connected: spare ones wait until needed. */
export class SpareHostProvisioner implements Provisioner {
  readonly #hosts: ProvisionerHostView;

  constructor(hosts: ProvisionerHostView) {
    this.#hosts = hosts;
  }

  async enable(signal: AbortSignal): Promise<{ host: string }> {
    const hosts = this.#hosts;
    await hosts.until(() => hosts.free().length > 0, signal);
    const [host] = hosts.free();
    if (host !== undefined) return { host };
    if (!signal.aborted) return this.enable(signal);
    throw new NbosError(
      'provision-failed',
      `no additional host joined in time: ${hosts.described()}`,
      'Start the agent of another host (nbos agent), or enable one (nbos hosts enable HOST).',
    );
  }

  /** Nothing to do: the host stays connected. */
  disable(): Promise<void> {
    return Promise.resolve();
  }
}
