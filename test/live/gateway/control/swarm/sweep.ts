import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import { holdJobsForRestore } from '../../../../../live/gateway/backup.ts';
import type { ControlPlane } from '../../../../../live/gateway/control/control-plane.ts';
import type { JobControl } from '../../../../../live/gateway/jobs/job-control.ts';
import { JOB_REQUEST_SCHEMA } from '../../../../../live/gateway/jobs/job-record.ts';
import type { JobRunner } from '../../../../../live/gateway/jobs/job-runner.ts';
import type { JobStatus } from '../../../../../live/protocol/api/job-types.ts';
import { JobsDisk, jobsOver } from '../../jobs/jobs-kit.ts';
import type { FakeAgents } from '../fake-agents.ts';

const USERS = ['bob', 'cem'].map((id) => ({ id, admin: false }));
const ADMIN = { id: 'admin', admin: true };
const EXPLAINED_AFTER_MS = 15_000;

interface Expected {
  readonly code: number;
  /** how often the command may begin */
  maxRuns: number;
  isCancelled?: true;
  /** set for a terminal: whether a program works in it */
  isBusy?: boolean;
  /** the runs at a cancel that was not stored, which binds only the gateway that took it */
  runsAtCancel?: number | undefined;
  /** the result that a user has seen */
  shown?: string | undefined;
}

/** The jobs in a swarm's life, and what must hold for them. */
export class Sweep {
  readonly #agents: FakeAgents;
  readonly #draw: (n: number) => number;
  readonly #folder = mkdtempSync(join(tmpdir(), 'nbos-sweep-'));
  readonly #disk = new JobsDisk();
  readonly #expected = new Map<string, Expected>();
  /** the ids of terminals that were opened after a backup that has been restored */
  readonly #unlisted = new Set<string>();
  #backup: string | undefined;
  #controlPlane!: ControlPlane;
  #jobs!: JobControl;

  constructor(agents: FakeAgents, draw: (n: number) => number) {
    this.#agents = agents;
    this.#draw = draw;
    this.#disk.delayMs = [1, 20, 200][draw(3)]!;
  }

  actions(): [string, () => unknown][] {
    const draw = this.#draw;
    const some = Object.entries({
      'cancel a job': () => this.#cancel(),
      "fill or free the gateway's disk": () => (this.#disk.isFull = !this.#disk.isFull),
      'open a terminal': () => this.#openTerminal(),
      'close a terminal': () => this.#closeTerminal(),
      'back up': () => (this.#backup = this.#disk.text),
      'change a quota': () =>
        this.#controlPlane.quotas.set(USERS[draw(2)]!.id, { kernels: draw(3) }),
    });
    const submit: [string, () => unknown] = ['submit jobs', () => this.#submit()];
    return [submit, submit, submit, ...some.filter(() => draw(5) < 3)];
  }

  /** A gateway starts: on the same disk, with the voters' state, or from a backup. */
  open(controlPlane: ControlPlane): string {
    const how = ['restart', 'takeover', 'restore'][this.#draw(this.#backup ? 3 : 2)]!;
    const disk = this.#disk;
    disk.startFrom(how === 'restart' ? disk.text : disk.shared);
    if (how === 'restore') disk.startFrom(holdJobsForRestore(this.#backup!).text);
    this.#controlPlane = controlPlane;
    Object.assign(controlPlane.limits, { jobClientMs: 1_000 });
    this.#jobs = jobsOver(controlPlane, this.#folder, disk);
    for (const expected of this.#expected.values()) expected.runsAtCancel = undefined;
    if (how !== 'restore') return how;
    const known = new Map(this.#all().map((job) => [job.record.id, job]));
    for (const [id, expected] of this.#expected) {
      if (!known.has(id)) this.#expected.delete(id);
      if (!known.has(id) && expected.isBusy !== undefined) this.#unlisted.add(id);
      expected.maxRuns = this.#runs(id);
      if (!known.get(id)?.record.end) expected.shown = undefined;
    }
    return how;
  }

  stop(): void {
    this.check();
    void this.#jobs.close();
  }

  close(): void {
    void this.#jobs.close();
    rmSync(this.#folder, { recursive: true });
  }

  #all(): JobRunner[] {
    return this.#jobs.list(ADMIN).filter(({ record }) => this.#expected.has(record.id));
  }

  async #submit(): Promise<void> {
    const draw = this.#draw;
    for (let left = 1 + draw(3); left > 0; left--) {
      const [code, retries] = [draw(2) * 3, draw(3)];
      const command = ['exit', `${code}`, `${draw(draw(3) === 0 ? 3_000 : 200)}`];
      const size = draw(2) === 0 && { cpus: 4 + draw(12) };
      const asked = draw(3);
      const shares = asked === 1 && retries > 0;
      const request = JOB_REQUEST_SCHEMA.parse({
        command,
        retries,
        gpus: shares ? undefined : asked,
        ...size,
      });
      await this.#jobs.submit(request, USERS[draw(2)]!).then(
        ({ record }) => this.#expected.set(record.id, { code, maxRuns: 1 + retries }),
        (error) => assert.ok(this.#disk.isFull, error.stack),
      );
    }
  }

  async #openTerminal(): Promise<void> {
    const draw = this.#draw;
    const isBusy = draw(2) === 0;
    const terminal = { rows: 1, columns: 1, name: 'xterm' };
    const env = isBusy ? { PROGRAM: 'python' } : {};
    const request = JOB_REQUEST_SCHEMA.parse({ kind: 'shell', terminal, env, gpus: draw(2) });
    await this.#jobs.submit({ ...request, labName: '1' }, USERS[draw(2)]!).then(
      ({ record }) => this.#expected.set(record.id, { code: 130, maxRuns: 1, isBusy }),
      (error) => assert.ok(this.#disk.isFull, error.stack),
    );
  }

  #terminals(): JobRunner[] {
    return this.#all().filter(({ record }) => record.kind === 'shell' && !record.end);
  }

  #closeTerminal(): void {
    const job = this.#terminals().find(({ record }) => !record.isHungUp);
    if (job === undefined) return;
    this.#expected.get(job.record.id)!.isCancelled = true;
    job.hangUp();
  }

  async #cancel(): Promise<void> {
    const open = this.#all().filter(({ record }) => !record.end);
    const job = open[this.#draw(open.length || 1)];
    if (job === undefined) return;
    const expected = this.#expected.get(job.record.id)!;
    expected.isCancelled = true;
    job.cancel();
    await this.#jobs.triedToStore();
    const bound = job.status().cause === 'not-stored' ? 'runsAtCancel' : 'maxRuns';
    expected[bound] = this.#runs(job.record.id);
  }

  #commands(id: string) {
    return this.#agents.commands.filter(({ kernel }) => kernel.startsWith(id));
  }

  #runs(id: string): number {
    return this.#commands(id).filter(({ command }) => command.hasBegun).length;
  }

  check(): void {
    const cpus = new Map<string, number>();
    const listed = new Set(this.#all().map(({ record }) => record.id));
    for (const [id, expected] of this.#expected) {
      const mayBeDeleted = expected.isBusy !== undefined;
      if (mayBeDeleted && !listed.has(id)) continue;
      const job = this.#jobs.get(id, ADMIN);
      const status = job.status();
      const { state, exitCode, reason, endedAt, host } = status;
      assert.ok(this.#runs(id) <= expected.maxRuns, 'a job ran more often than allowed');
      assert.ok(this.#runs(id) <= (expected.runsAtCancel ?? Infinity), 'a cancelled job began');
      const result = endedAt === null ? undefined : `${state} ${exitCode} ${endedAt}`;
      expected.shown ??= result;
      assert.is(result, expected.shown, 'a result that was shown has changed');
      if (endedAt !== null) this.#checkEnd(status, expected);
      else if (state !== 'waiting' && !job.record.end && !job.record.isHeld)
        cpus.set(host, (cpus.get(host) ?? 0) + (job.record.cpus ?? 0));
      else if (state === 'waiting' && Date.now() - job.record.submittedAt > EXPLAINED_AFTER_MS)
        assert.ok(reason, 'a job waits without saying why');
    }
    if (this.#backup === undefined)
      assert.ok(Math.max(...cpus.values()) <= 16, 'jobs have more cores than their host');
  }

  #checkEnd(status: JobStatus, expected: Expected): void {
    const { id, state, exitCode, retries, reason, closedFor, startedAt } = status;
    if (closedFor !== null) assert.ok(!expected.isBusy || !startedAt, 'a busy terminal was closed');
    else if (state === 'cancelled') assert.ok(expected.isCancelled, `nobody cancelled: ${reason}`);
    else if (exitCode !== null) assert.is(exitCode, expected.code);
    else assert.ok(this.#commands(id).length > retries, `a job failed too early: ${reason}`);
  }

  /** Ends the faults that concern only jobs. */
  mend(): void {
    this.#disk.isFull = false;
    for (const job of this.#terminals()) {
      this.#expected.get(job.record.id)!.isCancelled = true;
      job.cancel();
    }
    for (const { id } of USERS) this.#controlPlane.quotas.set(id, { kernels: 0 });
  }

  /** Releases the held jobs, as their owners would. Returns whether all jobs have ended. */
  finish(): boolean {
    this.check();
    for (const job of this.#all().filter((each) => each.status().cause === 'held')) {
      const { id, retries } = job.record;
      this.#expected.get(id)!.maxRuns = this.#runs(id) + 1 + retries;
      job.release();
    }
    // A shell never ends by itself, so the manual has the operator shut these down.
    for (const { id, meta, running } of this.#controlPlane.table)
      if (running && this.#unlisted.has(meta.name))
        void this.#controlPlane.kernels.remove(id, true);
    const hasKernels = [...this.#controlPlane.table].some(({ meta }) => meta.userId !== 'ann');
    return !hasKernels && this.#all().every((job) => job.status().endedAt !== null);
  }

  /** Without a lost host or process, every job that was not cancelled has its command's code. */
  checkUnharmed(): void {
    for (const { state, exitCode, reason } of this.#all().map((job) => job.status()))
      assert.ok(state === 'cancelled' || exitCode !== null, `a job has no result: ${reason}`);
  }

  describe(): string[] {
    return this.#all().map((job) => JSON.stringify(job.status()));
  }
}
