import * as assert from 'uvu/assert';
import type { ControlPlane } from '../../../../../live/gateway/control/control-plane.ts';
import type { ShutdownStateRef } from '../../../../../live/protocol/log/entries.ts';
import { Client } from '../control-plane-kit.ts';

interface SentCell {
  readonly id: string;
  readonly code: string;
  /** id of the previous cell, if that had no reply yet when this one was sent */
  readonly behind: string | undefined;
}

/** Said of a kernel, whatever its cell prints. */
const OF_KERNEL = /^NotebookOS: (?!.*were lost here)/s;

/** A user's notebook with one kernel, and what the user was told about its cells and variables. */
export class Notebook {
  readonly path: string;
  readonly session: string;
  readonly kernel: string;
  state: 'open' | 'retained' | 'deleted' = 'open';
  client: Client;
  /** A connection ends with its gateway, and the next one is another object. */
  readonly #clients: Client[] = [];
  readonly cells: SentCell[] = [];
  /** ids of the cells of each Run All */
  readonly #batches: string[][] = [];
  /** Cells from this one on were sent after the last event that may rightly remove variables. */
  #keptFrom = 0;
  /** Variables that a restart has removed, as its answer said. */
  readonly removed = new Set<string>();
  /** The variables that the named state of each shutdown must have. */
  readonly shutdowns: { state: ShutdownStateRef; variables: string[] }[] = [];

  constructor(path: string, kernel: string, controlPlane: ControlPlane) {
    this.path = path;
    this.session = `s${kernel.slice(-3)}`;
    this.kernel = kernel;
    this.client = this.attach(controlPlane);
  }

  attach(controlPlane: ControlPlane): Client {
    this.client = new Client(this.session).attach(controlPlane, this.kernel);
    this.#clients.push(this.client);
    return this.client;
  }

  run(code: string): string {
    const last = this.cells.at(-1)?.id ?? '';
    const behind = this.replies(last).length === 0 ? last : undefined;
    const id = this.client.run(code);
    this.cells.push({ id, code, behind });
    return id;
  }

  runAll(codes: readonly string[]): void {
    this.#batches.push(codes.map((code) => this.run(code)));
  }

  spoilAndUndo(): void {
    const name = `junk${this.cells.length}`;
    this.run(`spoil ${name}`);
    this.run(`undo ${name}`);
  }

  undone(): string[] {
    return this.cells
      .filter(({ id, code }) => code.startsWith('undo') && this.replies(id)[0]?.['status'] === 'ok')
      .map(({ code }) => code.slice('undo '.length));
  }

  replies(id: string): Record<string, unknown>[] {
    return this.#clients.flatMap((client) => client.of(id, 'execute_reply'));
  }

  /** ids of the cells that were given up because their host was silent */
  givenUp(): string[] {
    return this.cells.flatMap(({ id }) =>
      this.replies(id)[0]?.['ename'] === 'ExecutorLost' ? [id] : [],
    );
  }

  unanswered(): SentCell[] {
    return this.cells.filter(({ id }) => this.replies(id).length === 0);
  }

  /** As the relay does when it has lost its gateway. */
  sendAgain(): void {
    for (const { id, code, behind } of this.unanswered()) {
      const header = { msg_id: id, msg_type: 'execute_request', session: this.session };
      const whole = { ...header, username: '', date: '', version: '' };
      this.client.again(whole, { code, silent: false }, { nbos: { behind } }, 'shell');
    }
  }

  /** Variables whose cells were answered with `ok`, and that nothing may have removed since. */
  acknowledged(): string[] {
    return this.cells
      .slice(this.#keptFrom)
      .filter(({ id, code }) => code.startsWith('set') && this.replies(id)[0]?.['status'] === 'ok')
      .map(({ code }) => code.slice('set '.length));
  }

  /** The notebook was reopened after a shutdown, and was told that `state` has its variables. */
  startEmpty(state: ShutdownStateRef | undefined): void {
    const variables = this.acknowledged();
    if (variables.length > 0) this.shutdowns.push({ state: state!, variables });
    for (const name of variables) this.removed.add(name);
    this.excuse();
  }

  /** The variables of all cells so far may be gone. */
  excuse(): void {
    this.#keptFrom = this.cells.length;
  }

  /** Each cell has its reply and its outputs, once unless a gateway died in between. */
  checkCells({ mayRepeat, mayLose }: { mayRepeat: boolean; mayLose: boolean }): void {
    for (const ids of this.#batches) {
      const replies = ids.map((id) => this.replies(id)[0] ?? {});
      const story = replies
        .map(({ status, ename }) => (status === 'ok' ? status : `${status}:${ename}`))
        .join(' ');
      assert.not.match(story, /error.* ok/, `cells ran after a failure: ${ids[0]} ${story}`);
      const counts = replies.flatMap((each) =>
        each['status'] === 'ok' ? [each['execution_count']] : [],
      );
      assert.is(new Set(counts).size, counts.length, `execution counts from ${ids[0]} on`);
    }
    for (const { id, code } of this.cells) {
      const replies = this.replies(id);
      if (!mayRepeat) assert.is(replies.length, 1, `replies to ${id}`);
      if (replies[0]?.['status'] !== 'ok' || !code.startsWith('print')) continue;
      const lines = this.#clients
        .flatMap((client) => client.of(id, 'stream'))
        .map(({ text }) => String(text))
        .filter((line) => !OF_KERNEL.test(line));
      const wanted = Array.from({ length: Number(code.slice(6)) }, (_, line) => `${line}\n`);
      if (mayLose && lines.some((line) => line.includes('were lost here'))) continue;
      assert.equal(mayRepeat ? [...new Set(lines)] : lines, wanted, `outputs of ${id}`);
    }
  }
}
