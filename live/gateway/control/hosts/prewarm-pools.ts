import type { StartContainer, StopContainer } from '../../../../core/effects.ts';
import type { Container } from '../../../../core/state/container.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from './host-registry.ts';

export interface PrewarmPoolsOptions
  extends PickDependencies<'loop' | 'links' | 'log' | 'limits' | 'specs'> {
  hosts: HostRegistry;
}

/**
 * Starts and stops the prewarmed processes of the scheduler's pool, all of the default kernelspec.
 */
export class PrewarmPools {
  readonly #options: PrewarmPoolsOptions;
  /** the scheduler's ids of the prewarmed kernel processes that are running or starting */
  readonly #started = new Set<number>();

  constructor(options: PrewarmPoolsOptions) {
    this.#options = options;
  }

  /** The agents' name for a container's process. It is unique to this gateway's run. */
  nameOf(container: number): string {
    return `p${this.#options.loop.epochMs}-${container}`;
  }

  /** Records that a replica has taken the prewarmed process with this name out of the pool. */
  taken(pooled: string): void {
    this.#started.delete(Number(pooled.split('-')[1]));
  }

  /** Finds an unused prewarmed process on the host, for a replica that wakes from hibernation. */
  freeOn(host: string): { container: number; pooled: string } | undefined {
    const { loop, hosts } = this.#options;
    const number = hosts.get(host)?.number ?? -1;
    const container = loop.core.state.hosts[number]?.pool.find((each) => this.has(each));
    return container === undefined ? undefined : { container, pooled: this.nameOf(container) };
  }

  has(container: number): boolean {
    return this.#started.has(container);
  }

  /** The container of a prewarmed process; undefined if the process is no longer wanted. */
  #containerOf(pooled: string): Container | undefined {
    const { epochMs, core } = this.#options.loop;
    const [epoch, number = -1] = pooled.slice(1).split('-').map(Number);
    const known = core.state.containers.get(number);
    const isKept = known?.role === 'pool' || this.#started.has(number);
    return epoch === epochMs && isKept ? known : undefined;
  }

  start({ container, host }: StartContainer): void {
    void this.#start(container, host).then((isAsked) => {
      if (!isAsked) this.#options.loop.post({ kind: 'container-failed', container });
    });
  }

  /**
   * Prewarms a process in a container that has returned to the scheduler's pool. The old process
   * belongs to its kernel, so the container's next kernel would otherwise start cold.
   */
  startSpare({ id: container, host }: Container): void {
    if (!this.#started.has(container)) void this.#start(container, host);
  }

  /** Asks a host to prewarm a process for the container. Returns false if the request failed. */
  async #start(container: number, number: number): Promise<boolean> {
    const { links, hosts, specs, limits, log } = this.#options;
    const host = hosts.byNumber(number)?.id ?? '';
    this.#started.add(container);
    try {
      const { specs: known, default: spec } = await specs();
      const argv = (known[spec]?.spec['argv'] ?? []) as readonly string[];
      const pooled = this.nameOf(container);
      await links.request(host, { t: 'start-pooled', pooled, spec, argv }, limits.startMs);
      return true;
    } catch (error) {
      log.warn({ err: error, host }, 'a prewarmed process did not start');
      this.#started.delete(container);
      return false;
    }
  }

  stop({ container, host }: StopContainer): void {
    this.#started.delete(container);
    const id = this.#options.hosts.byNumber(host)?.id;
    if (id !== undefined) this.#end(id, this.nameOf(container));
  }

  #end(host: string, pooled: string): void {
    const { links, log } = this.#options;
    const stopped = links.request(host, { t: 'stop-pooled', pooled });
    runInBackground(log, 'a pooled process was not stopped', stopped, { host });
  }

  ready(host: string, pooled: string): void {
    const known = this.#containerOf(pooled);
    if (known === undefined) this.#end(host, pooled);
    else if (known.role === 'pool' && known.state === 'starting')
      this.#options.loop.post({ kind: 'container-started', container: known.id });
  }

  /**
   * Handles a prewarmed process that failed to start, or died. Its container is reported to the
   * scheduler as lost, unless a kernel has used that container before.
   */
  failed(pooled: string): void {
    const known = this.#containerOf(pooled);
    if (known === undefined) return;
    this.#started.delete(known.id);
    if (known.lastSession === -1)
      this.#options.loop.post({ kind: 'container-lost', container: known.id });
  }

  /** Reconciles with an agent's processes: stops unknown ones, and marks missing ones as failed. */
  reported(host: string, names: readonly string[]): void {
    for (const pooled of names)
      if (this.#containerOf(pooled) === undefined) this.#end(host, pooled);
    const { loop, hosts } = this.#options;
    const { containers } = loop.core.state;
    const number = hosts.get(host)?.number ?? -1;
    for (const id of [...(loop.core.state.hosts[number]?.pool ?? [])]) {
      const isThere = names.includes(this.nameOf(id));
      if (!isThere && containers.get(id)?.role === 'pool') this.failed(this.nameOf(id));
    }
  }
}
