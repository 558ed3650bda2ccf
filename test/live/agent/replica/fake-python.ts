import { createHash } from 'node:crypto';
import type {
  ApplyResult,
  CellResult,
  CellRunRequest,
  KernelEvents,
  KernelRuntime,
  StateUpdate,
} from '../../../../live/agent/kernel/runtime.ts';
import { IMPORTS_UNIT_ID } from '../../../../live/agent/supervisor/lazy-loading-on-standbys.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { Delta, StateUnit } from '../../../../live/protocol/log/entries.ts';

const bytes = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));

/** What fake processes need of the world they run in. */
export interface FakePythonDependencies {
  /** Calls back after so many ms of the world's time. */
  after(ms: number, call: () => void): void;
  /** A cell ran: its id is appended to the witness. */
  witness(id: string): void;
  startMs: number;
  applyMs: number;
  /** loading any of these units ends the process */
  poison?: Set<string>;
}

/** A variable with this value has a file, which takes a while to reach the other hosts. */
export const LARGE = 1e15;
/** The file of a variable with this value counts as 400 MB. */
export const HUGE = 2e15;

let pids = 1000;

/**
 * A kernel whose variables are a map. Code is words between semicolons: `x=5`, `x+=1`, `del x`,
 * `sleep 50`, `print`, `die`, `thread` (pins), `save`, `background` (changes between cells),
 * `import 500` (so many modules), `train` (runs until it is interrupted).
 */
export class FakePython implements KernelRuntime {
  readonly pid = ++pids;
  /** as a process leaves it that ended before or after it came to its cell */
  begun = true;
  /** the next cell finds it gone */
  diesEarly = false;
  state: KernelRuntime['state'] = 'starting';
  readonly vars = new Map<string, unknown>();
  readonly versions = new Map<string, number>();
  paused = false;
  prioritized = false;
  interrupted = 0;
  sent: string[] = [];
  /** names that it was told to have no value for */
  readonly lost: string[] = [];
  /** modules that it was last told not to import */
  hungImports: readonly string[] = [];
  readonly #deps: FakePythonDependencies;
  readonly #events: KernelEvents;
  readonly canAskForRoom: boolean;
  #told = new Map<string, string>();
  #pinned = false;
  #later: (() => void)[] = [];
  #fail: ((error: Error) => void) | undefined;

  constructor(deps: FakePythonDependencies, events: KernelEvents) {
    this.#deps = deps;
    this.#events = events;
    this.canAskForRoom = events.gpuRoom !== undefined;
  }

  async start(): Promise<void> {
    await this.#wait(this.#deps.startMs);
    this.#live();
    this.state = 'ready';
  }

  /** Waits in the world's time; stands still while paused, and for ever once dead. */
  async #wait(ms: number): Promise<void> {
    await new Promise<void>((resolve) => this.#deps.after(ms, resolve));
    while (this.paused) await new Promise<void>((resume) => this.#later.push(resume));
  }

  #live(): void {
    if (this.state === 'dead') throw new Error('the process is dead');
  }

  async run(cell: CellRunRequest): Promise<CellResult> {
    this.#live();
    if (this.state !== 'ready') throw new Error(`a cell comes to a process that is ${this.state}`);
    this.state = 'busy';
    if (this.diesEarly) {
      this.begun = false;
      queueMicrotask(() => this.die('signal 9'));
      return new Promise(() => undefined);
    }
    const died = new Promise<never>((_, reject) => {
      this.#fail = reject;
    });
    died.catch(() => undefined);
    const result = await Promise.race([died, this.#execute(cell)]);
    this.state = 'ready';
    return result;
  }

  async #execute(cell: CellRunRequest): Promise<CellResult> {
    const parent = Buffer.from(cell.request.header);
    this.#deps.witness(cell.request.msgId);
    const { code } = JSON.parse(cell.request.content) as { code: string };
    for (const word of code.split(';').map((each) => each.trim())) {
      await this.#wait(1);
      if (this.state === 'dead') return new Promise<never>(() => undefined);
      await this.#word(word, parent);
    }
    const reply = this.#message('execute_reply', parent, {
      status: code.endsWith('fail') ? 'error' : 'ok',
      execution_count: cell.count,
    });
    return { reply, delta: this.delta(), helperError: '', runMs: 1, captureMs: 0 };
  }

  async #word(word: string, parent: Uint8Array): Promise<void> {
    const [verb, argument] = word.split(' ');
    const assigned = /^(\w+)(\+?=)(.*)$/.exec(word);
    if (assigned !== null) {
      const [, name, how, text] = assigned;
      const value = Number(text);
      this.vars.set(name!, how === '=' ? value : Number(this.vars.get(name!) ?? 0) + value);
    } else if (verb === 'del') this.vars.delete(argument!);
    else if (verb === 'sleep') await this.#wait(Number(argument));
    else if (verb === 'import') this.vars.set(IMPORTS_UNIT_ID, 'm'.repeat(28 * Number(argument)));
    else if (verb === 'train') await this.#untilInterrupted();
    else if (verb === 'print') this.print(parent);
    else if (verb === 'die') this.die('signal 9');
    else if (verb === 'thread') this.#pinned = true;
    else if (verb === 'save') this.#events.saved(this.delta());
  }

  async #untilInterrupted(): Promise<void> {
    const before = this.interrupted;
    while (this.interrupted === before && this.state !== 'dead') await this.#wait(50);
  }

  print(parent: Uint8Array): void {
    this.#events.message('iopub', this.#message('stream', parent, { name: 'stdout', text: 'x\n' }));
  }

  #message(type: string, parent: Uint8Array, content: unknown): JupyterMessage {
    const header = bytes({ msg_id: `${this.pid}`, msg_type: type });
    return { header, parent, metadata: bytes({}), content: bytes(content), buffers: [] };
  }

  /** What changed since the last time it was asked. */
  delta(): Delta {
    const units: StateUnit[] = [];
    const dropped: string[] = [];
    for (const [name, value] of this.vars) {
      const text = JSON.stringify(value);
      if (this.#told.get(name) === text) continue;
      this.#told.set(name, text);
      this.versions.set(name, (this.versions.get(name) ?? 0) + 1);
      const unit = unitOf(name, this.versions.get(name)!, text);
      const { inline: _inline, ...file } = unit.skeleton;
      const huge = { ...file, bytes: 400e6 };
      if (value === HUGE)
        units.push({ ...unit, skeleton: { ...unit.skeleton, ...huge }, buffers: [huge] });
      else units.push(value === LARGE ? { ...unit, buffers: [file] } : unit);
    }
    for (const name of [...this.#told.keys()]) {
      if (this.vars.has(name)) continue;
      this.#told.delete(name);
      this.versions.delete(name);
      dropped.push(name);
    }
    const pinned = this.#pinned ? ['a thread'] : [];
    const absent = this.lost.filter((name) => !this.vars.has(name));
    const unreplicated = absent.map((name) => ({ name, reason: 'not loaded', isGone: true }));
    return { units, dropped, unreplicated, pinned, stateBytes: this.vars.size };
  }

  async apply({ units, dropped, lost = [], hungImports = [] }: StateUpdate): Promise<ApplyResult> {
    this.#live();
    this.hungImports = hungImports;
    if (this.state === 'busy') throw new Error('state comes to a process that runs');
    await this.#wait(this.#deps.applyMs);
    this.#live();
    for (const { id } of units)
      if (this.#deps.poison?.has(id)) {
        this.die('poisoned');
        throw new Error(`unit ${id} ended the process`);
      }
    for (const { id, version, skeleton } of units) {
      const text = Buffer.from(skeleton.inline!, 'base64').toString();
      this.vars.set(id, JSON.parse(text));
      this.versions.set(id, version);
      this.#told.set(id, text);
    }
    for (const id of dropped) {
      this.vars.delete(id);
      this.versions.delete(id);
      this.#told.delete(id);
    }
    this.lost.push(...lost.flatMap(({ names }) => names));
    return { failed: [] };
  }

  async collect(): Promise<Delta | null> {
    this.#live();
    const delta = this.delta();
    return delta.units.length + delta.dropped.length > 0 ? delta : null;
  }

  send(channel: string): void {
    this.sent.push(channel);
  }

  async interrupt(): Promise<void> {
    this.interrupted++;
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
    const later = this.#later;
    this.#later = [];
    for (const each of later) each();
  }

  prioritize(): void {
    this.prioritized = true;
  }

  standBy(): void {
    this.prioritized = false;
  }

  /** Docker asks its container to stop. */
  async stopContainer(): Promise<void> {
    if (await this.#events.stopRequested!()) this.die('Docker stopped its container');
  }

  /** Ends by itself, as when killed from outside. */
  die(exit: string, isOutOfMemory = false): void {
    if (this.state === 'dead') return;
    this.state = 'dead';
    this.#fail?.(new Error(exit));
    this.#events.died(exit, isOutOfMemory);
  }

  async stop(): Promise<void> {
    this.state = 'dead';
    this.#fail?.(new Error('stopped'));
  }
}

export function unitOf(id: string, version: number, text: string): StateUnit {
  const hash = createHash('sha256').update(text).digest('hex');
  const inline = Buffer.from(text).toString('base64');
  const skeleton = { hash, bytes: text.length, mac: '', inline };
  return { id, version, kind: 'names', names: [id], skeleton, buffers: [] };
}
