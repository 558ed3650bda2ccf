import { setTimeout as sleep } from 'node:timers/promises';
import type { CellRecord } from '../../../live/protocol/api/admin-types.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import type { System } from '../e2e/system.ts';
import { Witness } from '../e2e/witness.ts';
import { oldMarks, tryFork, tryUndo, UNDO_STATES } from './time-travel.ts';

/** No cell here works for longer than seconds: a cell without a reply by then is stuck. */
const LIMIT_MS = 600_000;
/** Notebooks of the soak fall asleep after so long without a cell. */
export const ASLEEP_AFTER_MS = 60_000;
/** Those that nobody has open are archived a little later. */
export const ARCHIVED_AFTER_MS = 70_000;
/** After one cell in so many the user is away, for up to twice `ASLEEP_AFTER_MS`. */
const AWAY_EVERY = 60;

/** What cells do beside adding their number to a list. */
export const WORK = [
  'pass',
  'for i in range(300): print(i)',
  'big = os.urandom(3_000_000)',
  'import time; time.sleep(2)',
  'table = {i: str(i) for i in range(20_000)}',
];

export const HAS_GPUS = process.env['NBOS_TEST_PRETEND'] === '1';

/** Each process loads a model once. A GPU may be too full for that, but must fail in no other way. */
const GPU_WORK = `import tiny
try:
    if globals().get('model_in') != os.getpid():
        tiny.load(1_200); model_in = os.getpid()
    tiny.step(100); print('on a GPU')
except RuntimeError as error:
    assert 'out of memory' in str(error), error
`;

function longWork(seconds: number): string {
  return `import time\nfor i in range(${seconds}): time.sleep(1)`;
}

export function pick<T>(list: readonly T[]): T {
  return list[Math.floor(Math.random() * list.length)]!;
}

/** A user who runs cells in one notebook, and remembers every reply. */
export class Notebook {
  readonly wrong: string[] = [];
  /** of each cell: 'ok', the name of its error, or 'not accepted' */
  readonly outcomes: string[] = [];
  readonly replyMs: number[] = [];
  /** how often a cell found the kernel asleep */
  wakes = 0;
  /** how many of those times it was in the store only */
  restores = 0;
  /** undos and forks whose result was compared */
  undos = 0;
  forks = 0;
  /** queues of cells in which one failed with another behind it */
  queues = 0;
  /** cells during which the debugger was switched on */
  debuggers = 0;
  /** cells that computed on a GPU */
  gpuCells = 0;
  #gpuWork = '';
  /** cells that the site ended, with the times of their request and their reply */
  readonly failures: { from: number; to: number; text: string }[] = [];
  readonly #system: System;
  readonly #token: string;
  readonly #id: string;
  readonly #witness: Witness;
  #client: NotebookClient;
  /** shared by the cells of a Run All */
  #connecting: Promise<CellRecord[]> | undefined;

  private constructor(system: System, token: string, id: string, client: NotebookClient) {
    this.#system = system;
    this.#token = token;
    this.#id = id;
    this.#client = client;
    this.#witness = new Witness(system.data);
  }

  /** A new notebook of the user who has `token`. */
  static async open(system: System, token: string, gpus: number): Promise<Notebook> {
    const response = await fetch(`${system.url}/api/kernels`, {
      method: 'POST',
      headers: { authorization: `token ${token}`, 'content-type': 'application/json' },
      body: JSON.stringify({
        name: 'python3',
        env: { KERNEL_GPUS: String(gpus), JPY_SESSION_NAME: `/${crypto.randomUUID()}.ipynb` },
      }),
      signal: AbortSignal.timeout(LIMIT_MS),
    });
    if (!response.ok) throw new Error(`no kernel: ${await response.text()}`);
    const { id } = (await response.json()) as { id: string };
    const client = await NotebookClient.open(system.url, token, id);
    const notebook = new Notebook(system, token, id, client);
    if (HAS_GPUS && gpus > 0) notebook.#gpuWork = GPU_WORK;
    const { outcome } = await notebook.#run('import os\ndone = []');
    if (outcome !== 'ok') throw new Error(`the first cell of kernel ${id}: ${outcome}`);
    return notebook;
  }

  /** Runs random cells until that time. A notebook that is stuck says so; the others go on. */
  async work(until: number): Promise<void> {
    try {
      while (Date.now() < until) {
        await this.cell(pick(WORK));
        if (Math.random() < 0.2) await this.#runAll();
        if (Math.random() < 0.02) await this.#debug();
        const run = (code: string) => this.#run(code);
        if (Math.random() < 0.15 && (await tryUndo(run))) this.undos++;
        if (Math.random() < 0.04 && (await tryFork(run, this.#system, this.#token, this.#id)))
          this.forks++;
        if (Math.random() < 1 / AWAY_EVERY) await this.#stayAway(until);
        else await sleep(Math.random() * 12_000);
      }
    } catch (error) {
      this.#found((error as Error).message);
    }
  }

  /** Returns the cell's number. */
  async cell(work: string): Promise<number> {
    const { id, code } = this.#witness.mark(this.outcomes.push('') - 1);
    const from = Date.now();
    const { outcome, text } = await this.#run(`${code}done.append(${id})\n${this.#gpuWork}${work}`);
    if (text.includes('on a GPU\n')) this.gpuCells++;
    this.outcomes[id] = outcome;
    this.replyMs.push(Date.now() - from);
    if (!['ok', 'not accepted'].includes(outcome))
      this.failures.push({ from, to: Date.now(), text: `${this.#id}: ${outcome} ${text}` });
    return id;
  }

  /** A training, with the cell that would save its result queued behind it. */
  async #runAll(): Promise<void> {
    const [train, save] = await Promise.all([this.cell(longWork(8)), this.cell('pass')]);
    if (['ok', 'not accepted'].includes(this.outcomes[train]!)) return;
    this.queues++;
    if (this.#witness.marks().includes(save)) this.#found(`cell ${save} ran after a failed cell`);
  }

  /** Clicks JupyterLab's debugger button during a long cell, and again after it. */
  async #debug(): Promise<void> {
    const ask = (command: string, given: object): void => {
      const request = { type: 'request', seq: 1, command, arguments: given };
      if (this.#client.closed === undefined) this.#client.send('control', 'debug_request', request);
    };
    const click = sleep(2_000).then(() => ask('initialize', { adapterID: 'python3' }));
    await Promise.all([this.cell(longWork(20)), click]);
    ask('disconnect', { restart: false, terminateDebuggee: false });
    this.debuggers++;
  }

  /** Compares the replies with the variables and with the witness file, and closes the notebook. */
  async check(): Promise<void> {
    if (this.wrong.length > 0) return this.#client.close();
    let answer = await this.#run('print(*done)');
    // The connection may still be one to a gateway that was killed.
    if (answer.outcome === 'not accepted') answer = await this.#run('print(*done)');
    const kept = (/^[\d ]+$/m.exec(answer.text)?.[0].split(' ') ?? []).map(Number);
    const done = this.outcomes.flatMap((outcome, id) => (outcome === 'ok' ? id : []));
    if (kept.join() !== done.join()) this.#found(`replies ${done}, variables ${kept}`);
    const marks = this.#witness.marks();
    if (marks.some((id, at) => at > 0 && id <= marks[at - 1]!))
      this.#found(`cells ran twice or out of turn: ${marks}`);
    const blobs = oldMarks(this.#system, this.#id);
    if (blobs > UNDO_STATES + 1) this.#found(`a host keeps ${blobs} blobs of one variable`);
    const never = done.filter((id) => !marks.includes(id));
    if (never.length > 0) this.#found(`answered, but never ran: ${never}`);
    this.#client.close();
  }

  #found(fault: string): void {
    this.wrong.push(`${this.#id}: ${fault}`);
    console.log(this.wrong.at(-1));
  }

  async #stayAway(until: number): Promise<void> {
    // A notebook that is open is never archived.
    if (Math.random() < 0.5) this.#client.close();
    await sleep(Math.max(0, Math.min(Math.random() * 2 * ASLEEP_AFTER_MS, until - Date.now())));
    const { state, replicas } = await this.#fromGateway(() => this.#system.kernel(this.#id));
    if (state === 'asleep') this.wakes++;
    if (state === 'asleep' && replicas.length === 0) this.restores++;
  }

  /** When the gateway is killed meanwhile, the next gateway tells what became of the cell. */
  async #run(code: string): Promise<{ outcome: string; text: string }> {
    if (this.#client.closed !== undefined) await this.#connectAgain();
    this.#client.received.length = 0;
    for (let running = this.#client.execute(code, { limitMs: LIMIT_MS }); ;) {
      const reply = await running.done.catch((error: Error) => error);
      const printed = running.outputs.filter(({ header }) => header.msg_type === 'stream');
      const text = printed.map(({ content }) => String(content['text'])).join('');
      if (!(reply instanceof Error))
        return { outcome: String(reply['ename'] ?? reply['status']), text };
      if (this.#client.closed === undefined)
        throw new Error(`${reply.message}\n${code}\n${await this.#diagnosis()}`);
      const cell = (await this.#connectAgain()).find(({ msgId }) => msgId === running.msgId);
      if (cell === undefined) return { outcome: 'not accepted', text };
      // The reply had left, and was lost with the connection.
      if (cell.state !== 'waiting' && cell.state !== 'running')
        return { outcome: cell.state, text };
      running = this.#client.follow(running.msgId, LIMIT_MS);
    }
  }

  /** What the gateway says about a kernel whose cell gets no reply. */
  async #diagnosis(): Promise<string> {
    const cells = (await this.#connectAgain()).slice(-3);
    const { stdout } = await this.#system.nbos(['explain', this.#id]);
    return `${JSON.stringify([await this.#system.kernel(this.#id), cells])}\n${stdout}`;
  }

  /** A gateway that was killed may take minutes to return on a busy machine. */
  #fromGateway<T>(ask: () => Promise<T>): Promise<T> {
    return this.#system.untilAvailable('a gateway', ask, LIMIT_MS);
  }

  /** Returns the cells of this notebook that the gateway knows. */
  #connectAgain(): Promise<CellRecord[]> {
    const { session } = this.#client;
    const system = this.#system;
    this.#connecting ??= this.#fromGateway(async () => {
      if (this.#client.closed !== undefined)
        this.#client = await NotebookClient.open(system.url, this.#token, this.#id, { session });
      return system.json<CellRecord[]>(`/nbos/kernels/${this.#id}/cells`);
    }).finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }
}
