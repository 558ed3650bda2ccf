import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { stateFile } from '../../state-file.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';
import type { LiveHost } from './host-registry.ts';

const FILE = 'drained-hosts.json';
const IDS = z.array(z.string()).readonly();
const DRAINED = z.object({ v: z.literal(1), hosts: IDS });

/** Takes all drained hosts. */
export type DrainedHostsListener = (hosts: readonly string[]) => void;

/**
 * Hosts that an operator has drained. The scheduler empties and releases them, and drains them
 * again if they reconnect. A host whose agent is shutting down is drained too, until an agent
 * connects from it again.
 */
export class DrainedHosts {
  readonly #ids = new Set<string>();
  readonly #leaving = new Set<string>();
  readonly #loop: SchedulerLoop;
  readonly #onChanged: DrainedHostsListener;

  constructor(loop: SchedulerLoop, onChanged: DrainedHostsListener) {
    this.#loop = loop;
    this.#onChanged = onChanged;
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /**
   * Whether to withhold the host from the scheduler. A drained host that still has replicas is not
   * withheld, so that the scheduler can move them away.
   */
  keepsOut({ id, hello }: LiveHost): boolean {
    if (this.#leaving.has(id)) return true;
    return this.#ids.has(id) && (hello === undefined || hello.kernels.length === 0);
  }

  /** Restores the drained hosts after a gateway restart. */
  recall(ids: readonly string[]): void {
    for (const id of ids) this.#ids.add(id);
  }

  begin(host: LiveHost): void {
    this.#ids.add(host.id);
    this.#onChanged([...this.#ids]);
    this.#ask(host, true);
  }

  end(host: LiveHost): void {
    this.#ids.delete(host.id);
    this.#onChanged([...this.#ids]);
    this.#ask(host, false);
  }

  /** Drains a host whose agent is shutting down. */
  leaves(host: LiveHost): void {
    if (this.#leaving.has(host.id)) return;
    this.#leaving.add(host.id);
    this.#ask(host, true);
  }

  /** Whether the host's agent is shutting down, or its time limit is near. */
  isLeaving(id: string): boolean {
    return this.#leaving.has(id);
  }

  /** Whether the host's agent is shutting down and replicas are migrating away from it. */
  isMovedFrom({ id, number }: LiveHost): boolean {
    if (!this.#leaving.has(id)) return false;
    return this.#loop.core.state.sessions.some((session) =>
      session?.migrations.some(({ replica }) => session.replicas[replica]?.host === number),
    );
  }

  /**
   * Returns a host to service that was drained only because its agent was shutting down. Called
   * when an agent connects from the host again.
   */
  returns(host: LiveHost): void {
    if (this.#leaving.delete(host.id)) this.#ask(host, this.#ids.has(host.id));
  }

  /** Drains a host that has come up in the scheduler, if it is marked as drained. */
  cameUp(host: LiveHost): void {
    const { state } = this.#loop.core.state.hosts[host.number] ?? {};
    if (this.#ids.has(host.id) && state === 'up') this.#ask(host, true);
  }

  #ask({ id, number: host }: LiveHost, on: boolean): void {
    if (host === -1) return;
    // The values end with an agent that shuts down, so waiting for their kernels gains nothing.
    const isLeaving = this.#leaving.has(id);
    this.#loop.post({ kind: 'drain-requested', host, on, ...(isLeaving && { isLeaving }) });
  }
}

/**
 * Loads the drained hosts from a file. If the file is lost, all hosts return to service. Returns
 * the function that saves each change.
 */
export function persistDrainedHosts(
  folder: string,
  drains: DrainedHosts,
  log: Logger,
): DrainedHostsListener {
  const file = stateFile(join(folder, FILE), DRAINED, (fields) =>
    log.warn(fields, 'hosts out of service are not known'),
  );
  const stored = file.read();
  drains.recall(stored?.hosts ?? []);
  return (hosts) => {
    try {
      file.write({ v: 1, hosts });
    } catch (error) {
      log.warn({ err: error }, 'hosts out of service were not written down');
    }
  };
}
