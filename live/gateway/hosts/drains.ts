import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import type { CoreLoop } from '../core-loop.ts';
import { stateFile } from '../state-file.ts';
import type { LiveHost } from './hosts.ts';

const FILE = 'drained-hosts.json';
const DRAINED = z.object({ v: z.literal(1), hosts: z.array(z.string()).readonly() });

/**
 * Hosts that an operator has taken out of service. Core empties them and gives them back; one that
 * comes back later is taken out of service again. A host whose agent was asked to end is emptied in
 * the same way, until an agent says hello from there again.
 */
export class Drains {
  readonly #ids = new Set<string>();
  readonly #leaving = new Set<string>();
  readonly #loop: CoreLoop;
  readonly #onChanged: (ids: readonly string[]) => void;

  constructor(loop: CoreLoop, onChanged: (ids: readonly string[]) => void) {
    this.#loop = loop;
    this.#onChanged = onChanged;
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  /** Whether it gets no work. One that has replicas yet needs a place, so that they can leave. */
  keepsOut({ id, hello }: LiveHost): boolean {
    if (this.#leaving.has(id)) return true;
    return this.#ids.has(id) && (hello === undefined || hello.kernels.length === 0);
  }

  /** What was so before. */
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

  /** Its agent was asked to end. */
  leaves(host: LiveHost): void {
    if (this.#leaving.has(host.id)) return;
    this.#leaving.add(host.id);
    this.#ask(host, true);
  }

  /** Its agent was asked to end, and replicas are on their way from it to other hosts. */
  isMovedFrom({ id, number }: LiveHost): boolean {
    if (!this.#leaving.has(id)) return false;
    return this.#loop.core.state.sessions.some((session) =>
      session?.migrations.some(({ replica }) => session.replicas[replica]?.host === number),
    );
  }

  /** An agent has started there. */
  returns(host: LiveHost): void {
    if (this.#leaving.delete(host.id) && !this.#ids.has(host.id)) this.#ask(host, false);
  }

  /** The host has a place in the cluster: to be emptied. */
  cameUp(host: LiveHost): void {
    const { state } = this.#loop.core.state.hosts[host.number] ?? {};
    if (this.#ids.has(host.id) && state === 'up') this.#ask(host, true);
  }

  #ask({ number }: LiveHost, on: boolean): void {
    if (number !== -1) this.#loop.post({ kind: 'drain-requested', host: number, on });
  }
}

/**
 * Keeps in a file which hosts are out of service. Without it they are all in service again. Returns
 * what is to be told of every change.
 */
export function rememberDrains(
  folder: string,
  drains: Drains,
  log: Logger,
): (hosts: readonly string[]) => void {
  const file = stateFile(join(folder, FILE), DRAINED, (fields) =>
    log.warn(fields, 'hosts out of service are not known'),
  );
  drains.recall(file.read()?.hosts ?? []);
  return (hosts) => {
    try {
      file.write({ v: 1, hosts });
    } catch (error) {
      log.warn({ err: error }, 'hosts out of service were not written down');
    }
  };
}
