import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import type { System } from '../e2e/system.ts';
import { TerminalClient } from '../e2e/terminal-client.ts';
import { pick } from './notebook.ts';

/** These users have no notebooks, so a tight quota of theirs fails no cell. */
export const JOB_USERS = ['fay', 'gus', 'hal', 'ida', 'jon'];
const JOBS_PER_MINUTE = 15;
/** Jobs come in sweeps of this size, so that they queue. */
const SWEEP = 5;
const POLL_MS = 500;
const REQUEST_MS = 30_000;
const LAST_JOBS_MS = 600_000;

interface Expected {
  readonly code: number;
  readonly maxRuns: number;
  isAccepted?: true;
  isCancelled?: true;
  /** the first result that was shown */
  result?: JobStatus | undefined;
}

/** Submits the soak's jobs, and compares what the gateway says with the marks that they leave. */
export class SoakJobs {
  readonly wrong = new Set<string>();
  readonly #system: System;
  readonly #tokens: readonly string[];
  readonly #folder: string;
  /** by the job's name, which is known even if the answer to its submission is lost */
  readonly #jobs = new Map<string, Expected>();
  /** names of the marks that terminals leave */
  readonly #terminals: string[] = [];
  #isPaused = false;
  #round: Promise<unknown> = Promise.resolve();

  constructor(system: System, tokens: readonly string[], workspace: string) {
    this.#system = system;
    this.#tokens = tokens;
    this.#folder = join(workspace, 'runs-of-jobs');
    mkdirSync(this.#folder);
  }

  get results(): JobStatus[] {
    return [...this.#jobs.values()].flatMap(({ result }) => result ?? []);
  }

  get #accepted(): number {
    return [...this.#jobs.values()].filter(({ isAccepted }) => isAccepted).length;
  }

  /** Submits jobs for that long, and waits for them all. */
  async work(minutes: number): Promise<void> {
    const [from, count] = [Date.now(), Math.ceil(minutes * JOBS_PER_MINUTE)];
    while (this.results.length < Math.max(count, this.#accepted)) {
      if (Date.now() > from + minutes * 60_000 + LAST_JOBS_MS) {
        const open = (await this.#list()).filter(({ endedAt }) => endedAt === null);
        this.wrong.add(`${this.results.length} of ${count} jobs ended: ${JSON.stringify(open)}`);
        return;
      }
      const sweeps = Math.ceil((((Date.now() - from) / 60_000) * JOBS_PER_MINUTE) / SWEEP);
      // The gateway is often away, and the next round then catches up.
      if (!this.#isPaused)
        this.#round = this.#poll(Math.min(count, sweeps * SWEEP)).catch(() => undefined);
      await this.#round;
      await sleep(POLL_MS);
    }
    await this.#closeTerminals();
  }

  /** A restore forgets later jobs and results by design, so none is submitted or read meanwhile. */
  async paused(restore: () => Promise<unknown>): Promise<void> {
    this.#isPaused = true;
    await this.#round;
    await restore().finally(() => {
      this.#isPaused = false;
    });
  }

  #list(): Promise<JobStatus[]> {
    return this.#system.json('/nbos/jobs');
  }

  async #poll(due: number): Promise<void> {
    await this.check();
    const token = pick(this.#tokens);
    if (this.#terminals.length * SWEEP < due) await this.#useTerminal(token);
    for (let left = Math.min(SWEEP, due - this.#accepted); left > 0; left--)
      await this.#submit(token);
  }

  /** Leaves a program behind in a terminal, and closes the page without waiting for it. */
  async #useTerminal(token: string): Promise<void> {
    const name = randomUUID();
    this.#terminals.push(name);
    const terminal = await TerminalClient.open(this.#system, 0, token);
    terminal.type(`(setsid sh -c 'sleep 5; printf . >> ${join(this.#folder, name)}' &); exit`);
    terminal.close();
  }

  /** A fault may have lost the `exit`. Such a terminal must still close when it is cancelled. */
  async #closeTerminals(): Promise<void> {
    await this.#system.untilAvailable(
      'the terminals end',
      async () => {
        const open = (await this.#list()).filter((job) => job.role === 'terminal' && !job.endedAt);
        for (const { id, leftRunning } of open)
          if (leftRunning.length === 0)
            await this.#system.json(`/nbos/jobs/${id}/cancel`, { method: 'POST' });
        return open.length === 0;
      },
      LAST_JOBS_MS,
    );
    const max = Math.max(...this.#terminals.map((name) => this.#runs(name)));
    if (max !== 1) this.wrong.add(`the programs of terminals ran at most ${max} times, not once`);
  }

  async #submit(token: string): Promise<void> {
    const [name, code, retries] = [randomUUID(), pick([0, 0, 3]), pick([0, 2, 2])];
    const script = `printf . >> ${join(this.#folder, name)}; sleep ${pick([0, 1, 5])}; exit ${code}`;
    const expected: Expected = { code, maxRuns: 1 + retries };
    this.#jobs.set(name, expected);
    const response = await fetch(`${this.#system.url}/nbos/jobs`, {
      method: 'POST',
      headers: { authorization: `token ${token}` },
      body: JSON.stringify({ name, retries, gpus: pick([0, 1]), command: ['sh', '-c', script] }),
      signal: AbortSignal.timeout(REQUEST_MS),
    });
    if (response.ok) expected.isAccepted = true;
    await response.text();
  }

  #runs(name: string): number {
    const path = join(this.#folder, name);
    return existsSync(path) ? readFileSync(path).length : 0;
  }

  async check(): Promise<void> {
    const listed = new Map((await this.#list()).map((job) => [job.name, job]));
    for (const [name, expected] of this.#jobs) {
      const [job, runs] = [listed.get(name), this.#runs(name)];
      if (runs > expected.maxRuns) this.wrong.add(`job ${job?.id} ran ${runs} times`);
      if (job === undefined) {
        if (expected.isAccepted && !expected.result) this.wrong.add(`job ${name} is lost`);
        continue;
      }
      expected.isAccepted = true;
      if (job.endedAt !== null) expected.result ??= job;
      const fault = faultOf(job, expected, runs);
      if (fault !== '') this.wrong.add(`job ${job.id} ${fault}: ${job.state}, ${job.reason}`);
      if (job.cause !== 'held') continue;
      // An owner releases only what has not run.
      if (runs > 0) expected.isCancelled = true;
      await this.#system.json(`/nbos/jobs/${job.id}/${runs > 0 ? 'cancel' : 'release'}`, {
        method: 'POST',
      });
    }
  }
}

function faultOf(job: JobStatus, { result, code, isCancelled }: Expected, runs: number): string {
  if (result === undefined) return '';
  if (job.endedAt !== result.endedAt || job.state !== result.state) return 'changed its result';
  if (job.cause === 'cancelled') return isCancelled ? '' : 'was cancelled by nobody';
  if (job.cause === 'host-lost')
    return job.startedAt && job.restarts === job.retries ? '' : 'failed too early';
  return job.exitCode === code && runs > 0 ? '' : 'did not end as its command did';
}
