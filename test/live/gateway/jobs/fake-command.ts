import type { ShellActivity } from '../../../../live/gateway/jobs/idle-tracker.ts';
import type { SubmitEntry } from '../../../../live/protocol/log/entries.ts';
import type { FakeGroup } from '../control/fake-group.ts';

export type Say = (type: string, content: object, metadata?: object) => void;

const ORDER_MS = 60_000;

/**
 * The program of a job's cell. The command `exit CODE MS` ends after that time, and any other runs
 * until it is interrupted. A shell starts the program in its variable PROGRAM.
 * The program of 0.3.0 does not wait for the order to start.
 */
export class FakeCommand {
  hasBegun = false;
  /** what the gateway sent with its order to start */
  order: unknown;
  /** set for a shell */
  activity: ShellActivity | undefined;
  #outputs = 1;
  #code = 130;
  #ranMs: number | undefined;
  readonly #words: string[];
  readonly #say: Say;
  readonly #end: () => void;

  constructor(group: FakeGroup, { content, metadata }: SubmitEntry, say: Say) {
    const run = group.run!;
    this.#words = JSON.parse(JSON.parse(content).code.split('\n')[0]).split(' ');
    this.#say = say;
    this.#end = () => run.end(false);
    if (!metadata.includes('nbos_job_ready')) this.begin({});
    else say('stream', { name: 'stdout', text: '' }, { nbos_job_ready: true });
    setTimeout(() => this.hasBegun || this.#end(), ORDER_MS).unref();
  }

  begin(order: unknown): void {
    if (this.hasBegun) return;
    this.hasBegun = true;
    this.order = order;
    this.#say('stream', { name: 'stdout', text: '' }, { nbos_job: 0 });
    const [word, code, ms] = this.#words;
    if (word === 'shell') this.runs(Object(order).env?.PROGRAM?.split(' ') ?? []);
    if (word !== 'exit') return;
    setTimeout(() => {
      this.#code = Number(code);
      this.#ranMs = Number(ms);
      this.#end();
    }, Number(ms));
  }

  /** Makes a shell report these programs. */
  runs(programs: string[], hasShell = this.activity?.hasShell ?? true): void {
    this.activity = { programs, isBusy: programs.some((name) => name !== 'tmux'), hasShell };
    const metadata = { nbos_job: this.#outputs++, nbos_job_activity: this.activity };
    this.#say('stream', { name: 'stdout', text: '' }, metadata);
    if (!hasShell && programs.length === 0) this.#end();
  }

  /** Handles a control message, and returns the content of its reply. */
  control({ start, onlyShell }: { start?: unknown; onlyShell?: true }): object {
    if (start) this.begin(start);
    if (onlyShell) this.runs(this.activity?.programs ?? [], false);
    return { awaitsOrder: !this.hasBegun, activity: this.activity };
  }

  /** The command has exited, but its cell has not replied yet. */
  announce(code: number): void {
    const result = { code, reason: '', outputs: 1 };
    this.#say('stream', { name: 'stdout', text: '' }, { nbos_job: 1, nbos_job_result: result });
  }

  reply(): object {
    const { hasBegun } = this;
    const result = { code: this.#code, reason: '', outputs: Number(hasBegun), hasBegun };
    return { status: 'ok', payload: [{ ...result, ranMs: this.#ranMs }] };
  }
}
