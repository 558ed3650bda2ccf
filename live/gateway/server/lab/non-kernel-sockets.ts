import type { Logger } from 'pino';
import { runInBackground } from '../../../../util/async/background.ts';
import { type UpgradeRequest, UserSockets } from '../../http/user-sockets.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import type { AuthResult } from '../../users/user-tokens.ts';
import { TerminalRelay } from './terminal-relay.ts';
import { requireTerminalJob } from './terminals.ts';

/** The gateway has no events to send, but JupyterLab retries for ever if it cannot subscribe. */
const PATH = /^\/(?:api\/events\/subscribe|terminals\/websocket\/(\w+))$/;
const MESSAGE_BYTES = 2 ** 20;

/** JupyterLab's WebSockets other than those to kernels. */
export class LabNonKernelSockets extends UserSockets {
  readonly #jobs: JobControl;
  readonly #log: Logger;

  constructor(jobs: JobControl, pingMs: number, log: Logger) {
    super(MESSAGE_BYTES, pingMs);
    this.#jobs = jobs;
    this.#log = log;
  }

  /**
   * Upgrades an authenticated request. Returns false if the path is none of JupyterLab's.
   * @throws HttpError 404, 429
   */
  take(path: string, pass: AuthResult, ...upgrade: UpgradeRequest): boolean {
    const [isOurs, name] = PATH.exec(path) ?? [];
    if (!isOurs) return false;
    const job = name === undefined ? undefined : requireTerminalJob(this.#jobs, pass.user, name);
    this.accept(pass, upgrade, (ws) => {
      if (job === undefined) return;
      const relayed = new TerminalRelay(ws, job).run().finally(() => ws.close(1011));
      runInBackground(this.#log, 'the connection of a terminal failed', relayed);
    });
    return true;
  }
}
